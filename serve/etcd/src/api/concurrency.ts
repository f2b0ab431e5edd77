/**
 * The Lock and Election services. Each contender holds the key `name/lease-in-hex`, and the oldest key wins. etcd's
 * client libraries use the same layout, so locks taken by those libraries and by this service exclude each other.
 */

import {
  type Call,
  GrpcError,
  type Init,
  type Route,
  type StreamCall,
  serverStream,
  status,
  unary,
} from '@orbitkv/grpc'
import type { Job } from '@orbitkv/routing'
import type { Caller } from '../auth/authenticator.ts'
import { type KeyRange, noBytes, prefixRange, singleKey } from '../key-range.ts'
import { type WatchContext, WatchStream } from '../watch/watch-stream.ts'
import { failures } from '../wire/failures.ts'
import {
  type KeyValue,
  RangeRequest,
  type RequestOp,
  type ResponseHeader,
  TxnRequest,
  WatchRequest,
  type WatchResponse,
} from '../wire/kv.ts'
import { type RequestOf, rpc } from '../wire/methods.ts'
import type { Output } from './backend.ts'
import { checkKeyRange, checkTxn } from './validate.ts'

type LeaderKey = NonNullable<RequestOf<'resign'>['leader']>

const implicitLeaseSeconds = 60

export function concurrencyRoutes(context: WatchContext): Route[] {
  const session = (call: Call): Session => new Session(context, call)
  return [
    unary({ ...rpc.lock, isBlocking: true }, async ({ name, lease }, call) => {
      const { header, leader } = await session(call).acquire({ name, lease, value: noBytes }, call)
      return { header, key: leader.key }
    }),
    unary(rpc.unlock, ({ key }, call) => {
      checkKeyRange(singleKey(key))
      const caller = context.backend.callerOf(call)
      return context.backend.call('deleteRange', { ...singleKey(key), prev_kv: false }, caller, undefined, call.job)
    }),
    unary({ ...rpc.campaign, isBlocking: true }, (request, call) => session(call).acquire(request, call)),
    unary(rpc.proclaim, async ({ leader, value }, call) => {
      const response = await session(call).ifHeld(leader, { request_put: { ...leader, value } }, call.job)
      if (!response.succeeded) throw new GrpcError(status.unknown, 'election: not leader')
      return response
    }),
    unary(rpc.resign, ({ leader }, call) => session(call).release(leader, call.job)),
    unary(rpc.leader, async ({ name }, call) => {
      const { header, kvs } = await session(call).leader(name)
      if (kvs.length === 0) throw new GrpcError(status.unknown, 'election: no leader')
      return { header, kv: kvs[0] }
    }),
    serverStream(rpc.observe, ({ name }, call) => session(call).observe(name, call)),
  ]
}

function contenders(name: Uint8Array): KeyRange {
  return prefixRange(Buffer.concat([name, Buffer.from('/')]))
}

/** The steps of one Lock or Election call, all run with its caller's rights. */
class Session {
  readonly #context: WatchContext
  readonly #caller: Caller
  readonly #signal: AbortSignal
  readonly #stopping = new AbortController()

  constructor(context: WatchContext, call: Call) {
    this.#context = context
    this.#caller = context.backend.callerOf(call)
    this.#signal = call.signal
  }

  async acquire(request: RequestOf<'campaign'>, call: Call): Promise<{ header: ResponseHeader; leader: LeaderKey }> {
    // A stopping server must remove a waiter's key while it can still write, or the key would later hold the lock.
    call.onServerClose = (refusal) => this.#stopping.abort(refusal)
    const leader = await this.#enter(request, call.job)
    const predecessor = {
      ...contenders(request.name),
      sort_target: 'CREATE',
      sort_order: 'DESCEND',
      max_create_revision: leader.rev - 1,
      limit: 1,
    } as const
    try {
      for (;;) {
        const { header, succeeded, responses } = await this.ifHeld(leader, { request_range: predecessor })
        this.#signal.throwIfAborted()
        if (!succeeded) throw new GrpcError(status.unknown, 'mutex: session is expired')
        const ahead = responses[0]?.response_range?.kvs[0]
        if (ahead === undefined) return { header, leader }
        await this.#nextChange(singleKey(ahead.key), header.revision)
      }
    } catch (error) {
      // Remove the key so that it does not block later contenders. If that also fails, the key expires with its lease.
      await this.release(leader).catch(() => {})
      throw error
    }
  }

  release(leader: LeaderKey | undefined, job?: Job): Promise<Output<'txn'>> {
    return this.ifHeld(leader, { request_delete_range: { key: leader?.key } }, job)
  }

  ifHeld(leader: LeaderKey | undefined, operation: Init<RequestOp>, job?: Job): Promise<Output<'txn'>> {
    if (leader === undefined) throw new GrpcError(status.unknown, '"leader" field must be provided')
    const isHeld = { key: leader.key, target: 'CREATE', create_revision: leader.rev } as const
    return this.#txn({ compare: [isHeld], success: [operation] }, job)
  }

  leader(name: Uint8Array, revision = 0): Promise<Output<'range'>> {
    const oldest = { ...contenders(name), sort_target: 'CREATE', sort_order: 'ASCEND', limit: 1, revision } as const
    return this.#context.backend.call('range', RangeRequest.create(oldest), this.#caller)
  }

  /**
   * Streams the election's leader. It visits every revision that changes the election, so no proclamation is skipped.
   */
  async observe(
    name: Uint8Array,
    call: StreamCall<{ header?: ResponseHeader | undefined; kv: KeyValue | undefined }>,
  ): Promise<void> {
    let sent: KeyValue | undefined
    for (let revision = 0; ; await call.drained()) {
      const {
        header,
        kvs: [kv],
      } = await this.leader(name, revision)
      revision ||= header.revision
      const isSame = kv && kv.mod_revision === sent?.mod_revision && Buffer.compare(kv.key, sent.key) === 0
      if (kv && !isSame) call.send({ header: { ...header, revision }, kv })
      sent = kv
      revision = await this.#nextChange(contenders(name), revision)
    }
  }

  async #enter({ name, lease, value }: RequestOf<'campaign'>, job: Job | undefined): Promise<LeaderKey> {
    const grant = { ID: 0n, TTL: implicitLeaseSeconds }
    lease ||= (await this.#context.backend.call('leaseGrant', grant, this.#caller, undefined, job)).ID
    const key = Buffer.concat([name, Buffer.from(`/${lease.toString(16)}`)])
    const entry: Init<TxnRequest> = {
      compare: [{ key, target: 'VALUE', value }],
      success: [{ request_range: { key } }],
      failure: [{ request_range: { key } }, { request_put: { key, value, lease } }],
    }
    const { header, responses } = await this.#txn(entry, job)
    return { name, key, lease, rev: responses[0]?.response_range?.kvs[0]?.create_revision ?? header.revision }
  }

  #txn(init: Init<TxnRequest>, job: Job | undefined): Promise<Output<'txn'>> {
    const { backend, limits } = this.#context
    const request = TxnRequest.create(init)
    if (checkTxn(request, limits) > limits.requestBytesMax) throw failures.requestTooLarge()
    return backend.call('txn', request, this.#caller, undefined, job)
  }

  /**
   * Waits for the range to change after revision `after`, and returns the revision of that change. Returns 0 if the
   * watch was cancelled, in which case the revision is unknown.
   */
  async #nextChange(range: KeyRange, after: number): Promise<number> {
    const changed = new AbortController()
    const signal = AbortSignal.any([changed.signal, this.#signal, this.#stopping.signal])
    signal.throwIfAborted()
    const send = ({ events, canceled }: Init<WatchResponse>): void => {
      if (canceled || events?.length) changed.abort(events?.[0]?.kv?.mod_revision ?? 0)
    }
    const output = { send, signal, isFull: false, drained: async () => this.#signal.throwIfAborted() }
    const request = WatchRequest.create({ create_request: { ...range, start_revision: after + 1 } })
    await new WatchStream(this.#context, output, this.#caller).run([request])
    this.#signal.throwIfAborted()
    this.#stopping.signal.throwIfAborted()
    return changed.signal.reason
  }
}
