/**
 * Moves deadlines back after the store's time has been set back, so that each key keeps the time to live that it had left.
 * Keys that were written before the time ran ahead already have a deadline by the clock, and stay as they are.
 *
 * The batch that sets the time back records the shift, and the last step deletes that record, so a crash only delays it. A
 * moved key has a new revision, which is why no key moves twice. Format: docs/formats/keyspaces-v1.md
 */

import { encodeText } from '@orbitkv/bytes'
import {
  type Change,
  copyValue,
  deleteChange,
  type Engine,
  keyspaceTable,
  latest,
  putChange,
  retryCold,
  unlessCorrupt,
} from '@orbitkv/engine'
import type { ExpiryIndex } from './expiry-index.ts'
import { defaultKeyspace, historyKeyspace, isCollectionKeyspace } from './keyspaces.ts'
import type { WritePath } from './write-path.ts'

const recordKey = encodeText('shift')
const entriesPerStep = 500
/** A step ends once it has this many bytes, so that with one more value it still fits a batch. */
const stepBytes = 65_536

/** The keys with a revision above `after` and below `before` move back by `ms`. */
interface Shift {
  readonly after: number
  readonly before: number
  readonly ms: number
}

type Append = (changes: readonly Change[], isLast: boolean) => void

export class DeadlineShift {
  readonly #writes: WritePath
  readonly #expiries: ExpiryIndex
  readonly #append: Append
  #cursor: Uint8Array | undefined

  constructor(writes: WritePath, expiries: ExpiryIndex, append: Append) {
    this.#writes = writes
    this.#expiries = expiries
    this.#append = append
  }

  get isUnderWay(): boolean {
    return readShift(this.#writes.engine) !== undefined
  }

  /** The changes for the batch that sets the time back at the revision `before`. There are none if no key has to move. */
  begin(after: number, before: number): Change[] {
    const ms = this.#writes.clock.skewMs
    if (ms === 0 || this.#expiries.next() === undefined) return []
    const view = new DataView(new ArrayBuffer(24))
    for (const [index, number] of [after, before, ms].entries()) view.setFloat64(8 * index, number)
    return [putChange(historyKeyspace, recordKey, new Uint8Array(view.buffer))]
  }

  /** Returns true once every deadline has moved. */
  step(): boolean {
    this.#writes.assertWritable()
    const shift = readShift(this.#writes.engine)
    if (shift === undefined) return true
    const { changes, cursor } = shiftStep(this.#writes.engine, this.#expiries, shift, this.#cursor)
    if (changes.length > 0) this.#append(changes, cursor === undefined)
    this.#cursor = cursor
    return cursor === undefined
  }

  /** Continues a shift that a crash or a new leader has interrupted. After a failure, the next start tries again. */
  resume(): void {
    const { clock, gate } = this.#writes
    const { tenure } = gate
    const run = async (): Promise<void> => {
      do await clock.turn()
      while (tenure === gate.tenure && !(await retryCold(() => this.step())))
    }
    this.#cursor = undefined
    if (this.isUnderWay) run().catch(() => {})
  }
}

/** The shift that has not ended, if there is one. */
function readShift(engine: Engine): Shift | undefined {
  const record = unlessCorrupt(() => engine.get(historyKeyspace, recordKey, 0, recordKey.length, latest))
  if (record === undefined) return undefined
  const view = new DataView(copyValue(record).buffer)
  return { after: view.getFloat64(0), before: view.getFloat64(8), ms: view.getFloat64(16) }
}

/** The changes for the entries of the expiry index after `cursor`. The last step has no cursor, and ends the shift. */
function shiftStep(
  engine: Engine,
  expiries: ExpiryIndex,
  { after, before, ms }: Shift,
  cursor: Uint8Array | undefined,
): { changes: Change[]; cursor?: Uint8Array } {
  const changes: Change[] = []
  let bytes = 0
  let last: Uint8Array | undefined
  for (const { at, keyspace, key, entryKey } of expiries.entriesAfter(cursor, entriesPerStep)) {
    if (bytes >= stepBytes) break
    last = entryKey
    const record = unlessCorrupt(() => engine.get(keyspace, key, 0, key.length, latest))
    if (record?.expiresAt !== at || record.revision <= after || record.revision >= before) continue
    const { lease, tag } = record
    const value = copyValue(record)
    const expiresAt = at - ms
    changes.push(putChange(keyspace, key, value, { expiresAt, lease, tag }))
    const markers = tag === 0 ? undefined : markerKeyspaceOf(keyspace)
    if (markers !== undefined)
      changes.push(deleteChange(markers, markerKey(at, value)), putChange(markers, markerKey(expiresAt, value), key))
    bytes += key.length + value.length
  }
  return last === undefined ? { changes: [deleteChange(historyKeyspace, recordKey)] } : { changes, cursor: last }
}

/** A Redis collection has a marker at its deadline, which must move with it. See docs/formats/redis-collections-v2.md. */
function markerKeyspaceOf(keyspace: number): number | undefined {
  const { markers, otherKeys, otherMarkers } = keyspaceTable.redis
  if (keyspace === defaultKeyspace) return markers
  return isCollectionKeyspace(keyspace) ? otherMarkers.first + keyspace - otherKeys.first : undefined
}

function markerKey(at: number, header: Uint8Array): Uint8Array {
  const view = new DataView(new ArrayBuffer(16))
  view.setBigUint64(0, BigInt(at))
  view.setBigUint64(8, new DataView(header.buffer, header.byteOffset).getBigUint64(8, true))
  return new Uint8Array(view.buffer)
}
