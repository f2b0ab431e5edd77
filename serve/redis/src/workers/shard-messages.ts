/** The requests that a connection's worker sends to a shard's Redis service. Arguments and keys are latin1 strings. */

import { Arguments } from '../protocol/arguments.ts'
import type { ProtocolVersion } from '../protocol/reply.ts'

export const serviceName = 'redis'

export type Words = readonly string[]

/** A transaction, or one shard's part of it. Parts are stored: see docs/formats/transactions-v1.md. */
export interface Work {
  readonly database: number
  readonly protocol: ProtocolVersion
  /**
   * The user whose permissions apply inside scripts; undefined means unrestricted. The commands themselves are already
   * checked.
   */
  readonly user: string | undefined
  readonly commands: Words[]
  /** The watched keys and their revisions at WATCH time, as the entries of a `Watched` map. */
  readonly watched: [name: string, revision: number][]
  /** It aborts if a write after this time has overtaken it. See server/overtaking.ts. */
  yieldsAfterMs?: number | undefined
  /** A shard's vote sets these three if a watched key expires. See `PieceWork`. */
  readonly nowMs?: number
  readonly expiring?: readonly Piece[]
  /** PEXPIREAT commands for the watched keys without a copy. Each runs last if its key has expired since the vote. */
  readonly expiries?: readonly Piece[]
}

/** A command whose keys are all on one shard. */
export interface Piece extends Pick<Work, 'database' | 'protocol'> {
  readonly words: Words
}

/** One shard's share of a rehearsed transaction (server/rehearsal.ts). */
export interface PieceWork {
  /** The time that the pieces see, whenever they run. */
  readonly nowMs: number
  readonly pieces: readonly Piece[]
  /** Set while the pieces are only tried. */
  readonly trial?: { readonly seed: number } & Pick<Work, 'watched' | 'yieldsAfterMs'>
  /** RESTORE commands for keys that the trial saw. Each runs first if its key has expired since. */
  readonly expiring?: readonly Piece[]
}

export interface ExecResult {
  /**
   * One encoded reply per command. Undefined if nothing ran, either because of `refusal` or because a watched key
   * changed.
   */
  readonly replies?: readonly Uint8Array[]
  readonly refusal?: string | undefined
  /** The revisions of the other participating shards. */
  readonly revisions?: readonly (readonly [shard: number, revision: number])[]
}

/**
 * A request that is answered once one of the keys may exist, or after a timeout. It replaces any earlier request with
 * the same `waiter`.
 */
export interface Await {
  readonly kind: 'await'
  readonly waiter: string
  readonly database: number
  readonly keys: Words
  /** Wait while the keys have this revision, instead of while they are absent, and return a `KeyState`. */
  readonly seen?: number
}

export interface KeyState {
  /** 0 if the key is absent. */
  readonly revision: number
  readonly type: string
}

/** `exec` comes from nodes below cluster version 9, and is rehearsed too. */
export type RedisRequest =
  | {
      readonly kind: 'exec' | 'rehearse'
      readonly work: Work
      /** How long the sender waits. */
      readonly timeoutMs?: number
      /** The name by which the sender reports a reset of its connection. */
      readonly ticket?: string | undefined
      /** When it reached the sender, on the wall clock. */
      readonly arrivedMs?: number
    }
  | Await

export function wordsOf(args: Arguments): string[] {
  const bytes = Buffer.from(args.bytes.buffer, args.bytes.byteOffset, args.bytes.length)
  const words: string[] = []
  for (let index = 0; index < args.count; index++)
    words.push(bytes.toString('latin1', args.start(index), args.end(index)))
  return words
}

export function argumentsOf(words: Words): Arguments {
  const args = new Arguments()
  args.bytes = new Uint8Array(Buffer.from(words.join(''), 'latin1'))
  let end = 0
  for (const { length } of words) {
    args.add(end, end + length)
    end += length
  }
  return args
}
