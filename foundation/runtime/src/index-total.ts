/** The memory that the in-memory indexes of all stores take, summed over the threads of the process. */

import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { KiB } from '@orbitkv/base'

const totalKey = 'orbitkv.indexKiB'

/** In shared memory. A worker thread inherits it from its parent thread. */
const totalKiB = (getEnvironmentData(totalKey) ?? new Int32Array(new SharedArrayBuffer(4))) as Int32Array
setEnvironmentData(totalKey, totalKiB)

/** One store's part of the memory that the indexes of the process take. */
export class IndexTotal {
  #ownKiB = 0

  get othersBytes(): number {
    return (Atomics.load(totalKiB, 0) - this.#ownKiB) * KiB
  }

  /** Set it to 0 when the store closes. */
  set ownBytes(bytes: number) {
    const ownKiB = Math.ceil(bytes / KiB)
    if (ownKiB !== this.#ownKiB) Atomics.add(totalKiB, 0, ownKiB - this.#ownKiB)
    this.#ownKiB = ownKiB
  }
}
