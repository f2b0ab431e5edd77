/**
 * One gRPC channel to one member of etcd, which carries the login and every call. It replaces the connection pool of
 * `etcd3`, which logs in over a channel that ignores our options. Rationale: docs/decisions/dependencies.md
 */

import { type EventEmitter, once } from 'node:events'
import { type CallOptions, Channel, type Client, credentials, Metadata } from '@grpc/grpc-js'
import { messageOf } from '@orbitkv/base'
import { type IAuthenticateResponse, type ICallable, KVClient, LeaseClient, type Services, WatchClient } from 'etcd3'
import { Host } from 'etcd3/lib/connection-pool.js'
import type { EtcdOptions } from './etcd.ts'

type Service = keyof typeof Services
type RenewalStream = Awaited<ReturnType<LeaseClient['leaseKeepAlive']>>

const channelOptions = {
  // A shared subchannel would remember its backoff, which grows to two minutes during an outage.
  'grpc.use_local_subchannel_pool': 1,
  'grpc.enable_http_proxy': 0,
  // A listing has all records, and etcd limits each of those.
  'grpc.max_receive_message_length': -1,
}
/** The token has expired, etcd's users have changed, or authentication was turned on or off. The call had no effect. */
const staleTokenErrors = /invalid auth token|user name is empty|revision (of auth store|in header) is old/
/** etcd hashes the password at each login, so a refused one is not repeated sooner than this. */
const loginPauseMs = 3000

export class EtcdConnection implements ICallable<undefined> {
  readonly kv: KVClient = new KVClient(this)
  readonly leaseClient: LeaseClient = new LeaseClient(this)
  readonly watchClient: WatchClient = new WatchClient(this)
  readonly callOptionsFactory = undefined
  readonly #options: EtcdOptions
  readonly #timeoutMs: number
  readonly #channel: Channel
  readonly #services: Host
  /** Those that are open, and whether each awaits an answer. One is kept for the next renewal. */
  readonly #renewalStreams = new Map<RenewalStream, 'idle' | 'busy'>()
  #login: Promise<Metadata> | undefined
  /** When the login may be repeated after a refusal, on the monotonic clock. */
  #retryAtMs = Number.POSITIVE_INFINITY

  constructor(endpoint: string, options: EtcdOptions, timeoutMs: number) {
    const { tls } = options
    const security =
      tls !== undefined || endpoint.startsWith('https:')
        ? credentials.createSsl(tls?.rootCertificate, tls?.privateKey, tls?.certChain)
        : credentials.createInsecure()
    this.#options = options
    this.#timeoutMs = timeoutMs
    this.#channel = new Channel(endpoint.replace(/^https?:\/\//, ''), security, channelOptions)
    this.#services = new Host(endpoint, security, { channelOverride: this.#channel })
  }

  /** Runs `call`, and once more after a new login if etcd no longer accepts the token. */
  async withLogin<Result>(call: () => Promise<Result>): Promise<Result> {
    const login = this.#metadata()
    const hasToken = (await login).get('token').length > 0
    try {
      return await call()
    } catch (error) {
      // Without a token, etcd takes the name in a client certificate for the user.
      const isStale =
        staleTokenErrors.test(messageOf(error)) || (!hasToken && /permission denied/.test(messageOf(error)))
      if (!isStale || this.#options.auth === undefined) throw error
      if (this.#login === login) this.#login = undefined
      return call()
    }
  }

  /** Resolves to whether the lease still exists. It has no deadline, so the caller must close a connection that is silent. */
  async renew(lease: string): Promise<boolean> {
    const streams = this.#renewalStreams
    const stream = [...streams.keys()].find((one) => streams.get(one) === 'idle') ?? (await this.#openRenewalStream())
    streams.set(stream, 'busy')
    stream.write({ ID: lease })
    const [{ TTL }] = await once(stream as unknown as EventEmitter, 'data')
    // One stream stays open, unless the connection has closed meanwhile.
    if (streams.delete(stream) && streams.size === 0) streams.set(stream, 'idle')
    else stream.end()
    return Number(TTL) > 0
  }

  async #openRenewalStream(): Promise<RenewalStream> {
    const stream = await this.leaseClient.leaseKeepAlive()
    const forget = (): void => void this.#renewalStreams.delete(stream)
    return stream.on('error', forget).on('end', forget)
  }

  async exec<Reply>(service: Service, method: string, request: unknown): Promise<Reply> {
    return this.#send(service, method, request, await this.#metadata())
  }

  async withConnection<Result>(
    service: Service,
    use: (parts: { resource: undefined; client: Client; metadata: Metadata }) => Promise<Result> | Result,
  ): Promise<Result> {
    const metadata = await this.#metadata()
    return use({ resource: undefined, client: this.#services.getServiceClient(service), metadata })
  }

  /** The owner of a stream handles its failure. */
  markFailed(): void {}

  close(): void {
    for (const [stream, state] of this.#renewalStreams) {
      // A renewal that is under way may still succeed, like any other call.
      if (state === 'busy') this.#options.clock.after(this.#timeoutMs, () => stream.cancel())
      else stream.cancel()
    }
    this.#renewalStreams.clear()
    this.#channel.close()
  }

  #metadata(): Promise<Metadata> {
    if (this.#login === undefined || this.#options.clock.monotonic() >= this.#retryAtMs) this.#login = this.#logIn()
    return this.#login
  }

  async #logIn(): Promise<Metadata> {
    const { auth, clock } = this.#options
    const metadata = new Metadata()
    if (auth === undefined) return metadata
    this.#retryAtMs = Number.POSITIVE_INFINITY
    try {
      const request = { name: auth.username, password: auth.password }
      metadata.set('token', (await this.#send<IAuthenticateResponse>('Auth', 'authenticate', request, metadata)).token)
    } catch (error) {
      // Clients get their passwords before etcd starts to ask for them.
      if (messageOf(error).includes('authentication is not enabled')) return metadata
      this.#retryAtMs = clock.monotonic() + loginPauseMs
      throw error
    }
    return metadata
  }

  #send<Reply>(service: Service, method: string, request: unknown, metadata: Metadata): Promise<Reply> {
    const client = this.#services.getServiceClient(service)
    const options: CallOptions = { deadline: this.#options.clock.now() + this.#timeoutMs }
    return new Promise((resolve, reject) => {
      const done = (error: Error | null, reply: Reply): void => (error ? reject(error) : resolve(reply))
      Reflect.get(client, method).call(client, request, metadata, options, done)
    })
  }
}
