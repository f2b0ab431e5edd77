/** Implements `client.batch()`, which collects writes and then commits them atomically. */

import { queueOf, writeAtomically } from './atomic-write.ts'
import { after, checkNames, deleteOperation, type NamedKeyspace, type Operation, putOperation } from './encoding.ts'
import { clientErrors } from './errors.ts'
import type { Remote } from './reader.ts'
import type { BatchBuilder, Bytes, ExpiryOptions, WriteOptions } from './types.ts'

export class AtomicBatch implements BatchBuilder {
  readonly #remote: Remote
  readonly #operations: Operation[] = []
  #isCommitted = false

  constructor(remote: Remote) {
    this.#remote = remote
  }

  get size(): number {
    return this.#operations.length
  }

  put(key: Bytes, value: Bytes, options?: ExpiryOptions): this {
    return this.putIn(undefined, key, value, options)
  }

  delete(key: Bytes, ignored?: never): this {
    return this.deleteIn(undefined, key, ignored)
  }

  putIn(keyspace: NamedKeyspace | undefined, key: Bytes, value: Bytes, options?: ExpiryOptions): this {
    this.#assertOpen()
    this.#operations.push(putOperation(keyspace, key, value, options, this.#remote.transport.isStrict))
    return this
  }

  deleteIn(keyspace: NamedKeyspace | undefined, key: Bytes, ignored?: never): this {
    this.#assertOpen()
    this.#operations.push(deleteOperation(keyspace, key, ignored, this.#remote.transport.isStrict))
    return this
  }

  async commit(options: WriteOptions = {}): Promise<number> {
    this.#assertOpen()
    checkNames(options, 'commit', this.#remote.transport.isStrict)
    this.#isCommitted = true
    const operations = withKeptExpiries(this.#operations)
    return (await writeAtomically(this.#remote, { intent: 'batch', conditions: [], operations }, options)).revision
  }

  #assertOpen(): void {
    if (this.#isCommitted) throw clientErrors.closed({ what: 'batch' })
  }
}

function withKeptExpiries(operations: Operation[]): Operation[] {
  if (!operations.some(({ keepExpiry }) => keepExpiry)) return operations
  const last = new Map<string, Operation>()
  return operations.map((given) => {
    const operation = after(last.get(queueOf(given)), given)
    last.set(queueOf(given), operation)
    return operation
  })
}
