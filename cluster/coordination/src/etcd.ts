/**
 * The coordinator on etcd, through the `etcd3` client, which is loaded on first use.
 *
 * The client uses one endpoint until a call fails, then opens a new connection to the next. Reconnecting also renews
 * the auth token. Rotating on every call would let one hung member of three delay every third call.
 */

import { awaited, type Clock } from '@orbitkv/runtime'
import type { Etcd3, IKeyValue, IOptions } from 'etcd3'
import type { Coordinator, Entry, Listing, Swap } from './coordinator.ts'
import { coordinatorErrors } from './errors.ts'

export interface EtcdOptions {
  readonly endpoints: readonly string[]
  /** Keys are kept under `/orbit/NAME/`. */
  readonly name: string
  readonly clock: Clock
  readonly auth?: { readonly username: string; readonly password: string } | undefined
  /** PEM. Without it, https endpoints are verified against the system's authorities. */
  readonly tls?: IOptions['credentials']
}

const callTimeoutMs = 2000
/** A read is safe to repeat, so it gets a second attempt even if etcd has only one member. */
const readAttemptsMin = 2
const quotaError = 'database space exceeded'
const accessErrors = /authentication failed|permission denied|user name is empty|authentication is not enabled/

type HostPolicy = ReturnType<NonNullable<NonNullable<IOptions['faultHandling']>['host']>>
/** The library's circuit breaker would hide why a write was refused, and then fail reads that still work. */
const noCircuitBreaker = { execute: async (run: () => unknown) => run() } as unknown as HostPolicy

export async function connectEtcd(options: EtcdOptions): Promise<Coordinator> {
  const { Etcd3 } = await import('etcd3')
  const { clock, auth, tls } = options
  return new EtcdCoordinator(options, (hosts) => {
    return new Etcd3({
      hosts,
      ...(auth && { auth }),
      ...(tls && { credentials: tls }),
      faultHandling: { host: () => noCircuitBreaker },
      grpcOptions: { 'grpc.use_local_subchannel_pool': 1, 'grpc.enable_http_proxy': 0 },
      defaultCallOptions: ({ isStream }) => (isStream ? {} : { deadline: clock.now() + callTimeoutMs }),
    })
  })
}

class EtcdCoordinator implements Coordinator {
  readonly #options: EtcdOptions
  readonly #connect: (endpoint: string) => Etcd3
  readonly #prefix: string
  readonly #range: { key: Buffer; range_end: Buffer }
  /** One function for each open stream of the current client, which ends that stream. */
  readonly #streams = new Set<() => void>()
  #client: Etcd3 | undefined
  #connects = 0
  #isClosed = false

  constructor(options: EtcdOptions, connect: (endpoint: string) => Etcd3) {
    this.#options = options
    this.#connect = connect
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
    const { succeeded, header } = await this.#call((client) =>
      client.kv.txn({
        compare: [
          expected === undefined
            ? { key, result: 'Equal', target: 'Create', create_revision: 0 }
            : { key, result: 'Equal', target: 'Value', value: Buffer.from(expected) },
        ],
        success: [{ request_put: { key, value: Buffer.from(value), lease: lease ?? 0 } }],
      }),
    )
    return succeeded ? Number(header.revision) : undefined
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

  async grant(ttlMs: number): Promise<string> {
    return (await this.#call((client) => client.leaseClient.leaseGrant({ TTL: Math.ceil(ttlMs / 1000) }))).ID
  }

  renew(lease: string): Promise<boolean> {
    return this.#call(async (client) => {
      const stream = await client.leaseClient.leaseKeepAlive({ deadline: this.#options.clock.now() + callTimeoutMs })
      return new Promise<boolean>((resolve, reject) => {
        stream.on('error', reject).on('data', ({ TTL }) => {
          resolve(Number(TTL) > 0)
          stream.end()
        })
        stream.write({ ID: lease })
      })
    })
  }

  async revoke(lease: string): Promise<void> {
    await this.#call((client) => client.leaseClient.leaseRevoke({ ID: lease }))
  }

  close(): void {
    this.#isClosed = true
    this.#disconnect()
  }

  /** Tries each endpoint once, and starts over if that makes fewer than `attemptsMin` attempts. */
  async #call<Result>(run: (client: Etcd3) => Promise<Result>, attemptsMin = 1): Promise<Result> {
    const { endpoints, clock } = this.#options
    const attempts = Math.max(endpoints.length, attemptsMin)
    let reason = 'the client is closed'
    for (let attempt = 0; attempt < attempts && !this.#isClosed; attempt++) {
      this.#client ??= this.#connect(endpoints[this.#connects++ % endpoints.length])
      const client = this.#client
      try {
        return await new Promise<Result>((resolve, reject) => {
          // The library retries with a new deadline each time, so this timer bounds the call as a whole.
          const timer = clock.after(
            callTimeoutMs,
            () => reject(new Error(`no reply within ${callTimeoutMs} ms`)),
            awaited,
          )
          void run(client)
            .then(resolve, reject)
            .finally(() => timer.cancel())
        })
      } catch (error) {
        reason = (error as Error).message
        // Every member gives this answer, and the connection still serves reads and watches.
        if (reason.includes(quotaError)) break
        if (client === this.#client) this.#disconnect()
        if (accessErrors.test(reason)) throw coordinatorErrors.denied({ reason }, error)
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
