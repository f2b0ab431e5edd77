/** A plain JavaScript Map, as a lower bound rather than a competitor: no persistence, no ordering, no copies. */

import type { Workload } from '../data/workload.ts'
import { type Contestant, ends } from './contestant.ts'

export class MapContestant implements Contestant {
  readonly settings =
    'Latin-1 string keys, values by reference; unordered and in memory, so a lower bound and not a peer'
  readonly #workload: Workload
  readonly #map = new Map<string, Buffer>()

  constructor(workload: Workload) {
    this.#workload = workload
  }

  async open(): Promise<void> {}

  async close(): Promise<void> {
    this.#map.clear()
  }

  insert(from: number, to: number, version: number): void {
    const { inserted } = this.#workload
    for (let index = from; index < to; index++) {
      this.#map.set(inserted.fill(index).toString('latin1'), this.#workload.value(index, version))
    }
  }

  count(): number {
    return this.#map.size
  }

  get(key: Buffer): number {
    return ends(Uint8Array.prototype.slice.call(this.#map.get(key.toString('latin1'))))
  }

  view(key: Buffer): number {
    return ends(this.#map.get(key.toString('latin1')))
  }

  getText(key: string): number {
    return ends(this.#map.get(key))
  }

  put(key: Buffer, value: Buffer): void {
    this.#map.set(key.toString('latin1'), value)
  }
}
