/** Calls to the HTTP API with defaults, deadlines, retries, failover, node discovery and the session token. */

import { minute, second } from '@orbitkv/base'
import { realClock, realRandomUint32 } from '@orbitkv/runtime'
import { checkInteger, refuseOption } from './encoding.ts'
import { clientErrors, ServerError } from './errors.ts'
import { Pool, readJson } from './pool.ts'
import { isTransient, retry } from './retry.ts'
import { Subscription } from './subscription.ts'
import type {
  Api,
  ApiCall,
  CallOptions,
  ConnectOptions,
  Query,
  ReadOptions,
  Watch,
  WatchOptions,
  WriteOptions,
} from './types.ts'

const timeoutMsMax = 5 * minute
const callsMax = 200_000
const discoveryIntervalMs = 10 * second
/** Covers a request that the network or a node delays past its deadline. */
const receiptMarginMs = 10 * second

export class Transport implements Api {
  readonly #options: ConnectOptions
  readonly #pool: Pool
  readonly #attemptMs: number
  /** The highest revision seen for each part of the session token. */
  readonly #revisions = new Map<string, number>()
  readonly #subscriptions = new Set<Watch<unknown>>()
  readonly #opening = new Set<Promise<unknown>>()
  readonly #id = Array.from({ length: 4 }, () => realRandomUint32().toString(36)).join('-')
  #writeCount = 0
  #callCount = 0
  #discoveredAtMs = 0
  #onIdle: (() => void) | undefined
  #closing: Promise<void> | undefined

  constructor(urls: readonly string[], options: ConnectOptions) {
    checkInteger('timeout', options.timeout, 1, timeoutMsMax)
    checkInteger('attemptTimeout', options.attemptTimeout, 1, timeoutMsMax)
    checkInteger('connections', options.connections, 1)
    this.#options = options
    this.#pool = new Pool(urls, options)
    this.#attemptMs = options.attemptTimeout ?? 5 * second
  }

  get session(): string {
    return Array.from(this.#revisions, ([slots, revision]) => `${slots}.${revision}`).join(',')
  }

  /** Asks the current node for the others, in one attempt. */
  async discover(): Promise<void> {
    this.#discoveredAtMs = realClock.monotonic()
    const call: ApiCall = { method: 'GET', path: '/v1/cluster' }
    const reply = await this.send<{ nodes?: { url: string }[] } | null>(
      call,
      this.#discoveredAtMs + this.#timeoutOf({}),
    )
    if (!Array.isArray(reply?.nodes)) throw clientErrors.bad_reply({ status: 200 })
    if (this.#options.discover !== false) this.#pool.setDiscovered(reply.nodes.map(({ url }) => url))
  }

  call<Reply>(call: ApiCall, options: CallOptions = {}): Promise<Reply> {
    return this.run((deadlineMs) => this.send(call, deadlineMs), options, true)
  }

  async read<Reply>(call: ApiCall, options: ReadOptions = {}): Promise<Reply> {
    return this.call({ ...call, query: { ...this.readQuery(options), ...call.query } }, options)
  }

  async write<Reply>(call: ApiCall, options: WriteOptions = {}): Promise<Reply> {
    const key = this.idempotencyKey(options)
    const headers = { ...call.headers, ...(key !== undefined && { 'idempotency-key': key }) }
    const whole = { ...call, headers, query: { ...this.writeQuery(options), ...call.query } }
    return this.run((deadlineMs) => this.send(whole, deadlineMs), options, key !== undefined)
  }

  subscribe<Data, Event>(call: ApiCall, decode: (data: Data) => Event, options: WatchOptions = {}): Watch<Event> {
    this.#assertOpen()
    const subscription: Watch<Event> = new Subscription(this.#pool, call, decode, {
      from: options.from,
      signal: options.signal,
      timeoutMs: this.#timeoutOf(options),
      attemptMs: this.#attemptMs,
      onActivity: () => this.#refreshNodes(),
      onClose: () => this.#subscriptions.delete(subscription),
    })
    this.#subscriptions.add(subscription)
    const opened: Promise<unknown> = Promise.allSettled([subscription.ready]).then(() => this.#opening.delete(opened))
    this.#opening.add(opened)
    return subscription
  }

  readQuery(options: ReadOptions): Query {
    refuseOption(options, 'at', 'read the past through snapshot({ at })')
    const { session, consistency = session === undefined ? this.#options.consistency : 'session' } = options
    if (session !== undefined) this.#mergeSession(session)
    return { consistency, timeout: this.#serverTimeoutOf(options) }
  }

  writeQuery(options: WriteOptions): Query {
    refuseOption(options, 'durability', "the server's own setting and ack decide it")
    // A batch is sent until the deadline of its newest call, so a copy can leave up to two timeouts after the first.
    const retainMs = 2 * this.#timeoutOf(options) + receiptMarginMs
    return {
      ack: options.ack ?? this.#options.ack,
      timeout: this.#serverTimeoutOf(options),
      idempotencyTtl: options.idempotencyKey === undefined ? retainMs : Math.max(retainMs, 10 * minute),
    }
  }

  idempotencyKey({ idempotencyKey: key }: WriteOptions): string | undefined {
    if (key === undefined) return this.#options.retryWrites === false ? undefined : `${this.#id}-${this.#writeCount++}`
    if (typeof key === 'string' && /^[!-~]{1,256}$/.test(key)) return key
    throw clientErrors.bad_argument({ name: 'idempotencyKey', expected: '1 to 256 visible ASCII characters' })
  }

  /** Runs the attempts of one call. */
  async run<Result>(
    attempt: (deadlineMs: number) => Promise<Result>,
    options: CallOptions,
    isRepeatable: boolean,
  ): Promise<Result> {
    this.#assertOpen()
    if (this.#callCount >= callsMax) throw clientErrors.overloaded({ max: callsMax })
    this.#callCount++
    try {
      return await retry(attempt, { timeoutMs: this.#timeoutOf(options), isRepeatable, signal: options.signal })
    } finally {
      if (--this.#callCount === 0) this.#onIdle?.()
    }
  }

  /** One request to the current node. `failureIn` finds an error inside a successful reply. */
  async send<Reply>(call: ApiCall, deadlineMs: number, failureIn?: (reply: Reply) => unknown): Promise<Reply> {
    // A watch must see the writes that were started after it.
    if (this.#opening.size > 0 && call.method !== 'GET') await Promise.all(this.#opening)
    if (call.query?.consistency === 'session')
      call = { ...call, headers: { ...call.headers, 'orbit-session': this.session } }
    const url = this.#pool.current
    try {
      const response = await this.#pool.open(url, call, { silenceMs: this.#attemptMs, deadlineMs })
      const reply = await readJson<Reply>(url, response)
      this.#mergeSession(String(response.headers['orbit-session'] ?? ''))
      this.#failOverAfter(failureIn?.(reply), url)
      this.#refreshNodes()
      return reply
    } catch (error) {
      this.#failOverAfter(error, url)
      throw error
    }
  }

  close(): Promise<void> {
    this.#closing ??= new Promise<void>((resolve) => {
      for (const subscription of this.#subscriptions) subscription.close()
      this.#onIdle = resolve
      if (this.#callCount === 0) resolve()
    }).then(() => this.#pool.close())
    return this.#closing
  }

  #failOverAfter(error: unknown, url: string): void {
    if (!isTransient(error) || (error instanceof ServerError && error.status === 429)) return
    this.#pool.failOver(url)
    this.#discoveredAtMs = Number.NEGATIVE_INFINITY
  }

  #refreshNodes(): void {
    const isDue = realClock.monotonic() - this.#discoveredAtMs > discoveryIntervalMs
    // After a failure, the known nodes stay in use.
    if (isDue && this.#options.discover !== false && this.#closing === undefined) this.discover().catch(() => {})
  }

  /** A token is a list of `NAME.NUMBER`, in which a higher number includes the lower ones of its name. */
  #mergeSession(token: string): void {
    if (token === '') return
    for (const part of String(token).split(',')) {
      const [, name, revision] = /^(\d{1,5}-\d{1,5})\.(\d{1,15})$/.exec(part) ?? []
      if (name === undefined) throw clientErrors.bad_argument({ name: 'session', expected: 'the session of a client' })
      this.#revisions.set(name, Math.max(Number(revision), this.#revisions.get(name) ?? 0))
    }
  }

  #timeoutOf({ timeout }: CallOptions): number {
    checkInteger('timeout', timeout, 1, timeoutMsMax)
    return timeout ?? this.#options.timeout ?? 15 * second
  }

  /** The server gives up first, so that its error can name the cause. */
  #serverTimeoutOf(options: CallOptions): number {
    return Math.ceil(0.8 * Math.min(this.#timeoutOf(options), this.#attemptMs))
  }

  #assertOpen(): void {
    if (this.#closing !== undefined) throw clientErrors.closed({ what: 'client' })
  }
}
