/**
 * A worker's access control state, shared by all its protocol servers: users, connections, login throttling, rate limits,
 * the denial log, the audit log and the records of requests.
 *
 * The users in force are those that the configuration declares, and those in the store's record (ownership.ts). Each registry
 * holds a copy of that record, so checking a login asks nobody. `update` changes the record by compare-and-swap, so all
 * registries see changes in the same order. Login throttling, rate limits and the denial log are local to each worker.
 */

import { Mutex } from '@orbitkv/base'
import { AuditLog } from './audit.ts'
import type { Catalogue } from './catalogue.ts'
import { ClientTable, type ClientTableOptions } from './clients.ts'
import { type AccessLimits, accessConfig } from './config.ts'
import { DenialLog } from './denials.ts'
import { accessErrors } from './errors.ts'
import { LoginGuard } from './login-guard.ts'
import {
  type Author,
  closedDefault,
  type Declaration,
  decodeRecord,
  encodeRecord,
  firstRecord,
  isOpenLine,
  linesByName,
  nextRecord,
  type UserLines,
  type UsersRecord,
  usersInForce,
  withoutRevoked,
} from './ownership.ts'
import { Rates } from './rates.ts'
import { RequestLog } from './requests.ts'
import { textOf } from './text.ts'
import { grantsAny, rulesByUser, type UserChange, userChanges } from './user-changes.ts'
import { defaultUserName, Users } from './users.ts'

/** An ACL file, as latin1 text. */
export interface UsersFile {
  readonly path: string
  /** Returns the file's contents. It throws if the file is unusable. */
  read(): string
}

export interface AccessSettings {
  /** Overrides of the defaults in config.ts. */
  readonly limits?: Partial<AccessLimits>
  readonly file?: UsersFile
  /** Declares the default user, with this password and all rights. Empty or absent for none. */
  readonly password?: string
  /** A second password of that user, while the first replaces it. */
  readonly previousPassword?: string
  /** Whether new users start with access to all channels. */
  readonly hasChannelsAtFirst?: boolean
  readonly clients?: ClientTableOptions
}

/** The record of the stored users, in the form of `encodeRecord`. */
export interface UsersVersion {
  readonly text: string
  readonly version: number
}

/** The store that holds the record. Its owner passes each new version to every registry's `receive`. */
export interface SharedUsers extends Author {
  /** Resolves to undefined if the store has no record. */
  read(): Promise<UsersVersion | undefined>
  /** Stores `next` durably if the current version is `expectedVersion` (0 if there is none). Resolves to whether it did. */
  swap(next: UsersVersion, expectedVersion: number): Promise<boolean>
  /** Makes every worker of this node read the ACL file again, and resolves to what has changed. */
  reload(): Promise<UserChange[]>
}

export interface Update<Result> {
  readonly result: Result
  readonly changes: readonly UserChange[]
}

const alone: Author = { node: '', members: [] }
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
  /** Without a store, changes last only as long as this object. */
  shared: SharedUsers | undefined
  readonly #password: string
  readonly #previousPassword: string
  #declaration: Declaration
  #record: UsersRecord | undefined
  /** The stored users while there is no record. */
  #inherited: UserLines = new Map()
  #version = 0
  /** The copy that changes edit. It is kept, so that the next one parses only the users that differ. */
  #copy: Users | undefined
  readonly #updates = new Mutex()

  /** Throws `config.invalid`, `access.bad_file`, `access.two_defaults`, or the error of reading the file. */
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
    this.#password = password
    this.#previousPassword = settings.previousPassword ?? ''
    this.#declaration = this.#declarationOf(file?.read())
    this.#apply()
    this.limitsChanged()
  }

  /** Whether clients need no password. Listeners then accept only loopback clients. */
  get isOpenToAll(): boolean {
    return this.users.default.isEnabled && this.users.default.isOpen
  }

  /** Whether the stored users are known, and no user is on. */
  get admitsNobody(): boolean {
    const { users } = this
    return !users.isIncomplete && users.names.every((name) => !users.get(name)?.isEnabled)
  }

  /** The record that is in force. Its version is 0 if there is none. */
  get record(): UsersVersion {
    return { text: this.#record ? encodeRecord(this.#record) : '', version: this.#version }
  }

  /** The users that the configuration owns. */
  get declared(): UserLines {
    return this.#declaration.users
  }

  /** The version of the record that is in force, or 0. */
  get version(): number {
    return this.#version
  }

  /** Whether the record agrees with the declaration. If not, `update` brings it into line. */
  get isSettled(): boolean {
    const isRecorded = this.#record !== undefined || this.#base.users.size === 0
    return isRecorded && encodeRecord(this.#next(this.#base.users)) === encodeRecord(this.#base)
  }

  /** Updates the users and the denial log to match `limits`. It must be called after `limits` is modified. */
  limitsChanged(): void {
    this.users.isCounted = this.rates.isOn
    this.denials.entriesMax = this.limits.deniedEntriesMax
  }

  /** The error for a command that would change this declared user. */
  refusalFor(user: string): Error {
    const isOfSetting = user === defaultUserName && this.#password !== ''
    if (!isOfSetting) return accessErrors.declared({ user, owner: `the ACL file ${this.file?.path}`, hint: '' })
    const hint = ', and keep the old password in redis.previous_requirepass while the clients move'
    return accessErrors.declared({ user, owner: 'redis.requirepass', hint })
  }

  /** Replaces the declared users with those of this ACL file. If it throws, nothing has changed. */
  declare(text: string): UserChange[] {
    const before = rulesByUser(this.users)
    this.#declaration = this.#declarationOf(text)
    this.#apply()
    if (this.shared === undefined) this.#commitHere(this.#base.users)
    return userChanges(before, rulesByUser(this.users))
  }

  /** Admits only the declared users until `receive` or `inherit` says what the store holds. */
  awaitStored(): void {
    this.users.isIncomplete = true
    this.#apply()
  }

  /** Says that the store has no record, and gives the ACL text of the users that its first record will take over. */
  inherit(text: string): void {
    if (this.#record !== undefined) return
    this.#inherited = this.users.parse(text)
    this.users.isIncomplete = false
    this.#apply()
  }

  /** Applies a version of the record, unless a later one has arrived. */
  receive({ text, version }: UsersVersion): void {
    if (version <= this.#version) return
    this.#record = decodeRecord(text)
    this.#version = version
    this.users.isIncomplete = false
    this.#apply()
  }

  /**
   * Changes the stored users atomically, and resolves once the change is durable. `change` edits a copy of the users in force,
   * and runs again after a conflict. Fails with `access.declared`, `access.open_default` or `access.not_audited`.
   */
  update<Result>(change: (users: Users) => Result): Promise<Update<Result>> {
    const { shared } = this
    return this.#updates.run(async () => (shared === undefined ? this.updateHere(change) : this.#swap(shared, change)))
  }

  /** As `update`, for a registry without a store. */
  updateHere<Result>(change: (users: Users) => Result): Update<Result> {
    const { stored, update } = this.#draft(change)
    this.#commitHere(stored)
    return update
  }

  /** A user who may close connections has no limit, so that an administrator can always connect to do so. */
  #connectionsMaxOf(name: string): number {
    const isAdministrator = this.users.get(name)?.allowsAlways(this.users.catalogue.numberOf('client|kill') ?? -1)
    return (!isAdministrator && this.limits.userConnectionsMax) || Number.POSITIVE_INFINITY
  }

  async #swap<Result>(shared: SharedUsers, change: (users: Users) => Result): Promise<Update<Result>> {
    for (let attempt = 0; attempt < attemptsMax; attempt++) {
      const found = await shared.read()
      if (found !== undefined) this.receive(found)
      const { stored, update, isGrant } = this.#draft(change)
      // This registry is ahead of a store that a forced recovery has set back. Its record is then written again.
      const next = { text: encodeRecord(this.#next(stored)), version: this.#version + 1 }
      if (next.text === found?.text) return update
      if (isGrant && !(await this.audit.sync())) throw accessErrors.not_audited()
      if (!(await shared.swap(next, found?.version ?? 0))) continue
      this.receive(next)
      return update
    }
    throw accessErrors.contended({ attempts: attemptsMax })
  }

  #draft<Result>(change: (users: Users) => Result): { update: Update<Result>; stored: UserLines; isGrant: boolean } {
    this.#copy ??= new Users(this.users)
    const draft = this.#copy
    draft.hasChannelsAtFirst = this.users.hasChannelsAtFirst
    draft.load(textOfLines(usersInForce(this.#declaration, this.#base.users)))
    const before = rulesByUser(draft)
    const result = change(draft)
    if (draft.get('') !== undefined) throw accessErrors.bad_name()
    const after = rulesByUser(draft)
    const changes = userChanges(before, after)
    // Parsing proves that the text is valid, because invalid text must never reach the other registries.
    const lines = draft.parse(changes.flatMap(({ target }) => draft.get(target)?.line ?? []).join('\n'))
    const stored = new Map(this.#base.users)
    for (const { target: name } of changes) {
      const line = lines.get(name)
      const isDefault = name === defaultUserName
      if (this.declared.has(name)) throw this.refusalFor(name)
      if (line === undefined) stored.delete(name)
      else if (isDefault && this.file !== undefined && isOpenLine(line))
        throw accessErrors.open_default({ path: this.file.path })
      else stored.set(name, line)
    }
    return { update: { result, changes }, stored, isGrant: grantsAny(before, after) }
  }

  get #base(): UsersRecord {
    if (this.#record === undefined) return firstRecord(this.#declaration, this.#inherited)
    return withoutRevoked(this.#record, this.#declaration, (this.shared ?? alone).node)
  }

  #next(stored: UserLines): UsersRecord {
    const author = this.shared ?? alone
    return nextRecord(this.#base, this.#version + 1, { declaration: this.#declaration, author, stored })
  }

  #commitHere(stored: UserLines): void {
    this.receive({ text: encodeRecord(this.#next(stored)), version: this.#version + 1 })
  }

  #declarationOf(text: string | undefined): Declaration {
    const path = this.file?.path
    const users = new Map(this.users.parse(text ?? '', path))
    if (this.#password !== '') {
      if (users.has(defaultUserName)) throw accessErrors.two_defaults({ path })
      const guarded = new Users(this.users)
      guarded.setDefaultPassword(textOf(Buffer.from(this.#password)))
      if (this.#previousPassword !== '')
        guarded.set(defaultUserName, [`>${textOf(Buffer.from(this.#previousPassword))}`])
      users.set(defaultUserName, guarded.lines[0]!)
    }
    return { users, hasFile: text !== undefined }
  }

  #apply(): void {
    const { isIncomplete } = this.users
    const { users, since } = this.#base
    const stored = isIncomplete ? linesByName([closedDefault]) : users
    this.users.load(textOfLines(usersInForce(this.#declaration, stored)), isIncomplete ? new Map() : since)
  }
}

function textOfLines(users: UserLines): string {
  return [...users.values()].join('\n')
}
