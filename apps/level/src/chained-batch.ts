/** OrbitLevel's chained batch. Unlike the default one, it copies each key and value, so a caller may reuse its buffer. */

import { AbstractChainedBatch } from 'abstract-level'
import type { BatchBuilder, Bytes, WriteOptions } from 'orbitkv'

export class OrbitChainedBatch<Database, Key, Value, Options> extends AbstractChainedBatch<Database, Key, Value> {
  readonly #newBatch: () => BatchBuilder
  readonly #writeOptionsOf: (options: Options) => WriteOptions
  #batch: BatchBuilder

  constructor(db: Database, newBatch: () => BatchBuilder, writeOptionsOf: (options: Options) => WriteOptions) {
    super(db)
    this.#newBatch = newBatch
    this.#writeOptionsOf = writeOptionsOf
    this.#batch = newBatch()
  }

  _put(key: Bytes, value: Bytes): void {
    this.#batch.put(key, value)
  }

  _del(key: Bytes): void {
    this.#batch.delete(key)
  }

  _clear(): void {
    this.#batch = this.#newBatch()
  }

  async _write(options: Options): Promise<void> {
    await this.#batch.commit(this.#writeOptionsOf(options))
  }
}
