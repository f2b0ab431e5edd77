/** The open watches of one shard, read by long polling. A watch that nobody polls is closed. */

import { KiB, second } from '@orbitkv/base'
import { LongPolls, longPollsMax, type Shard } from '@orbitkv/shard'
import type { WatchChange, Watcher } from '@orbitkv/store'
import { kvErrors } from './errors.ts'
import { emptyKeyspace, keyspaceNumber, keyspaceToRead } from './keyspaces.ts'
import type { Change, ChangePage, KeyRange, NamedKeyspace } from './messages.ts'
import { ownsKey } from './ranges.ts'
import { noBytes, typeOfTag } from './reads.ts'

const pageChangesMax = 1000
/** Limits a page, and what a watch buffers for the next page. A watch that falls further behind reads the log. */
const pageBytesMax = 256 * KiB
/** An idle poll returns after this long, which advances the cursor and shows that the leader is alive. */
const progressMs = 3 * second
const idleMsMax = 60 * second

interface OpenWatch {
  readonly watcher: Watcher
  /** Set while the watched keyspace does not exist on this shard, and so has no number. */
  readonly awaited: { readonly keyspace: NamedKeyspace; readonly range: KeyRange } | undefined
  polledAtMs: number
}

export class WatchTable {
  readonly #shard: Shard
  readonly #watches = new Map<string, OpenWatch>()
  /** By watch id. A watcher's progress events end its poll, so a poll that times out waits again. */
  readonly #polls: LongPolls<string>

  constructor(shard: Shard) {
    this.#shard = shard
    this.#polls = new LongPolls(shard.clock, { waitMs: idleMsMax / 2 })
  }

  /** Returns the revision after which changes are delivered. */
  open(
    id: string,
    range: KeyRange,
    after: number = this.#shard.store.publishedRevision,
    keyspace?: NamedKeyspace,
  ): number {
    const { store, clock } = this.#shard
    this.close(id)
    if (this.#watches.size >= longPollsMax) throw kvErrors.too_many_watches({ max: longPollsMax })
    // A cursor from another store would silently skip changes.
    if (after > store.owner.revision) throw kvErrors.bad_token({ name: 'cursor' })
    const number = keyspaceToRead(store.owner, keyspace)
    const awaited = keyspace !== undefined && number === emptyKeyspace ? { keyspace, range } : undefined
    const options = { range, from: after + 1, progress: progressMs, bufferBytes: pageBytesMax, isServed: true }
    const watcher = store.watcher(number, options, () => this.#polls.wake(id))
    this.#watches.set(id, { watcher, awaited, polledAtMs: clock.monotonic() })
    return after
  }

  async poll(id: string): Promise<ChangePage> {
    for (;;) {
      const watch = this.#watches.get(id)
      if (watch === undefined || watch.watcher.isEnded) {
        throw kvErrors.watch_interrupted({ reason: 'its shard closed it' })
      }
      if (this.#hasNewKeyspace(watch)) {
        this.open(id, watch.awaited!.range, watch.watcher.resumeFrom - 1, watch.awaited!.keyspace)
        continue
      }
      watch.polledAtMs = this.#shard.clock.monotonic()
      const page = takePage(this.#shard, watch.watcher)
      if (page !== undefined) return page
      await this.#polls.wait(id)
    }
  }

  close(id: string): void {
    const watch = this.#watches.get(id)
    this.#watches.delete(id)
    watch?.watcher.close()
    this.#polls.wake(id)
  }

  closeIdle(): void {
    const nowMs = this.#shard.clock.monotonic()
    for (const [id, { polledAtMs }] of this.#watches) if (nowMs - polledAtMs > idleMsMax) this.close(id)
  }

  /** Wakes the polls whose keyspace has just been created, so that they start to follow it. */
  followNewKeyspaces(): void {
    for (const [id, watch] of this.#watches) if (this.#hasNewKeyspace(watch)) this.#polls.wake(id)
  }

  closeAll(): void {
    for (const id of this.#watches.keys()) this.close(id)
  }

  #hasNewKeyspace({ awaited }: OpenWatch): boolean {
    return awaited !== undefined && keyspaceNumber(this.#shard.store.owner, awaited.keyspace) !== emptyKeyspace
  }
}

function takePage(shard: Shard, watcher: Watcher): ChangePage | undefined {
  let event = watcher.take()
  if (event === undefined) return undefined
  const changes: Change[] = []
  for (let bytes = 0; event !== undefined; event = watcher.take()) {
    if (event.kind === 'progress') continue
    const previous = changes.at(-1)
    if (ownsKey(shard, event.key)) changes.push(toChange(event))
    else if (event.last && previous !== undefined) changes[changes.length - 1] = { ...previous, last: true }
    bytes += event.key.length + (event.value?.length ?? 0)
    if (changes.length === pageChangesMax || bytes >= pageBytesMax) break
  }
  return { changes, revision: watcher.resumeFrom - 1 }
}

function toChange(event: WatchChange): Change {
  const { kind, key, revision, time, last } = event
  if (kind !== 'put') return { kind, key, revision, time, last }
  return { kind, key, revision, time, last, type: typeOfTag(event.tag), value: event.tag === 0 ? event.value : noBytes }
}
