/** Implements `client.batch()`, which collects writes and then commits them atomically. */

import { queueOf, writeAtomically } from './atomic-write.ts'
import { after, checkNames, deleteOperation, type NamedKeyspace, type Operation, putOperation } from './encoding.ts'
import { clientErrors } from './errors.ts'
import { hashOf } from './key-turns.ts'
import type { Remote } from './reader.ts'
import type { BatchBuilder, Bytes, ExpiryOptions, WriteOptions } from './types.ts'

export class AtomicBatch implements BatchBuilder {
  declare readonly '~sealed': 'batch'
  readonly #remote: Remote
  readonly #operations: Operation[] = []
  /** The comparisons of codecs on which the commit depends. */
  readonly checks: ((options: WriteOptions) => unknown)[] = []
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

  putIn(
    keyspace: NamedKeyspace | undefined,
    key: Bytes,
    value: Bytes,
    options?: ExpiryOptions,
    passing?: Operation['passing'],
  ): this {
    this.#assertOpen()
    this.#operations.push(putOperation(keyspace, key, value, options, passing))
    return this
  }

  deleteIn(keyspace: NamedKeyspace | undefined, key: Bytes, ignored?: never): this {
    this.#assertOpen()
    this.#operations.push(deleteOperation(keyspace, key, ignored))
    return this
  }

  async commit(options: WriteOptions = {}): Promise<number> {
    this.#assertOpen()
    checkNames(options, 'commit')
    this.#isCommitted = true
    const operations = withKeptExpiries(this.#operations)
    const remote = this.#remote
    const write = { intent: 'batch', conditions: [], operations } as const
    if (this.checks.length === 0) return (await writeAtomically(remote, write, options)).revision
    // The batch waits in its turn, so that later writes of its keys do not overtake it.
    const send = async (given: WriteOptions): Promise<number> => {
      for (const check of this.checks) await check(given)
      return (await (await remote.transport.loadQueries()).writeIndexed(remote, write, given)).revision
    }
    const hashes = operations.map(({ keyspace, key }) => hashOf(keyspace, key))
    return remote.turns.run('indexed', hashes, send, options, remote.transport.timeoutOf(options))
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
