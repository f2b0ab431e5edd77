/** Checks passwords and permissions against the users that Redis has. */

import type { IncomingMessage } from 'node:http'
import {
  type AccessRegistry,
  type AuditEvent,
  accessErrors,
  bytesOf,
  type ClientEntry,
  currentRequest,
  type DenialReason,
  defaultUserName,
  type RequestRecord,
  recordedKey,
  textOf,
  type Use,
  type User,
} from '@orbitkv/access'
import { OrbitError } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { errorBody, httpErrors } from './errors.ts'
import type { Visitor } from './visitor.ts'

/** The state that all protocols of a worker share. */
export type SharedAccess = Pick<AccessRegistry, 'users' | 'guard' | 'rates' | 'denials'> &
  Partial<Pick<AccessRegistry, 'audit' | 'clients' | 'requests'>>

const loggedCharsMax = 128

export function isLoopback(host: string): boolean {
  return /^(localhost|(::ffff:)?127(\.\d{1,3}){3}|::1)$/i.test(host)
}

/** What a request says about its sender. */
export interface Sender {
  readonly headers: IncomingMessage['headers']
  readonly socket: Partial<IncomingMessage['socket']> & { readonly client?: ClientEntry | undefined }
  /** For the audit log; `http` by default. */
  readonly protocol?: string
  readonly visitor?: Visitor | undefined
}

/** What a token allows: the rights that both its user and its scope have. */
export interface Grant {
  readonly user: User
  readonly scope: User
}

/** The authenticated sender of a request. Checks use the user's current rules, so a stream can repeat them. */
export class Caller {
  readonly user: User
  /** The entry of the sender's connection in the table of clients. */
  readonly client: ClientEntry | undefined
  readonly visitor: Visitor | undefined
  /** The user and, with a token, its scope. Each must allow what the caller does. */
  readonly #rights: readonly User[]
  readonly #access: SharedAccess
  readonly #clock: Clock
  readonly #address: string
  readonly #protocol: string
  readonly #hasValidPassword: () => boolean
  /** For a stream: the checks that it has passed, collected until `onRevoked` is called. */
  #passed: (() => void)[] | undefined

  /** Throws `http.unauthorized`, `access.too_many_connections`, or `http.rate_limited` after too many wrong passwords. */
  constructor(
    access: SharedAccess,
    clock: Clock,
    { headers, socket, protocol = 'http', visitor }: Sender,
    grant?: Grant | Caller,
  ) {
    this.#access = access
    this.#clock = clock
    this.#address = socket.remoteAddress ?? ''
    this.#protocol = protocol
    this.client = socket.client
    this.visitor = visitor
    if (grant instanceof Caller) {
      this.user = grant.user
      this.#rights = grant.#rights
      this.#hasValidPassword = grant.#hasValidPassword
    } else if (grant !== undefined) {
      const hashes = grant.user.hashes.join()
      this.user = grant.user
      this.#rights = [grant.user, grant.scope]
      const { since } = grant.user
      this.#hasValidPassword = () => grant.user.hashes.join() === hashes && grant.user.since === since
    } else {
      const credentials = headers.authorization === undefined ? undefined : parseCredentials(headers.authorization)
      this.user = credentials === undefined ? this.#anonymous() : this.#logIn(credentials)
      this.#rights = [this.user]
      this.#hasValidPassword = this.user.passwordCheck(credentials?.password)
    }
    const refusal = this.client?.logIn(this.user.name)
    if (refusal !== undefined) throw refusal
  }

  /** A copy for one stream. It remembers what it authorizes, for `onRevoked`. */
  forStream(): Caller {
    const sender = {
      headers: {},
      socket: { remoteAddress: this.#address, client: this.client },
      protocol: this.#protocol,
      visitor: this.visitor,
    }
    const copy = new Caller(this.#access, this.#clock, sender, this)
    copy.#passed = []
    return copy
  }

  /**
   * Calls `end` with the refusal once the user is deleted or disabled, loses this password, or loses a right that this copy has
   * used so far. Returns the function that stops watching.
   */
  onRevoked(end: (refusal: Error) => void): () => void {
    const passed = this.#passed ?? []
    this.#passed = undefined
    const check = (): void => {
      try {
        if (!this.user.isEnabled) throw httpErrors.unauthorized({ problem: 'the user is disabled' })
        if (!this.#hasValidPassword()) throw httpErrors.unauthorized({ problem: 'the password has changed' })
        for (const repeat of passed) repeat()
      } catch (error) {
        stop()
        end(error as Error)
      }
    }
    const stop = this.#access.users.subscribe((user) => user === this.user && check())
    check()
    return stop
  }

  /** Notes for the audit log that the running request deletes what it has not named key by key. */
  noteDelete(deleted: Parameters<RequestRecord['noteDelete']>[0]): void {
    currentRequest()?.noteDelete(deleted)
  }

  /** Counts the running request as a batch. Returns the function that takes the errors of its operations. */
  noteBatch(operationCount: number): (error: { readonly code?: string | undefined }, count?: number) => void {
    const record = currentRequest()
    if (record !== undefined) record.operationCount = Math.max(1, operationCount)
    return (error, count = 1) => {
      if (record !== undefined && errorBody(error as OrbitError, record.statuses).status >= 500)
        record.faultCount += count
    }
  }

  /** Records an administrative action in the audit log. */
  audit(action: string, outcome: AuditEvent['outcome'], target: string): void {
    this.#record({ event: 'admin', user: this.user.name, action, outcome, target })
  }

  /** Runs the handler of one of this caller's requests, and records it. The keys are those that it authorizes before it waits. */
  serve<Result>(operation: string, traceparent: unknown, handle: () => Result, tracestate?: unknown): Result {
    const record = this.begin(operation, traceparent, tracestate)
    if (record === undefined) return handle()
    return this.#access.requests!.serve(record, handle, isDenial, (error) => statusOf(error, record))
  }

  /** Starts the record of one of this caller's requests, if the server keeps any. */
  begin(operation: string, traceparent: unknown, tracestate: unknown, startedMs?: number): RequestRecord | undefined {
    const context = typeof traceparent === 'string' ? traceparent : undefined
    const state = typeof tracestate === 'string' ? tracestate : undefined
    const protocol = this.client?.protocol ?? 'http'
    return this.#access.requests?.begin(protocol, operation, this.user.name, this.#address, context, state, startedMs)
  }

  noteFailure(record: RequestRecord, error: unknown): void {
    record.noteFailure(error, isDenial(error), statusOf(error, record))
  }

  get address(): string {
    return this.#address
  }

  get hasToken(): boolean {
    return this.#rights.length > 1
  }

  /** Whether the caller may run a command with any arguments. Unlike `authorize`, it records no denial. */
  mayRun(name: string): boolean {
    const command = this.#access.users.catalogue.numberOf(name) ?? -1
    return this.#rights.every((rights) => rights.allowsAlways(command))
  }

  /** Whether `authorize` would let the caller run a command without a key. It records no denial. */
  mayRunWithoutKey(name: string): boolean {
    return this.#rights.every(
      (rights) => rights.denies(useOf(this.#commandNumber(name), undefined, true)) === undefined,
    )
  }

  /** Whether the caller may read a key, or every key with a prefix, with a command. It records no denial. */
  mayRead(name: string, key: Uint8Array, isPrefix: boolean): boolean {
    const command = this.#access.users.catalogue.numberOf(name) ?? -1
    return this.#rights.every((rights) =>
      isPrefix
        ? rights.denies(useOf(command, undefined, true)) === undefined && rights.allowsPrefix(command, key)
        : rights.denies(useOf(command, key, true)) === undefined,
    )
  }

  /** Whether `authorize` would let the caller write a key with a command. It records no denial. */
  mayWrite(name: string, key: Uint8Array): boolean {
    const command = this.#access.users.catalogue.numberOf(name) ?? -1
    return this.#rights.every((rights) => rights.denies(useOf(command, key, false)) === undefined)
  }

  /** Whether the caller may set every key with a prefix. It records no denial. */
  mayWritePrefix(prefix: Uint8Array): boolean {
    const command = this.#access.users.catalogue.numberOf('set') ?? -1
    return this.#rights.every((rights) => rights.allowsWritingPrefix(command, prefix))
  }

  authorizeWritingPrefix(prefix: Uint8Array): void {
    if (!this.mayWritePrefix(prefix)) this.#deny('key', `${textOf(prefix)}*`, 'set on every key of this keyspace')
  }

  get mayDoAll(): boolean {
    return this.#rights.every((rights) => rights.allowsAll)
  }

  /** Throws `http.forbidden` unless the user may run a command of the ACL catalogue, on this key if one is given. */
  authorize(name: string, key?: Uint8Array, use: 'read' | 'write' = 'read'): void {
    if (!this.user.isEnabled) throw httpErrors.unauthorized({ problem: 'the user is disabled' })
    const command = this.#commandNumber(name)
    const record = currentRequest()
    if (key !== undefined) record?.touch(key)
    for (const rights of this.#rights) {
      if (!rights.allowsAlways(command)) this.#check(rights, name, key, use === 'read')
    }
    if (key !== undefined && name === 'del') record?.noteDelete(key)
    if (record !== undefined) record.isWrite ||= use === 'write' || name === 'set' || name === 'del'
    this.#passed?.push(() => this.authorize(name, key, use))
  }

  #check(rights: User, name: string, key: Uint8Array | undefined, isRead: boolean): void {
    const denial = rights.denies(useOf(this.#commandNumber(name), key, isRead))
    if (denial === undefined) return
    if (denial.object === undefined) this.#deny('command', name, `the command ${name}`)
    this.#deny('key', textOf(denial.object), `${name} on this key`)
  }

  /** As `authorize`, for reading every key that starts with the prefix. */
  authorizePrefix(name: string, prefix: Uint8Array): void {
    currentRequest()?.touch({ key: recordedKey(prefix), isPrefix: true })
    this.authorize(name)
    this.#passed?.push(() => this.authorizePrefix(name, prefix))
    if (this.#rights.every((rights) => rights.allowsPrefix(this.#commandNumber(name), prefix))) return
    this.#deny('key', `${textOf(prefix)}*`, 'some keys of this range; use a prefix that its key patterns cover')
  }

  /** As `authorize`, for the key `PREFIX*`, which stands for every key with the prefix. */
  authorizeWildcard(name: string, prefix: string, use: 'read' | 'write'): void {
    this.authorize(name, Buffer.from(`${prefix}*`), use)
    const command = this.#commandNumber(name)
    const covers = use === 'read' ? 'allowsPrefix' : 'allowsWritingPrefix'
    // A pattern may name the asterisk. One such as `[^B]*` matches it only by chance, and then matches NUL too.
    const other = useOf(command, Buffer.from(`${prefix}\0`), use === 'read')
    for (const rights of this.#rights) {
      if (rights[covers](command, Buffer.from(prefix)) || rights.denies(other)) continue
      // `PREFIX?*` lacks only the prefix itself, which names nothing.
      const longer = Buffer.from(`${prefix}?`)
      for (let byte = 0; byte < 256; byte++) {
        longer[longer.length - 1] = byte
        if (!rights[covers](command, longer)) this.#deny('key', `${prefix}*`, `${name} on all of ${prefix}*`)
      }
    }
  }

  /** Counts one operation against the rate limits. Throws `http.rate_limited`. */
  admit(): void {
    const { rates } = this.#access
    const denial = rates.isOn ? rates.admit(this.user.name, this.#address, this.#clock.now()) : undefined
    if (denial === undefined) return
    throw httpErrors.rate_limited({ what: `${denial.what} from this ${denial.metered}`, waitMs: denial.waitMs })
  }

  countBytes(bytes: number): void {
    const { rates } = this.#access
    if (rates.isOn) rates.count(this.user.name, this.#address, bytes, this.#clock.now())
  }

  #commandNumber(name: string): number {
    return this.#access.users.catalogue.numberOf(name) ?? this.#deny('command', name, `the command ${name}`)
  }

  #anonymous(): User {
    const user = this.#access.users.default
    if (user.isEnabled && user.isOpen) return user
    if (this.#access.users.isPending(user.name)) throw accessErrors.users_unknown()
    throw httpErrors.unauthorized({ problem: 'this server requires a user and password' })
  }

  #logIn({ name, password }: Credentials): User {
    const { users, guard } = this.#access
    if (users.isPending(name)) throw accessErrors.users_unknown()
    const nowMs = this.#clock.now()
    const waitMs = guard.waitMs(this.#address, name, nowMs)
    const user = waitMs > 0 ? undefined : users.authenticate(name, password)
    const failure = waitMs > 0 ? 'locked' : 'failed'
    this.#record({ event: 'login', user: name, action: 'password', outcome: user === undefined ? failure : 'ok' })
    if (waitMs > 0) throw httpErrors.rate_limited({ what: 'wrong passwords', waitMs })
    if (user === undefined) {
      guard.failed(this.#address, name, nowMs, password)
      this.#log('auth', 'AUTH', name)
      throw httpErrors.unauthorized({ problem: 'wrong user or password, or the user is disabled' })
    }
    guard.succeeded(this.#address, name)
    return user
  }

  #record({ event, ...rest }: Omit<AuditEvent, 'protocol' | 'address'>): void {
    const { audit } = this.#access
    if (audit?.write === undefined) return
    audit.record({ event, protocol: this.#protocol, address: this.#address, ...rest }, this.#clock.now())
  }

  #deny(reason: DenialReason, object: string, what: string): never {
    this.#log(reason, object, this.user.name)
    // A key may be secret, but the name of its keyspace or actor type is not.
    const scope = reason === 'key' ? /^(?:keyspace|actor):[^:]{1,256}:/.exec(object)?.[0] : undefined
    const hint = scope === undefined ? '' : ` (for its rules, the key starts with ${scope})`
    throw httpErrors.forbidden({
      user: this.user.name,
      what: `${what}${this.hasToken ? ', with this token' : ''}${hint}`,
    })
  }

  #log(reason: DenialReason, object: string, user: string): void {
    const client = `protocol=${this.#protocol} addr=${this.#address}`
    const names = { object: object.slice(0, loggedCharsMax), user: user.slice(0, loggedCharsMax) }
    this.#access.denials.add({ reason, context: 'toplevel', client, ...names }, this.#clock.now())
  }
}

function useOf(command: number, key: Uint8Array | undefined, isRead: boolean): Use {
  const keys = key === undefined ? [] : [{ bytes: key, start: 0, end: key.length, isRead, isWritten: !isRead }]
  return {
    command,
    firstArgument: () => undefined,
    keys,
    keyCount: keys.length,
    channels: [],
    channelCount: 0,
    touchesUnknownKeys: false,
  }
}

function statusOf(error: unknown, { statuses }: RequestRecord): number {
  return error instanceof OrbitError ? errorBody(error, statuses).status : 500
}

function isDenial(error: unknown): boolean {
  return error instanceof OrbitError && /\.(forbidden|unauthorized)$/.test(error.code)
}

export interface Credentials {
  /** One character per byte, as the user registry expects. */
  readonly name: string
  readonly password: Uint8Array
}

export function parseCredentials(authorization: string): Credentials {
  const [, scheme = '', token = ''] = /^(basic|bearer) +(\S.*)$/i.exec(authorization) ?? []
  if (scheme.toLowerCase() === 'bearer') return { name: defaultUserName, password: bytesOf(token) }
  const pair = Buffer.from(token, 'base64').toString('latin1')
  const colon = pair.indexOf(':')
  if (colon < 0) throw httpErrors.unauthorized({ problem: 'expected Basic or Bearer credentials' })
  return { name: pair.slice(0, colon) || defaultUserName, password: bytesOf(pair.slice(colon + 1)) }
}
