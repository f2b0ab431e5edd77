/** The log engine without the store. The difference from `orbit` is the store's overhead. */

import { type Change, type Engine, putChange } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { realDisk } from '@orbitkv/runtime'
import type { Workload } from '../data/workload.ts'
import type { Contestant, SyncMode } from './contestant.ts'

const keyspace = 0

export class EngineLogContestant implements Contestant {
  readonly settings =
    "OrbitKV's engine without the store: append, write, sync if synced, publish; reads and ranges do not copy"
  readonly #workload: Workload
  #engine!: Engine
  #isSynced = false

  constructor(workload: Workload) {
    this.#workload = workload
  }

  async open(folder: string, mode: SyncMode): Promise<void> {
    this.#isSynced = mode === 'synced'
    this.#engine = await openLogEngine(folder, { disk: realDisk(), config: { zeroAhead: this.#isSynced } })
  }

  async close(): Promise<void> {
    await this.#engine.close()
  }

  async insert(from: number, to: number, version: number): Promise<void> {
    const { inserted } = this.#workload
    const changes: Change[] = []
    for (let index = from; index < to; index++) {
      changes.push(putChange(keyspace, inserted.view(index), this.#workload.value(index, version)))
    }
    this.#append(changes)
    if (this.#isSynced) await this.#engine.sync()
    this.#engine.publish(this.#engine.appendedPosition)
  }

  count(): number {
    let count = 0
    for (const { valueBytes } of this.#engine.range(keyspace, {})) if (valueBytes > 0) count++
    return count
  }

  get(key: Buffer): number {
    return this.view(key)
  }

  view(key: Buffer): number {
    const record = this.#engine.get(keyspace, key, 0, key.length)
    if (record === undefined) throw new Error('a key was not found')
    const { bytes, valueStart, valueBytes } = record
    return bytes[valueStart] + bytes[valueStart + valueBytes - 1]
  }

  async put(key: Buffer, value: Buffer): Promise<void> {
    this.#append([putChange(keyspace, key, value)])
    if (this.#isSynced) await this.#engine.sync()
    this.#engine.publish(this.#engine.appendedPosition)
  }

  seek(key: Buffer): number {
    for (const record of this.#engine.range(keyspace, { gte: key, limit: 1 })) {
      return record.bytes[record.keyStart + record.keyBytes - 1]
    }
    return 0
  }

  scan(key: Buffer, limit: number): number {
    let sum = 0
    for (const record of this.#engine.range(keyspace, { gte: key, limit })) {
      const { bytes, keyStart, keyBytes, valueStart, valueBytes } = record
      sum += bytes[keyStart + keyBytes - 1]
      sum += bytes[valueStart] + bytes[valueStart + valueBytes - 1]
    }
    return sum
  }

  indexBytes(): number {
    return this.#engine.stats().indexBytes
  }

  #append(changes: readonly Change[]): void {
    const engine = this.#engine
    engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 })
    engine.write()
  }
}
