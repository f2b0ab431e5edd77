/**
 * The coordinator on etcd, through etcd-connection.ts, which is loaded on first use.
 *
 * The client uses one endpoint until a call fails, then opens a new connection to the next. Rotating on every call would
 * let one hung member of three delay every third call.
 */

import { KiB } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import type { ICompare, IKeyValue, IOptions } from 'etcd3'
import type { Coordinator, Entry, Listing, Swap } from './coordinator.ts'
import { coordinatorErrors } from './errors.ts'
import type { EtcdConnection } from './etcd-connection.ts'
import { extendedLimitMs, withinLimit } from './time-limit.ts'

export interface EtcdOptions {
  readonly endpoints: readonly string[]
  /** Keys are kept under `/orbit/NAME/`. */
  readonly name: string
  readonly clock: Clock
  readonly auth?: { readonly username: string; readonly password: string } | undefined
  /** PEM. Without it, https endpoints are verified against the system's authorities. */
  readonly tls?: IOptions['credentials']
}

/** A read is safe to repeat, so it gets a second attempt even if etcd has only one member. */
const readAttemptsMin = 2
/** Every member gives these answers, and the connection still serves reads and watches. */
const sizeErrors = /database space exceeded|request is too large|message larger than max/
const accessErrors = /authentication failed|permission denied|user name is empty/
const goneErrors = /required revision (has been compacted|is a future revision)/
/** A longer value is not sent for comparison, so that a record may take nearly all of etcd's limit on a request. */
const comparedLengthMax = 16 * KiB

export interface EtcdClient extends Coordinator {
  /** Connects again with these certificates, so that etcd judges them now and not after its next restart. */
  useTls(tls: EtcdOptions['tls']): void
}

export async function connectEtcd(options: EtcdOptions): Promise<EtcdClient> {
  return new EtcdCoordinator(options, (await import('./etcd-connection.ts')).EtcdConnection)
}

class EtcdCoordinator implements EtcdClient {
  #options: EtcdOptions
  readonly #Connection: typeof EtcdConnection
  readonly #prefix: string
  readonly #range: { key: Buffer; range_end: Buffer }
  /** One function for each open stream of the current client, which ends that stream. */
  readonly #streams = new Set<() => void>()
  #client: EtcdConnection | undefined
  #connects = 0
  #isClosed = false

  constructor(options: EtcdOptions, Connection: typeof EtcdConnection) {
    this.#options = options
    this.#Connection = Connection
    this.#prefix = `/orbit/${options.name}/`
    // '0' is the byte after '/'.
    this.#range = { key: Buffer.from(this.#prefix), range_end: Buffer.from(`/orbit/${options.name}0`) }
  }

  async list(after?: number): Promise<Listing> {
    const range = after === undefined ? this.#range : { ...this.#range, min_mod_revision: after + 1 }
    const { kvs, header, count } = await this.#call((client) => client.kv.range(range), readAttemptsMin)
    const listing = { entries: kvs.map((kv) => this.#entry(kv, true)), revision: Number(header.revision) }
    // etcd counts the keys of the range before it filters them.
    return after === undefined ? listing : { ...listing, count: Number(count) }
  }

  async swap({ key: name, expected, value, lease }: Swap): Promise<number | undefined> {
    const key = Buffer.from(this.#prefix + name)
    const comparison = await this.#comparison(key, expected)
    if (comparison === undefined) return undefined
    const success = [{ request_put: { key, value: Buffer.from(value), lease: lease ?? 0 } }]
    const { succeeded, header } = await this.#call((client) => client.kv.txn({ compare: [comparison], success }))
    return succeeded ? Number(header.revision) : undefined
  }

  /** Returns undefined if the key is already known to have another value. */
  async #comparison(key: Buffer, expected: string | undefined): Promise<ICompare | undefined> {
    if (expected === undefined) return { key, result: 'Equal', target: 'Create', create_revision: 0 }
    const value = Buffer.from(expected)
    if (value.length <= comparedLengthMax) return { key, result: 'Equal', target: 'Value', value }
    const [stored] = (await this.#call((client) => client.kv.range({ key }), readAttemptsMin)).kvs
    if (stored === undefined || !stored.value.equals(value)) return undefined
    return { key, result: 'Equal', target: 'Mod', mod_revision: stored.mod_revision }
  }

  watch(revision: number, onEntries: (entries: readonly Entry[]) => void, onBreak: () => void): () => void {
    const opening = this.#call((client) => client.watchClient.watch())
    const cancel = (): void => {
      this.#streams.delete(fail)
      opening.then((stream) => stream.cancel()).catch(() => {})
    }
    const fail = (): void => {
      if (!this.#streams.has(fail)) return
      cancel()
      onBreak()
    }
    this.#streams.add(fail)
    opening.then((stream) => {
      stream.on('error', fail).on('end', fail)
      stream.on('data', ({ canceled, events }) => {
        if (canceled) fail()
        else if (this.#streams.has(fail)) onEntries(events.map(({ kv, type }) => this.#entry(kv, type === 'Put')))
      })
      stream.write({ create_request: { ...this.#range, start_revision: revision + 1 } })
    }, fail)
    return cancel
  }

  retains(revision: number): Promise<boolean> {
    const range = { key: this.#range.key, revision }
    const onError = (error: Error): boolean | Promise<never> =>
      goneErrors.test(error.message) ? false : Promise.reject(error)
    return this.#call((client) => client.kv.range(range).then(() => true, onError), readAttemptsMin)
  }

  async grant(ttlMs: number): Promise<string> {
    return (await this.#call((client) => client.leaseClient.leaseGrant({ TTL: Math.ceil(ttlMs / 1000) }))).ID
  }

  renew(lease: string): Promise<boolean> {
    return this.#call((client) => client.renew(lease))
  }

  async revoke(lease: string): Promise<void> {
    await this.#call((client) => client.leaseClient.leaseRevoke({ ID: lease }))
  }

  useTls(tls: EtcdOptions['tls']): void {
    this.#options = { ...this.#options, tls }
    this.#disconnect()
  }

  close(): void {
    this.#isClosed = true
    this.#disconnect()
  }

  /** Tries each endpoint once, and starts over if that makes fewer than `attemptsMin` attempts. */
  async #call<Result>(run: (client: EtcdConnection) => Promise<Result>, attemptsMin = 1): Promise<Result> {
    const { endpoints, clock } = this.#options
    const attempts = Math.max(endpoints.length, attemptsMin)
    let reason = 'the client is closed'
    for (let attempt = 0; attempt < attempts && !this.#isClosed; attempt++) {
      this.#client ??= new this.#Connection(
        endpoints[this.#connects++ % endpoints.length],
        this.#options,
        extendedLimitMs,
      )
      const client = this.#client
      try {
        // A login has a deadline of its own, so this limit bounds the call as a whole.
        const reply = client.withLogin(() => run(client))
        return await withinLimit(clock, reply)
      } catch (error) {
        reason = (error as Error).message
        if (sizeErrors.test(reason)) break
        if (accessErrors.test(reason)) throw coordinatorErrors.denied({ reason }, error)
        if (client === this.#client) this.#disconnect()
      }
    }
    throw coordinatorErrors.unavailable({ endpoints: endpoints.join(','), reason })
  }

  #disconnect(): void {
    for (const fail of this.#streams) fail()
    this.#client?.close()
    this.#client = undefined
  }

  #entry({ key, value, mod_revision }: IKeyValue, exists: boolean): Entry {
    return {
      key: key.toString().slice(this.#prefix.length),
      value: exists ? value.toString() : undefined,
      revision: Number(mod_revision),
    }
  }
}
