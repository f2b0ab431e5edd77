/**
 * A worker's access control state, shared by all its protocol servers: users, connections, login throttling, rate limits,
 * the denial log, the audit log and the records of requests.
 *
 * With several workers or nodes, the users are stored as one versioned text in ACL file format, and each registry holds
 * a copy. `update` changes that text by compare-and-swap, so all registries see changes in the same order. Login
 * throttling, rate limits and the denial log are local to each worker.
 */

import { Mutex } from '@orbitkv/base'
import { AuditLog } from './audit.ts'
import type { Catalogue } from './catalogue.ts'
import { ClientTable, type ClientTableOptions } from './clients.ts'
import { type AccessLimits, accessConfig } from './config.ts'
import { DenialLog } from './denials.ts'
import { accessErrors } from './errors.ts'
import { LoginGuard } from './login-guard.ts'
import { Rates } from './rates.ts'
import { RequestLog } from './requests.ts'
import { textOf } from './text.ts'
import { Users } from './users.ts'

/** An ACL file, as latin1 text. */
export interface UsersFile {
  readonly path: string
  /** Returns the file's contents. It throws if the file is unusable, but may return '' at a server's first start. */
  read(options?: { readonly isStart?: boolean }): string
  /** Replaces the file atomically. */
  write(text: string): void
  /** Like `write`, but off the event loop. */
  writeAsync?(text: string): Promise<void>
}

export interface AccessSettings {
  /** Overrides of the defaults in config.ts. */
  readonly limits?: Partial<AccessLimits>
  readonly file?: UsersFile
  /** The default user's password; empty or absent for none. A default user in the ACL file takes precedence. */
  readonly password?: string
  /** Whether new users start with access to all channels. */
  readonly hasChannelsAtFirst?: boolean
  readonly clients?: ClientTableOptions
}

export interface UsersVersion {
  readonly text: string
  readonly version: number
}

/** The authoritative copy of the users. Its owner passes each new version to every registry's `receive`. */
export interface SharedUsers {
  /** Resolves to the current version, or to undefined if the users have never been changed. */
  read(): Promise<UsersVersion | undefined>
  /** Stores the text if the current version is `expectedVersion` (0 if there is none). Resolves to whether it did. */
  swap(text: string, expectedVersion: number): Promise<boolean>
  /** Set in a cluster, where each node has a file of its own. */
  readonly saves?: UserSaves
}

export interface UserSaves {
  /** Tells the other nodes that this text was saved. It never rejects. */
  record(path: string, text: string): Promise<void>
  /** Whether another text was saved after this file last changed. */
  isOutdated(path: string, text: string): boolean
}

const attemptsMax = 64

export class AccessRegistry {
  readonly users: Users
  readonly clients: ClientTable
  readonly guard: LoginGuard
  readonly rates: Rates
  readonly denials: DenialLog
  readonly audit: AuditLog = new AuditLog()
  readonly requests: RequestLog
  readonly limits: AccessLimits
  readonly file: UsersFile | undefined
  /** The users shared with other workers and nodes. It is undefined while this is the only registry. */
  shared: SharedUsers | undefined
  #version = 0
  readonly #updates = new Mutex()

  /** Throws `config.invalid`, `access.bad_file`, or the error of reading the file. */
  constructor(catalogue: Catalogue, settings: AccessSettings = {}) {
    const { limits, file, password = '', hasChannelsAtFirst = false } = settings
    this.limits = accessConfig.parse({ ...limits })
    this.users = new Users({ catalogue, hasChannelsAtFirst })
    this.clients = new ClientTable(settings.clients, (user) => this.#connectionsMaxOf(user))
    this.requests = new RequestLog(this.audit, this.limits, this.clients.clock)
    this.guard = new LoginGuard(this.limits)
    this.rates = new Rates(this.limits)
    this.denials = new DenialLog(this.limits.deniedEntriesMax)
    this.file = file
    if (password !== '') this.users.setDefaultPassword(textOf(Buffer.from(password)))
    const text = file?.read({ isStart: true }) ?? ''
    if (text !== '') this.users.load(text, file?.path)
    this.limitsChanged()
  }

  /** Whether clients need no password. Listeners then accept only loopback clients. */
  get isOpenToAll(): boolean {
    return this.users.default.isEnabled && this.users.default.isOpen
  }

  get current(): UsersVersion {
    return { text: this.users.lines.join('\n'), version: this.#version }
  }

  /** Updates the users and the denial log to match `limits`. It must be called after `limits` is modified. */
  limitsChanged(): void {
    this.users.isCounted = this.rates.isOn
    this.denials.entriesMax = this.limits.deniedEntriesMax
  }

  /** Changes the users atomically on every worker and node. `change` edits a copy, and runs again after a conflict. */
  update<Result>(change: (users: Users) => Result): Promise<Result> {
    return this.#updates.run(() => this.#update(change))
  }

  /** Applies a version of the shared users, unless a later one has arrived. */
  receive({ text, version }: UsersVersion): void {
    if (version <= this.#version) return
    this.users.load(text)
    this.#version = version
  }

  /** A user who may close connections has no limit, so that an administrator can always connect to do so. */
  #connectionsMaxOf(name: string): number {
    const isAdministrator = this.users.get(name)?.allowsAlways(this.users.catalogue.numberOf('client|kill') ?? -1)
    return (!isAdministrator && this.limits.userConnectionsMax) || Number.POSITIVE_INFINITY
  }

  async #update<Result>(change: (users: Users) => Result): Promise<Result> {
    const { shared } = this
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const base = shared === undefined ? undefined : await shared.read()
      const draft = this.#parse((base ?? this.current).text)
      const result = change(draft)
      if (draft.get('') !== undefined) throw accessErrors.bad_name()
      const text = draft.lines.join('\n')
      // Check that the new text parses, because invalid text must never reach the other registries.
      this.#parse(text)
      if (shared === undefined) this.users.load(text)
      else if (await shared.swap(text, base?.version ?? 0)) this.receive((await shared.read()) ?? this.current)
      else continue
      return result
    }
    throw accessErrors.contended({ attempts: attemptsMax })
  }

  #parse(text: string): Users {
    const { catalogue, hasChannelsAtFirst } = this.users
    const users = new Users({ catalogue, hasChannelsAtFirst })
    users.load(text)
    return users
  }
}
