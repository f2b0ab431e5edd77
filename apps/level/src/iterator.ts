/**
 * OrbitLevel's iterator, which scans a snapshot. abstract-level derives its key and value iterators from it.
 *
 * It sees the state at its creation, or that of an explicit snapshot. Reads are synchronous, so it yields to the event loop
 * every few hundred entries.
 */

import { setImmediate as nextTurn } from 'node:timers/promises'
import { compareKeys, ownBytes } from '@orbitkv/bytes'
import { AbstractIterator, type AbstractIteratorOptions } from 'abstract-level'
import type { Bytes, RangeOptions, Reader, Entry as StoreEntry } from 'orbitkv'
import { type Format, fromBytes, toBytes } from './formats.ts'
import type { OrbitLevel } from './orbit-level.ts'
import type { OrbitSnapshot } from './snapshot.ts'

/** The number of entries to read before yielding to the event loop. */
const entriesPerTurn = 512

export interface IteratorOptions extends RangeOptions {
  readonly keyEncoding: Format
  readonly valueEncoding: Format
  readonly keys: boolean
  readonly values: boolean
  readonly snapshot?: OrbitSnapshot
}

type Bounds = Pick<RangeOptions, 'gt' | 'gte' | 'lt' | 'lte'>
type Entry = [key: Uint8Array | string | undefined, value: Uint8Array | string | undefined]

export class OrbitIterator<Key, Value> extends AbstractIterator<OrbitLevel<Key, Value>, Key, Value> {
  readonly #options: IteratorOptions
  readonly #bounds: Bounds
  readonly #reader: Reader
  /** The snapshot that the iterator took itself, if the caller gave none. It is closed with the iterator. */
  readonly #own: { close(): void } | undefined
  /** The range that is left to scan. Undefined after a seek outside the bounds. */
  #rest: Bounds | undefined
  /** The open cursor. Created on the first read, so that abstract-level reports a closed snapshot first. */
  #entries: Iterator<StoreEntry> | AsyncIterator<StoreEntry> | undefined
  #entriesSinceTurn = 0

  constructor(db: OrbitLevel<Key, Value>, options: IteratorOptions) {
    // The bounds are already encoded, which the public type of these options cannot express.
    super(db, options as unknown as AbstractIteratorOptions<Key, Value>)
    const snapshot = options.snapshot?.reader ?? db.store.snapshot()
    this.#own = options.snapshot === undefined ? snapshot : undefined
    this.#reader = snapshot
    this.#options = options
    this.#bounds = this.#rest = boundsOf(options)
  }

  /** A synchronous range is several times faster, but would block on the disk. */
  #from(bounds: Bounds): Iterator<StoreEntry> | AsyncIterator<StoreEntry> {
    const range = { ...bounds, reverse: this.#options.reverse === true }
    if (this.db.store.owner.mayMiss) return this.#reader.rangeAsync(range)[Symbol.asyncIterator]()
    return this.#reader.range(range)[Symbol.iterator]()
  }

  async _next(): Promise<Entry | undefined> {
    const [entry] = await this._nextv(1)
    return entry
  }

  async _nextv(size: number): Promise<Entry[]> {
    const { keys, values, keyEncoding, valueEncoding } = this.#options
    if (this.#rest === undefined) return []
    this.#entries ??= this.#from(this.#rest)
    const entries: Entry[] = []
    while (entries.length < size) {
      if (++this.#entriesSinceTurn > entriesPerTurn) {
        this.#entriesSinceTurn = 0
        await nextTurn()
      }
      const step = this.#entries.next()
      const { done, value: entry } = 'then' in step ? await step : step
      if (done === true) break
      entries.push([
        keys ? fromBytes(entry.key, keyEncoding) : undefined,
        values ? fromBytes(entry.value, valueEncoding) : undefined,
      ])
    }
    return entries
  }

  _seek(target: Bytes): void {
    void this.#entries?.return?.()
    this.#entries = undefined
    const { gt, gte, lt, lte } = this.#bounds
    const key = toBytes(copyKey(target))
    if (!isWithin(key, this.#bounds)) this.#rest = undefined
    else if (this.#options.reverse === true) this.#rest = boundsOf({ gt, gte, lte: key })
    else this.#rest = boundsOf({ gte: key, lt, lte })
  }

  async _close(): Promise<void> {
    void this.#entries?.return?.()
    this.#own?.close()
  }
}

interface MaybeBounds {
  readonly gt?: Bytes | undefined
  readonly gte?: Bytes | undefined
  readonly lt?: Bytes | undefined
  readonly lte?: Bytes | undefined
}

/**
 * Converts Level's bounds to the store's. If one side has both kinds, the inclusive bound wins, as in abstract-level. The
 * bytes are copied, because an iterator reads them later.
 */
export function boundsOf({ gt, gte, lt, lte }: MaybeBounds): Bounds {
  return {
    ...(gte !== undefined ? { gte: copyKey(gte) } : gt !== undefined ? { gt: copyKey(gt) } : {}),
    ...(lte !== undefined ? { lte: copyKey(lte) } : lt !== undefined ? { lt: copyKey(lt) } : {}),
  }
}

function copyKey(key: Bytes): Bytes {
  return typeof key === 'string' ? key : ownBytes(key)
}

function isWithin(key: Uint8Array, { gt, gte, lt, lte }: Bounds): boolean {
  const order = (bound: Bytes): number => compareKeys(key, toBytes(bound))
  if (gte !== undefined && order(gte) < 0) return false
  if (gt !== undefined && order(gt) <= 0) return false
  if (lte !== undefined && order(lte) > 0) return false
  return lt === undefined || order(lt) < 0
}
