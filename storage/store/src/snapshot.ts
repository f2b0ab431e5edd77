/** A snapshot: reads see one revision, regardless of later writes. */

import type { Engine } from '@orbitkv/engine'
import { storeErrors } from './errors.ts'
import type { Pin } from './history.ts'
import type { State } from './keyspaces/reading.ts'
import { defaultKeyspace } from './keyspaces.ts'
import { checkOptionNames } from './options.ts'
import type { ReadMeter } from './read-meter.ts'
import { StoreReader } from './reader.ts'
import type { Bytes, Snapshot } from './types.ts'

export class StoreSnapshot extends StoreReader implements Snapshot {
  readonly revision: number
  readonly time: number
  readonly #nowMs: number
  readonly #pin: Pin
  readonly #assertStoreOpen: () => void
  #closed = false

  /** Takes ownership of the pin, and releases it on `close`. Only a snapshot of the present gets `nowMs`. */
  constructor(engine: Engine, pin: Pin, meter: ReadMeter, assertStoreOpen: () => void, nowMs = 0) {
    super(engine, defaultKeyspace, pin.revision, meter)
    this.revision = pin.revision
    this.time = engine.timeAt(pin.revision)
    this.#nowMs = Math.max(this.time, nowMs)
    this.#pin = pin
    this.#assertStoreOpen = assertStoreOpen
  }

  override get(key: Bytes, ignored?: never): Uint8Array | undefined {
    if (ignored !== undefined) checkOptionNames(ignored, [], 'get')
    return super.get(key)
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    this.#pin.release()
  }

  [Symbol.dispose](): void {
    this.close()
  }

  /** The time at which it evaluates expiry. */
  now(): number {
    return this.#nowMs
  }

  protected holdForRange(state: State): State {
    return state
  }

  belongsTo(engine: Engine): boolean {
    return this.engine === engine
  }

  /** Throws if the snapshot can no longer be read. It is public because readers of typed keyspaces also call it. */
  assertReadable(): void {
    if (this.#closed) throw storeErrors.snapshot_closed({ revision: this.revision })
    if (this.#pin.failure !== undefined) throw this.#pin.failure
    this.#assertStoreOpen()
  }
}
