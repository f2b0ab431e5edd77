/**
 * All users of a server, and their text form: one line each, as in a Redis ACL file.
 *
 * Invariants: changing a user and loading a file are both atomic. The user `default` always exists, and new connections are
 * logged in as it if it needs no password.
 */

import { hasCode } from '@orbitkv/base'
import type { Catalogue } from './catalogue.ts'
import { accessErrors } from './errors.ts'
import { blanks } from './text.ts'
import { User, unrecorded } from './user.ts'

export const defaultUserName = 'default'

export interface UsersOptions {
  readonly catalogue: Catalogue
  /** New users may use every channel until a rule says otherwise. */
  readonly hasChannelsAtFirst: boolean
}

export class Users {
  readonly catalogue: Catalogue
  /** Called after a user has changed, which may have revoked permissions. */
  onChange: (user: User) => void = () => {}
  /** Called after a user is removed, and has lost all its permissions, or is found to have ended and begun again. */
  onRemove: (user: User) => void = () => {}
  hasChannelsAtFirst: boolean
  /** Whether the stored users are still unknown. A login that fails for that reason should be tried again. */
  isIncomplete = false
  readonly #byName = new Map<string, User>()
  /**
   * A dummy user that no password matches. Logins with an unknown name are checked against it, to take the same time.
   */
  readonly #decoy: User
  readonly #listeners = new Set<(user: User) => void>()
  #isCounted = false

  constructor({ catalogue, hasChannelsAtFirst }: UsersOptions) {
    this.catalogue = catalogue
    this.hasChannelsAtFirst = hasChannelsAtFirst
    this.#byName.set(defaultUserName, this.#freshDefault())
    this.#decoy = new User('', catalogue, false)
    this.#decoy.apply(`#${'0'.repeat(64)}`)
    this.#refresh(this.default)
  }

  get default(): User {
    return this.#byName.get(defaultUserName) as User
  }

  get(name: string): User | undefined {
    return this.#byName.get(name)
  }

  /** The names of all users, sorted. */
  get names(): string[] {
    return [...this.#byName.keys()].sort()
  }

  /** The users in ACL file format, one line each. */
  get lines(): string[] {
    return this.names.map((name) => (this.#byName.get(name) as User).line)
  }

  /** Whether rate limits (rates.ts) are on, in which case no user skips checks. */
  get isCounted(): boolean {
    return this.#isCounted
  }

  set isCounted(isCounted: boolean) {
    this.#isCounted = isCounted
    for (const user of this.#byName.values()) this.#refresh(user)
  }

  /** Calls `listener` after each change or removal of a user, until the returned function is called. */
  subscribe(listener: (user: User) => void): () => void {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  /**
   * Creates or changes a user. If it throws (`access.bad_name`, `access.open_parenthesis` or `access.bad_rule`),
   * nothing has changed.
   */
  set(name: string, rules: readonly string[]): void {
    if (blanks.test(name)) throw accessErrors.bad_name()
    const known = this.#byName.get(name)
    const changed = known?.clone(this.hasChannelsAtFirst) ?? new User(name, this.catalogue, this.hasChannelsAtFirst)
    for (const rule of joinSelectors(rules)) applyTo(changed, rule)
    const user = known ?? changed
    if (known === undefined) this.#byName.set(name, changed)
    else known.become(changed)
    this.#refresh(user)
    this.onChange(user)
    this.#announce(user)
  }

  /** Removes a user. Returns false if there is no such user, or for the default user, which cannot be removed. */
  remove(name: string): boolean {
    const user = this.#byName.get(name)
    if (user === undefined || name === defaultUserName) return false
    this.#byName.delete(name)
    this.#retire(user)
    return true
  }

  /** Returns the user if the password is correct and the user is enabled. */
  authenticate(name: string, password: Uint8Array): User | undefined {
    const user = this.#byName.get(name)
    if (user === undefined) {
      // Do the same work as for an existing user, so that timing does not reveal which names exist.
      this.#decoy.hasPassword(password)
      return undefined
    }
    return user.hasPassword(password) && user.isEnabled ? user : undefined
  }

  /** Whether a login under this name cannot be judged yet. */
  isPending(name: string): boolean {
    return this.isIncomplete && this.#byName.get(name)?.isEnabled !== true
  }

  /** Sets the default user's only password, as `requirepass` does. An empty one disables authentication for that user. */
  setDefaultPassword(password: string): void {
    this.set(defaultUserName, ['resetpass', password === '' ? 'nopass' : `>${password}`])
  }

  /** Returns the users of an ACL file in the form of `lines`, by name. Throws `access.bad_file`, listing every invalid line. */
  parse(text: string, path?: string): Map<string, string> {
    return new Map(Array.from(this.#read(text, path), ([name, user]) => [name, user.line]))
  }

  /**
   * Replaces the users with those in an ACL text, and gives each its `since`. If the text omits the default user, that user
   * stays unchanged. Throws `access.bad_file`, with nothing changed.
   */
  load(text: string, since?: ReadonlyMap<string, number>): void {
    const sinceOf = (name: string): number => (since === undefined ? 0 : (since.get(name) ?? unrecorded))
    const before = [...this.#byName.values()]
    const unchanged = before.filter((user) => user.since === sinceOf(user.name))
    const loaded = this.#read(text, undefined, new Map(unchanged.map((user) => [user.line, user])))
    for (const [name, user] of loaded) user.since = sinceOf(name)
    const renewed: User[] = []
    if (!loaded.has(defaultUserName)) loaded.set(defaultUserName, this.default)
    for (const user of before) {
      const now = loaded.get(user.name)
      if (now === undefined) {
        this.#byName.delete(user.name)
        this.#retire(user)
      } else if (user.line === now.line && user.since === now.since) loaded.delete(user.name)
      else {
        if (user.since !== unrecorded && user.since !== now.since) renewed.push(user)
        user.become(now)
      }
    }
    // This copy may have missed the versions in which such a user was disabled or deleted.
    for (const user of renewed) if (user.since !== unrecorded) this.onRemove(user)
    for (const [name, user] of loaded) {
      const kept = this.#byName.get(name) ?? user
      this.#byName.set(name, kept)
      this.#refresh(kept)
      this.onChange(kept)
      this.#announce(kept)
    }
  }

  /** `known` has the users that need no parsing, by their lines. */
  #read(text: string, path?: string, known?: ReadonlyMap<string, User>): Map<string, User> {
    const users = new Map<string, User>()
    const faults: string[] = []
    for (const [index, line] of text.split('\n').entries()) {
      const user = known?.get(line)
      if (user !== undefined && !users.has(user.name)) {
        users.set(user.name, user)
        continue
      }
      const words = line.split(/[ \t\r]+/).filter((word) => word !== '')
      if (words.length === 0 || words[0]?.startsWith('#')) continue
      const fault = this.#readLine(words, users)
      if (fault !== undefined) faults.push(`line ${index + 1}: ${fault}.`)
    }
    const remedy = path === undefined ? '' : ` Correct the ACL file ${path}.`
    if (faults.length > 0) throw accessErrors.bad_file({ faults: faults.join(' ') + remedy })
    return users
  }

  #readLine([word, name, ...rules]: string[], users: Map<string, User>): string | undefined {
    if (word?.toLowerCase() !== 'user' || name === undefined)
      return 'should start with user keyword followed by the username'
    if (blanks.test(name)) return accessErrors.bad_name().message
    if (users.has(name)) return `Duplicate user '${name}' found`
    const user = new User(name, this.catalogue, this.hasChannelsAtFirst)
    try {
      for (const rule of joinSelectors(rules)) applyTo(user, rule)
    } catch (error) {
      const { cause, details, message } = error as Error & { details?: { reason?: string; rule?: string } }
      // Any other rule may contain a password, so only its reason is reported.
      if (hasCode(cause, 'access.unknown_command')) return `${details?.reason}. The rule is '${details?.rule}'`
      return details?.reason ?? message
    }
    users.set(name, user)
    return undefined
  }

  #freshDefault(): User {
    const user = new User(defaultUserName, this.catalogue, true)
    for (const rule of ['on', 'nopass', 'allkeys', 'allcommands']) user.apply(rule)
    return user
  }

  #retire(user: User): void {
    user.apply('reset')
    user.isFree = false
    user.settle()
    this.onRemove(user)
    this.#announce(user)
  }

  #announce(user: User): void {
    for (const listener of [...this.#listeners]) listener(user)
  }

  #refresh(user: User): void {
    user.isFree = !this.#isCounted && user.allowsAll
    user.settle()
  }
}

function applyTo(user: User, rule: string): void {
  try {
    user.apply(rule)
  } catch (error) {
    const shown = /^[<>]/.test(rule) ? `${rule[0]}***` : rule
    throw accessErrors.bad_rule({ rule: shown, reason: (error as Error).message }, error)
  }
}

/** Joins selectors that span several arguments, such as `( +get` `~key )`. */
function joinSelectors(words: readonly string[]): string[] {
  const rules: string[] = []
  let open: string | undefined
  for (const word of words) {
    if (open === undefined && word.startsWith('(') && !word.endsWith(')')) open = word
    else if (open === undefined) rules.push(word)
    else if (word.endsWith(')')) {
      rules.push(`${open} ${word}`)
      open = undefined
    } else open = `${open} ${word}`
  }
  if (open !== undefined) throw accessErrors.open_parenthesis({ rule: open.split(' ', 1)[0] })
  return rules
}
