/**
 * Finds the value codec of a keyspace, and records that of its first writer. A shard stores the codec with its first record of the
 * keyspace, so after a restart only some shards may know it.
 *
 * 1. One shard that has the keyspace is enough, so a call does not wait for the others. Otherwise every leader must answer.
 * 2. A shard that lacks the codec gets the one that the others have, and never the one of a writer that will be refused.
 */

import { hasCode } from '@orbitkv/base'
import type { Consistency } from '@orbitkv/routing'
import type { KeyspaceState } from './messages.ts'

/** How long a lenient request waits for a shard that is down. */
export const lenientWaitMs = 200

/** Describes the keyspace on one shard, which first records `valueCodec` unless it has a codec. */
export type Describe = (consistency: Consistency, timeoutMs: number, valueCodec?: string) => Promise<KeyspaceState>

export interface CodecWriter {
  readonly valueCodec: string
  /** Whether it may set the codec of records that exist. Any writer may set that of a new keyspace. */
  readonly mayChange: boolean
}

/** Returns the distinct codecs that the shards have. */
export async function valueCodecsOf(
  shards: readonly Describe[],
  timeoutMs: number,
  writer: CodecWriter | undefined,
): Promise<string[]> {
  const briefMs = Math.min(timeoutMs, lenientWaitMs)
  let states = await Promise.all(shards.map((describe) => describe('eventual', briefMs).catch(unanswered)))
  if (!states.some(hasKeyspace)) states = await untilFound(shards.map((describe) => describe('strong', timeoutMs)))
  const found = codecsIn(states)
  if (writer === undefined) return found
  const isReplaced = found.length === 0 || (writer.valueCodec === 'structured' && found.includes('json'))
  const codec = isReplaced && (writer.mayChange || !states.some(hasKeyspace)) ? writer.valueCodec : found[0]
  const record = (describe: Describe, at: number): Promise<KeyspaceState | undefined> | undefined =>
    codec === undefined || states[at]?.valueCodec === codec
      ? undefined
      : describe('strong', briefMs, codec).catch((error) => {
          // The next writer records it on a shard that stays down.
          describe('strong', timeoutMs, codec).catch(() => {})
          return unanswered(error)
        })
  const recorded = await Promise.all(shards.map(record))
  return codecsIn(recorded.map((state, at) => state ?? states[at]))
}

/** Resolves once one shard has the keyspace, or all have answered. */
async function untilFound(asked: readonly Promise<KeyspaceState>[]): Promise<(KeyspaceState | undefined)[]> {
  const states: (KeyspaceState | undefined)[] = []
  const found = Promise.withResolvers<void>()
  const note = async (one: Promise<KeyspaceState>, at: number): Promise<void> => {
    states[at] = await one
    if (hasKeyspace(states[at])) found.resolve()
  }
  await Promise.race([found.promise, Promise.all(asked.map(note))])
  return Array.from(states)
}

function hasKeyspace(state: KeyspaceState | undefined): boolean {
  return state?.valueCodec !== undefined || state?.isStored === true
}

function codecsIn(states: readonly (KeyspaceState | undefined)[]): string[] {
  return [...new Set(states.flatMap((state) => state?.valueCodec ?? []))]
}

/** The trouble of one shard must not stop the calls on the others. */
function unanswered(error: unknown): undefined {
  if (hasCode(error, 'store.keyspace_codec') || hasCode(error, 'routing.wrong_shard')) throw error
}
