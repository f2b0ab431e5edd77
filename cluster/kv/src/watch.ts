/**
 * A watch over all shards of a key range.
 *
 * Invariants: the changes of a shard arrive in order and without gaps; those of one revision are adjacent; a cursor never
 * points into the middle of a revision. Any failure ends the watch, and its consumer resumes from the last cursor.
 */

import type { Router } from '@orbitkv/routing'
import { kvErrors } from './errors.ts'
import {
  type Change,
  type ChangePage,
  type KeyRange,
  type KvRequest,
  type NamedKeyspace,
  serviceName,
} from './messages.ts'
import { formatPosition, type Position, revisionOfShard } from './position.ts'
import { slotOfRange, type Target, targetsOf } from './ranges.ts'

export interface WatchOptions {
  /** Unique in the cluster. */
  readonly id: string
  readonly range: KeyRange
  readonly keyspace?: NamedKeyspace | undefined
  /** The position after which changes are delivered. By default the watch starts at the current revision. */
  readonly after: Position | undefined
  readonly signal: AbortSignal
  /** Called with the size of each page that arrives, and with the negated size once it is consumed or dropped. */
  readonly hold?: (bytes: number) => void
}

/** A step without a change reports progress. The first step never has a change. */
export interface WatchStep {
  readonly change?: Change
  readonly cursor?: string
}

export async function* watchRange(router: Router, options: WatchOptions): AsyncGenerator<WatchStep> {
  const { id, range, keyspace, after, signal } = options
  const { slots } = router
  const targets = targetsOf(slots, slotOfRange(range))
  const shards = targets.map(({ shard }) => shard)
  const revisions = new Map<number, number>()
  // A poll consumes its changes, so a repeated one would leave a gap.
  const call = async <Value>(shard: number, request: KvRequest, slots?: readonly number[]): Promise<Value> =>
    (await router.call<Value>(shard, serviceName, request, { idempotent: request.kind !== 'poll', slots })).value
  const open = async ({ shard, slots: owned }: Target): Promise<void> => {
    const revision = after && revisionOfShard(after, slots, shard)
    if (after !== undefined && revision === undefined) throw kvErrors.bad_token({ name: 'cursor' })
    revisions.set(shard, await call(shard, { kind: 'watch', id, range, keyspace, after: revision }, owned))
  }
  const advance = (shard: number, revision: number): string => formatPosition(slots, revisions.set(shard, revision))
  const polls = new Polls((shard) => call(shard, { kind: 'poll', id }), signal, options.hold)
  try {
    await Promise.all(targets.map(open))
    yield { cursor: formatPosition(slots, revisions) }
    for (const shard of shards) polls.start(shard)
    for (let unfinishedShard: number | undefined; ; ) {
      const { shard, changes, revision } = await polls.next(unfinishedShard)
      if (router.slots.version !== slots.version) throw kvErrors.watch_interrupted({ reason: 'slots have moved' })
      polls.start(shard)
      for (const change of changes) yield change.last ? { change, cursor: advance(shard, change.revision) } : { change }
      if (changes.length === 0) yield { cursor: advance(shard, revision) }
      unfinishedShard = changes.at(-1)?.last === false ? shard : undefined
    }
  } finally {
    polls.close()
    // A shard that cannot be reached closes the watch itself once it is idle.
    void Promise.allSettled(shards.map((shard) => call(shard, { kind: 'unwatch', id })))
  }
}

/** Runs at most one poll per shard, and returns their pages in the order in which they complete. */
class Polls {
  readonly #poll: (shard: number) => Promise<ChangePage>
  readonly #signal: AbortSignal
  readonly #completed = new Map<number, Promise<ChangePage>>()
  #hold: WatchOptions['hold']
  #heldBytes = 0
  /** The size of the page that `next` returned last. */
  #currentBytes = 0
  #wake: (() => void) | undefined

  constructor(poll: (shard: number) => Promise<ChangePage>, signal: AbortSignal, hold: WatchOptions['hold']) {
    this.#hold = hold
    this.#poll = poll
    this.#signal = signal
    signal.addEventListener('abort', () => this.#wake?.(), { once: true })
  }

  start(shard: number): void {
    const page = this.#poll(shard)
    const complete = (): void => {
      this.#completed.set(shard, page)
      this.#wake?.()
    }
    page.then((arrived) => {
      this.#account(bytesOf(arrived))
      complete()
    }, complete)
  }

  async next(onlyShard: number | undefined): Promise<ChangePage & { shard: number }> {
    this.#account(-this.#currentBytes)
    for (;;) {
      this.#signal.throwIfAborted()
      for (const [shard, page] of this.#completed) {
        if (onlyShard !== undefined && shard !== onlyShard) continue
        this.#completed.delete(shard)
        const arrived = await page
        this.#currentBytes = bytesOf(arrived)
        return { shard, ...arrived }
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve
      })
    }
  }

  close(): void {
    this.#account(-this.#heldBytes)
    this.#hold = undefined
  }

  #account(bytes: number): void {
    this.#heldBytes += bytes
    this.#hold?.(bytes)
  }
}

function bytesOf({ changes }: ChangePage): number {
  return changes.reduce((sum, { key, value }) => sum + key.length + (value?.length ?? 0), 0)
}
