/**
 * Adapts a store to the interface of `openDatabase`, which a client implements itself. It makes every read asynchronous, and
 * holds no data.
 *
 * Invariant: it refuses each option that only a store takes, and each count of reads or writes that a server would refuse. A
 * program that works on it therefore also works on a server.
 */

import { hasCode } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import type { StoreBatch } from '../batch.ts'
import { storeErrors } from '../errors.ts'
import { sealed } from '../keyspaces/typed-rules.ts'
import { checkFunction, checkKnownOptions, checkOptionNames } from '../options.ts'
import type { StoreTransaction } from '../transactions/transaction.ts'
import type { Store } from '../types.ts'
import { Attempt, checkBytes, EmbeddedBatch, EmbeddedKeyspace } from './embedded-keyspace.ts'
import type {
  IndexKeysOf,
  OrbitBatch,
  OrbitDatabase,
  OrbitKeyspace,
  OrbitKeyspaceOptions,
  OrbitLeases,
  OrbitSnapshot,
  OrbitTransaction,
  OrbitTransactOptions,
} from './types.ts'

/** A server's limit on the indexes of a keyspace. */
const indexesMax = 64

export class EmbeddedDatabase implements OrbitDatabase {
  declare readonly '~sealed': 'database'
  readonly leases: OrbitLeases
  readonly close: () => Promise<void>
  readonly #store: Store
  readonly #clock: Clock

  constructor(store: Store, clock: Clock, close: () => Promise<void>) {
    this.leases = leasesOf(store)
    this.close = close
    this.#store = store
    this.#clock = clock
  }

  keyspace<
    Value = unknown,
    Key = string,
    IndexName extends string = string,
    Input = Value,
    Indexes = unknown,
    Partitioned extends boolean = false,
  >(
    name: string,
    options?: OrbitKeyspaceOptions<Value, Key, IndexName, Input, Indexes, Partitioned>,
  ): OrbitKeyspace<Value, Key, IndexName, Input, IndexKeysOf<Value, Indexes, Key, Partitioned>> {
    const found = Object.keys(options?.indexes ?? {}).length
    if (found > indexesMax)
      throw storeErrors.bad_argument({ name: 'indexes', expected: `at most ${indexesMax}`, found })
    const target = this.#store.keyspace<Value, Key, IndexName>(name, options)
    // The types of index keys only narrow what the calls accept.
    return new EmbeddedKeyspace<Value, Key, IndexName, Input>(target, this) as never
  }

  batch(): OrbitBatch {
    return new EmbeddedBatch(this.#store.batch() as StoreBatch)
  }

  /** The store gives a synchronous function other rules than the client does, so the function is always made asynchronous. */
  async transact<Result>(
    run: (tx: OrbitTransaction) => Result | PromiseLike<Result>,
    options: OrbitTransactOptions = {},
  ): Promise<Result> {
    checkFunction(run, 'the callback of transact')
    checkKnownOptions(options, ['attempts', 'readOnly', 'signal'], 'transact')
    return this.#store.transact(async (tx) => {
      const attempt = new Attempt(tx, options.readOnly)
      const result = await run(attempt)
      await attempt.reads.end(() => this.#clock.turn())
      if (attempt.conflict !== undefined) throw attempt.conflict
      checkBytes((tx as StoreTransaction).accessed.changes())
      return result
    }, options)
  }

  async snapshot(options: { readonly at?: Date } = {}): Promise<OrbitSnapshot> {
    checkKnownOptions(options, ['at'], 'snapshot')
    return sealed(this.#store.snapshot(options))
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.close()
  }
}

/** A read-only store has no leases, so each call asks for them. */
function leasesOf(store: Store): OrbitLeases {
  function leases(call: string, ignored: unknown): Store['leases'] {
    checkOptionNames(ignored, [], call)
    return store.leases
  }
  return sealed<Omit<OrbitLeases, '~sealed'>, 'leases'>({
    grant: async (ttl, ignored?: never) => leases('grant', ignored).grant(ttl),
    keepAlive: async (id, ignored?: never) => leases('keepAlive', ignored).keepAlive(id),
    timeLeft: async (id, ignored?: never) => leases('timeLeft', ignored).timeLeft(id),
    async revoke(id, ignored?: never) {
      try {
        await leases('revoke', ignored).revoke(id)
      } catch (error) {
        // A server accepts this for a lease that has ended, so that a client can repeat the request.
        if (!hasCode(error, 'store.no_such_lease') || !Number.isSafeInteger(id)) throw error
      }
    },
  })
}
