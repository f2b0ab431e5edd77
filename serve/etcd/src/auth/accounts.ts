/**
 * The data of etcd's Auth service: roles, their holders, and the passwords of the users created through that service.
 *
 * A "server user" is an OrbitKV user that is managed with the Redis ACL commands and shared by all protocols. Such a
 * user can log in here and hold etcd roles, but its password is kept in the server's `Users` registry.
 */

import { textOf, type User, type Users } from '@orbitkv/access'
import { GrpcError, status } from '@orbitkv/grpc'
import { keyBytes, keyText } from '../key-range.ts'
import { readDocument } from '../shard/records.ts'
import type { State } from '../shard/state.ts'
import { failures } from '../wire/failures.ts'
import type { RequestOf } from '../wire/methods.ts'
import type { Grant } from './rights.ts'

export const root = 'root'

export interface Credentials {
  /**
   * The password hash that a login is checked against (passwords.ts). Absent for a user that was created with the Redis
   * ACL commands, because the server's `Users` registry stores that user's password.
   */
  readonly password?: string
  /** The bcrypt hash of the same password, kept so that the user can be exported to etcd. */
  readonly bcrypt?: string
}

interface Account extends Credentials {
  roles: string[]
  /** Of a server user: its `since` when it got these roles, which end with that user. Absent for 0. */
  readonly since?: number
}

/** A role's permission on a key range. The keys are stored as latin1 strings. */
interface Permission {
  readonly type: Grant['type']
  readonly key: string
  readonly rangeEnd: string
}

/** All users and roles, in the JSON form in which the store's `auth` record and snapshots hold them. */
export interface StoredAccounts {
  readonly isEnabled: boolean
  readonly revision: number
  readonly users: readonly (readonly [name: string, Account])[]
  readonly roles: readonly (readonly [name: string, Permission[]])[]
}

export const noAccounts: StoredAccounts = { isEnabled: false, revision: 1, users: [], roles: [] }

interface Document {
  isEnabled: boolean
  revision: number
  readonly users: Map<string, Account>
  readonly roles: Map<string, Permission[]>
}

export class Accounts {
  readonly #state: State
  readonly #serverUsers: Users
  #document: Document

  constructor(state: State, serverUsers: Users) {
    this.#state = state
    this.#serverUsers = serverUsers
    const stored = readDocument<StoredAccounts>(state.owner, 'auth', state.at) ?? noAccounts
    const { isEnabled, revision } = stored
    this.#document = { isEnabled, revision, users: new Map(stored.users), roles: new Map(stored.roles) }
  }

  get stored(): StoredAccounts {
    return toStored(this.#document)
  }

  get isEnabled(): boolean {
    return this.#document.isEnabled
  }

  get revision(): number {
    return this.#document.revision
  }

  get userNames(): string[] {
    const shared = this.#serverUsers.names.map((name) => Buffer.from(name, 'latin1').toString())
    return [...new Set([...this.#document.users.keys(), ...shared])].filter((name) => this.hasUser(name)).sort()
  }

  get roleNames(): string[] {
    return [...this.#document.roles.keys()].sort()
  }

  passwordOf(name: string): string | undefined {
    return this.#document.users.get(name)?.password
  }

  /**
   * Finds an enabled user of the server's ACL, unless the name has its own etcd password. Ignores `nopass` users,
   * because they would let anyone log in after AuthEnable. Ignores all users while the default user is open, because
   * anyone can then create one.
   */
  serverUser(name: string): User | undefined {
    const { isEnabled, isOpen } = this.#serverUsers.default
    if ((isEnabled && isOpen) || this.passwordOf(name) !== undefined) return undefined
    const user = this.#serverUsers.get(textOf(Buffer.from(name)))
    return user?.isEnabled && !user.isOpen ? user : undefined
  }

  hasUser(name: string): boolean {
    return this.passwordOf(name) !== undefined || this.serverUser(name) !== undefined
  }

  rolesOf(name: string): string[] {
    if (!this.hasUser(name)) throw failures.userNotFound()
    const account = this.#document.users.get(name)
    return account !== undefined && (account.since ?? 0) === (this.serverUser(name)?.since ?? 0) ? account.roles : []
  }

  permissionsOf(role: string): { permType: Grant['type']; key: Uint8Array; range_end: Uint8Array }[] {
    return this.#role(role).map(({ type, key, rangeEnd }) => ({
      permType: type,
      key: keyBytes(key),
      range_end: keyBytes(rangeEnd),
    }))
  }

  setEnabled(isEnabled: boolean): void {
    if (isEnabled && !this.hasUser(root)) throw failures.rootUserMissing()
    if (isEnabled && !this.rolesOf(root).includes(root)) throw failures.rootRoleMissing()
    this.#update((draft) => Object.assign(draft, { isEnabled }))
  }

  addUser(name: string, credentials: Credentials): void {
    if (name === '') throw failures.userEmpty()
    if (this.hasUser(name)) throw failures.userExists()
    this.#update(({ users }) => users.set(name, { ...credentials, roles: [] }))
  }

  deleteUser(name: string): void {
    if (this.isEnabled && name === root) throw failures.invalidAuthManagement()
    this.#assertOwnUser(name)
    this.#update(({ users }) => users.delete(name))
  }

  changePassword(name: string, credentials: Credentials): void {
    this.#assertOwnUser(name)
    this.#update(({ users }) => users.set(name, { ...credentials, roles: this.rolesOf(name) }))
  }

  grantRole(name: string, role: string): void {
    const roles = [...new Set([...this.rolesOf(name), role])].sort()
    if (role !== root) this.#role(role)
    this.#setRoles(name, roles)
  }

  revokeRole(name: string, role: string): void {
    if (this.isEnabled && name === root && role === root) throw failures.invalidAuthManagement()
    if (!this.rolesOf(name).includes(role)) throw failures.roleNotGranted()
    const roles = this.rolesOf(name).filter((held) => held !== role)
    this.#setRoles(name, roles)
  }

  addRole(role: string): void {
    if (role === '') throw failures.roleEmpty()
    if (this.#document.roles.has(role)) throw failures.roleExists()
    this.#update(({ roles }) => roles.set(role, []))
  }

  deleteRole(role: string): void {
    if (this.isEnabled && role === root) throw failures.invalidAuthManagement()
    this.#role(role)
    this.#update(({ roles, users }) => {
      roles.delete(role)
      for (const account of users.values()) account.roles = account.roles.filter((held) => held !== role)
    })
  }

  grantPermission({ name, perm }: RequestOf<'roleGrantPermission'>): void {
    if (perm === undefined || typeof perm.permType === 'number') throw failures.permissionNotGiven()
    const added = { type: perm.permType, key: keyText(perm.key), rangeEnd: keyText(perm.range_end) }
    const permissions = [...this.#permissionsExcept(name, added), added]
    permissions.sort((a, b) => (a.key < b.key ? -1 : 1))
    this.#update(({ roles }) => roles.set(name, permissions))
  }

  revokePermission({ role, key, range_end }: RequestOf<'roleRevokePermission'>): void {
    const permissions = this.#permissionsExcept(role, { key: keyText(key), rangeEnd: keyText(range_end) })
    if (permissions.length === this.#role(role).length) throw failures.permissionNotGranted()
    this.#update(({ roles }) => roles.set(role, permissions))
  }

  #setRoles(name: string, roles: string[]): void {
    const user = this.serverUser(name)
    const others = user === undefined ? this.#document.users.get(name) : user.since !== 0 && { since: user.since }
    this.#update(({ users }) => users.set(name, { ...others, roles }))
  }

  #permissionsExcept(role: string, range: Omit<Permission, 'type'>): Permission[] {
    return this.#role(role).filter(({ key, rangeEnd }) => key !== range.key || rangeEnd !== range.rangeEnd)
  }

  #role(role: string): Permission[] {
    const permissions = this.#document.roles.get(role)
    if (permissions === undefined) throw failures.roleNotFound()
    return permissions
  }

  /**
   * Throws unless the user was created through the etcd API. An etcd administrator must not be able to take over a user
   * of the other protocols.
   */
  #assertOwnUser(name: string): void {
    if (!this.hasUser(name)) throw failures.userNotFound()
    if (this.passwordOf(name) !== undefined) return
    throw new GrpcError(status.failedPrecondition, 'this is a server user; change it with ACL SETUSER or ACL DELUSER')
  }

  /** Applies a change to a copy of the accounts and stores it. The copy takes effect only if the write is accepted. */
  #update(change: (draft: Document) => unknown): void {
    const draft = structuredClone(this.#document)
    change(draft)
    draft.revision++
    this.#state.writeDocument('auth', toStored(draft))
    this.#document = draft
  }
}

function toStored(document: Document): StoredAccounts {
  return { ...document, users: [...document.users], roles: [...document.roles] }
}
