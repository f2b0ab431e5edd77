/**
 * The part of access control that runs in the etcd listener: the limits of users, the audit log, and a server log line for each
 * refused request. Permissions are checked by the shard that holds the data, and its reply names the user.
 */

/// <reference lib="es2024.promise" />

import {
  type AccessRegistry,
  type AuditEvent,
  AuditLog,
  type ClientEntry,
  defaultUserName,
  textOf,
} from '@orbitkv/access'
import { type Call, GrpcError, isServerStatus, type Peer, status, toGrpcError } from '@orbitkv/grpc'
import type { Clock, Log } from '@orbitkv/runtime'
import { root } from '../auth/accounts.ts'
import { audited, type Described, describe, protocol } from '../auth/audited.ts'
import { type Caller, isLoopback } from '../auth/authenticator.ts'
import type { ShardReply, ShardRequest } from '../shard/service.ts'
import { failures } from '../wire/failures.ts'
import type { TxnRequest } from '../wire/kv.ts'
import { isWrite, keysOf, noteDeletes } from './recorded-keys.ts'

const tokensMax = 10_000

export function tokenOf(call: Call): string | undefined {
  return call.header('token') ?? call.header('authorization')?.replace(/^Bearer /, '')
}

export class Access {
  readonly #registry: AccessRegistry | undefined
  readonly #clock: Clock
  /**
   * Maps tokens to user names for the limits. Only tokens that the shard has accepted are added, because otherwise
   * anyone could use up another user's rate limit.
   */
  readonly #usersByToken = new Map<string, string>()
  /** For each unknown token that a call is using, resolves at the shard's first reply. */
  readonly #identifying = new Map<string, PromiseWithResolvers<void>>()
  readonly #clients = new WeakMap<Peer, ClientEntry>()
  /** The bytes of each call's next request. They are charged once it is admitted, or a large one could never be. */
  readonly #requestBytes = new WeakMap<Call, number>()
  /** Logs identical refusals at most once a minute. */
  readonly #refusals = new AuditLog()

  constructor(registry: AccessRegistry | undefined, clock: Clock, log?: Log) {
    this.#registry = registry
    this.#clock = clock
    this.#refusals.write = ({ user, address, action, detail }) => {
      const from = `${user === '' ? '' : `${JSON.stringify(user)} at `}${address}`
      log?.('warn', `refused etcd ${action} from ${from || 'a client'}: ${detail}`)
    }
  }

  /**
   * Runs a call. If its token was issued through another listener, only the shard's reply names the user. Under rate
   * limits, the other calls with that token wait for it, or all of them would go uncounted.
   */
  identified<Response>(call: Call, run: () => Promise<Response>): Promise<Response> {
    const token = this.#registry?.rates.isOn ? tokenOf(call) : undefined
    if (!token || this.#usersByToken.has(token)) return run()
    const first = this.#identifying.get(token)
    if (first !== undefined) {
      call.job?.noteWait()
      return first.promise.then(run)
    }
    const response = run()
    this.#identifying.set(token, Promise.withResolvers())
    return response.finally(() => this.#endIdentifying(token))
  }

  /** Counts one request. Throws if its user or address is over a limit. */
  admit(call: Call): void {
    const user = this.#userOf(call)
    if (call.client !== undefined) this.#clients.set(call.peer, call.client)
    const refusal = user === undefined ? undefined : call.client?.logIn(user, user === root)
    if (refusal !== undefined) throw toGrpcError(refusal, status.resourceExhausted)
    const rates = this.#registry?.rates
    if (!rates?.isOn) return
    if (rates.admit(user, call.peer.address, this.#clock.now())) throw failures.tooManyRequests()
    this.countBytes(call, this.#requestBytes.get(call) ?? 0, false)
    this.#requestBytes.delete(call)
  }

  /** Runs the handler of a unary call, and records it. */
  serve<Response>(operation: string, request: unknown, call: Call, handle: () => Promise<Response>): Promise<Response> {
    const requests = this.#registry?.requests
    if (requests === undefined) return handle()
    const record = requests.begin(
      protocol,
      operation,
      this.#userOf(call) ?? '',
      call.peer.address,
      call.header('traceparent'),
      call.header('tracestate'),
    )
    record.isWrite = isWrite(operation, request)
    const keys = keysOf(request)
    if (keys !== undefined) record.touch(keys)
    if (keys !== undefined && operation === 'DeleteRange') record.noteDelete(keys)
    if (operation === 'LeaseRevoke')
      record.noteDelete({ lease: BigInt.asUintN(64, (request as { ID: bigint }).ID).toString(16) })
    const handleAndNote = async (): Promise<Response> => {
      let response: Response | undefined
      try {
        response = await handle()
        return response
      } finally {
        // The user of a token that another worker issued is known only from the shard's reply.
        record.user ||= this.#userOf(call) ?? ''
        if (operation === 'Txn' && requests.auditsDeletes) noteDeletes(record, request as TxnRequest, response)
      }
    }
    return requests.serve(record, handleAndNote, isDenial, httpStatusOf)
  }

  countBytes(call: Call, bytes: number, isRequest: boolean): void {
    const rates = this.#registry?.rates
    if (!rates?.isOn) return
    if (isRequest) this.#requestBytes.set(call, (this.#requestBytes.get(call) ?? 0) + bytes)
    else rates.count(this.#userOf(call), call.peer.address, bytes, this.#clock.now())
  }

  /** Inspects the shard's reply to a request: remembers an accepted token, and logs refusals and audited operations. */
  note({ operation, request, caller }: ShardRequest, reply: ShardReply): void {
    const isLogin = operation === 'authenticate'
    if (caller === 'server' && !isLogin) return
    const { peer, token } = (isLogin ? request : caller) as Caller
    const user = isLogin ? (request as Described).name! : (reply.user ?? '')
    const reason = 'failure' in reply ? reply.reason : undefined
    // The shard checks permissions only after it has accepted the token.
    const isValid = reason === undefined || ('failure' in reply && reply.failure[0] === status.permissionDenied)
    const accepted = isLogin ? (reply as { token?: string }).token : isValid && user !== '' && token
    if (accepted) this.#remember(accepted, user, peer)
    if (token) this.#endIdentifying(token)
    if (reason !== undefined && 'failure' in reply) {
      const outcome = !isLogin ? 'denied' : reply.failure[0] === status.resourceExhausted ? 'locked' : 'failed'
      this.#refused({ ...describe(operation, request), user, address: peer.address, outcome, detail: reason })
    } else if (operation in audited && (request as Described).action !== 'GET') {
      this.record(
        operation,
        request,
        { user, address: peer.address },
        'failure' in reply ? reply.failure[1] : undefined,
      )
    }
  }

  /** Writes a permitted action to the audit log. `failure` is the error message if the action then failed. */
  record(operation: string, request: unknown, by: { user: string; address: string }, failure?: string): void {
    const outcome =
      failure === undefined ? ({ outcome: 'ok' } as const) : ({ outcome: 'failed', detail: failure } as const)
    this.#registry?.audit.record({ ...describe(operation, request), ...by, ...outcome }, this.#clock.now())
  }

  refusedHandshake(address: string, reason: string): void {
    this.#refused({
      protocol,
      event: 'login',
      action: 'TLS handshake',
      user: '',
      address,
      outcome: 'denied',
      detail: reason,
    })
  }

  #endIdentifying(token: string): void {
    this.#identifying.get(token)?.resolve()
    this.#identifying.delete(token)
  }

  #remember(token: string, user: string, peer: Peer): void {
    const name = this.#usersByToken.get(token) ?? textOf(Buffer.from(user))
    if (this.#usersByToken.size >= tokensMax) this.#usersByToken.clear()
    this.#usersByToken.set(token, name)
    // This request has already run, so a refusal only closes the connection after its reply.
    this.#clients.get(peer)?.logIn(name, name === root)
  }

  #refused(event: AuditEvent): void {
    this.#registry?.audit.record(event, this.#clock.now())
    this.#refusals.record(event, this.#clock.now())
  }

  #userOf(call: Call): string | undefined {
    const token = tokenOf(call)
    if (token) return this.#usersByToken.get(token)
    const { certificateName } = call.peer
    if (certificateName !== undefined) return textOf(Buffer.from(certificateName))
    return this.#registry?.isOpenToAll && isLoopback(call.peer) ? defaultUserName : undefined
  }
}

function httpStatusOf(error: unknown): number {
  return isServerStatus(toGrpcError(error).status) ? 500 : 400
}

function isDenial(error: unknown): boolean {
  return (
    error instanceof GrpcError && (error.status === status.permissionDenied || error.status === status.unauthenticated)
  )
}
