/**
 * What `openDatabase` returns: one view for a strict store and a strict client. It supplies the default codecs, makes every
 * read asynchronous, and holds no data.
 *
 * Invariant: the view refuses each option that only one of the two takes, and each count of reads or writes that a server
 * would refuse. A program therefore meets the same limits wherever its data is.
 */

import { refusingBuffers, structured, utf8 } from '@orbitkv/codecs'
import { storeErrors } from '../errors.ts'
import type { KeyspaceDefinition } from '../keyspaces/database-types.ts'
import { checkFunction, checkKnownOptions, optionNames } from '../options.ts'
import type { OrbitDatabase } from './types.ts'

export type * from './types.ts'

/** A server's limit on the conditions of one request, and on its operations. */
const callsMax = 10_000
/** A server's limit on the indexes of a keyspace. */
const indexesMax = 64

/** A keyspace, index or handle of the store or the client. The view calls their methods by name, and types.ts types them. */
type Target = Record<string, (...args: unknown[]) => unknown>

/** The options that the store and the client share. They follow the given number of arguments. */
type Signature = readonly [argumentCount: number, options?: readonly string[], target?: string]

const { range, expiry } = optionNames
const listing = {
  range: [0, range, 'rangeAsync'],
  count: [0, range],
  page: [0, [...range, 'cursor']],
  get: [1, [], 'getAsync'],
} satisfies Record<string, Signature>

/** What an attempt of a transaction has used so far. */
class Attempt {
  reads = 0
  writes = 0
  readonly tx: unknown

  constructor(tx: unknown, isReadOnly: boolean | undefined) {
    this.tx = tx
    if (isReadOnly) this.reads = -Infinity
  }
}

function checkCount(size: number, unit: string): void {
  if (size > callsMax) throw storeErrors.transaction_too_large({ size, unit, max: callsMax })
}

class View {
  readonly target: Target
  readonly attempt: Attempt | undefined

  constructor(target: unknown, attempt?: Attempt) {
    this.target = target as Target
    this.attempt = attempt
  }
}

/** Adds methods that check their options and pass the call on. All but `range` and `watch` reject instead of throwing. */
function forward({ prototype }: typeof View, methods: Record<string, Signature>): void {
  for (const [name, [argumentCount, known = [], target = name]] of Object.entries(methods)) {
    function call(this: View, ...args: unknown[]): unknown {
      const { attempt } = this
      if (args[argumentCount] !== undefined) checkKnownOptions(args[argumentCount], known, name, true)
      if (attempt !== undefined) {
        attempt.reads += name === 'getMany' && Array.isArray(args[0]) ? args[0].length : 1
        checkCount(attempt.reads, 'reads')
      }
      // The store has an asynchronous form of each read, and the client has aliases for most of them.
      return this.target[target in this.target ? target : name](...args)
    }
    function callAsync(this: View, ...args: unknown[]): unknown {
      try {
        return Promise.resolve(call.apply(this, args))
      } catch (error) {
        return Promise.reject(error)
      }
    }
    Object.assign(prototype, { [name]: name === 'range' || name === 'watch' ? call : callAsync })
  }
}

class Index extends View {}
forward(Index, { ...listing, ready: [0] })

class Reads extends View {
  index(name: string): Index {
    return new Index(this.target.index(name), this.attempt)
  }
}
forward(Reads, {
  ...listing,
  getEntry: [1, [], 'getEntryAsync'],
  getMany: [1, [], 'getManyAsync'],
  has: [1, [], 'hasAsync'],
})

class Buffered extends Reads {
  put(...args: unknown[]): void {
    checkCount(++this.attempt!.writes, 'writes')
    this.target.put(...args)
  }

  delete(...args: unknown[]): void {
    checkCount(++this.attempt!.writes, 'writes')
    this.target.delete(...args)
  }
}

class Keyspace extends Reads {
  at(snapshot: unknown): Reads {
    return new Reads(this.target.at(snapshot))
  }

  in(attempt: Attempt): Buffered {
    return new Buffered(this.target.in(attempt?.tx), attempt)
  }
}
forward(Keyspace, {
  put: [2, [...optionNames.typedExpiry, 'ifRevision', 'ifAbsent']],
  delete: [1, ['ifRevision']],
  merge: [2, expiry],
  increment: [2, expiry],
  clear: [0, range],
  watch: [0, ['key', 'prefix', 'range', 'from', 'signal']],
  dropIndex: [1],
})

class Leases extends View {}
forward(Leases, { grant: [1], keepAlive: [1], revoke: [1], timeLeft: [1] })

class Database extends View {
  readonly leases = new Leases(this.target.leases)

  keyspace(name: string, options: Partial<KeyspaceDefinition<unknown, unknown>> = {}): Keyspace {
    checkKnownOptions(options, optionNames.keyspace, 'keyspace', true)
    const { key = utf8, value = structured(), indexes } = options
    const found = Object.keys(indexes ?? {}).length
    if (found > indexesMax)
      throw storeErrors.bad_argument({ name: 'indexes', expected: `at most ${indexesMax}`, found })
    const keyspace = this.target.keyspace(name, { ...options, key, value: refusingBuffers(value) }) as Target
    const batch = (shared: unknown = this.batch()): unknown => keyspace.batch(shared)
    return Object.assign(new Keyspace(keyspace), { name, batch })
  }

  /** Keyspaces accept only the handle's own kind of batch, so this replaces the `commit` of one. */
  batch(): unknown {
    const batch = this.target.batch() as { readonly size: number; commit(): Promise<number> }
    const commit = batch.commit.bind(batch)
    batch.commit = async (options = {}) => {
      checkKnownOptions(options, [], 'commit', true)
      checkCount(batch.size, 'writes')
      return commit()
    }
    return batch
  }

  /** The store gives a synchronous function other rules than the client does, so the function is always made asynchronous. */
  async transact(run: (attempt: Attempt) => unknown, options: { readOnly?: boolean } = {}): Promise<unknown> {
    checkFunction(run, 'the callback of transact')
    checkKnownOptions(options, ['attempts', 'readOnly', 'signal'], 'transact', true)
    return this.target.transact(async (tx: unknown) => run(new Attempt(tx, options.readOnly)), options)
  }
}
forward(Database, { snapshot: [0, ['at']] })

/** `handle` is a strict store or client, or an object with the same methods. */
export function viewOf(handle: object, close: () => Promise<void>): OrbitDatabase {
  return Object.assign(new Database(handle), { close, [Symbol.asyncDispose]: close }) as unknown as OrbitDatabase
}
