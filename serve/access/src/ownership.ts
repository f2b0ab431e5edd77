/**
 * Which users are in force, given those that a node declares and those that the store holds. Spec: docs/formats/users-v1.md
 *
 * Invariants:
 * 1. A name has one owner on each node. A stored user is deleted once every node declares its name, or one stops doing so or
 *    declares it off. Removing a declaration therefore uncovers nothing.
 * 2. `default` is open only if it is declared so, or if no ACL file is in use and no node has declared it since it was last opened.
 * 3. A user's `since` changes whenever the user is disabled or deleted. Tokens and roles are tied to it, and so end with it.
 */

import { defaultUserName } from './users.ts'

/** Users as the lines of an ACL file, by name. Each line has the form that `Users.lines` gives. */
export type UserLines = ReadonlyMap<string, string>

export interface Declaration {
  readonly users: UserLines
  readonly hasFile: boolean
}

export interface UsersRecord {
  readonly users: UserLines
  /** For each enabled user, stored or declared, the version of the record at which it became enabled. */
  readonly since: ReadonlyMap<string, number>
  /** The enabled users that each node declared when it last looked. A node that starts learns from them which ones have ended. */
  readonly declared: ReadonlyMap<string, readonly string[]>
}

/** The node that changes the record. */
export interface Author {
  readonly node: string
  /** The nodes of its cluster, without those that have been removed. */
  readonly members: readonly string[]
}

const openDefault = `user ${defaultUserName} on nopass ~* &* +@all`
export const closedDefault: string = `user ${defaultUserName} off ~* &* +@all`

export function usersInForce(declaration: Declaration, stored: UserLines): UserLines {
  return new Map([[defaultUserName, openDefault], ...storedBeside(declaration, stored), ...declaration.users])
}

/** What the store may hold while a node has this declaration. `isNeeded` keeps a user for the nodes that do not declare it yet. */
function storedBeside(
  { users, hasFile }: Declaration,
  stored: UserLines,
  isNeeded?: (name: string) => boolean,
): UserLines {
  const kept = new Map([...stored].filter(([name]) => !users.has(name) || (isEnabled(users, name) && isNeeded?.(name))))
  const isOpen = isOpenLine(kept.get(defaultUserName) ?? openDefault)
  if (isOpen && (hasFile || users.has(defaultUserName))) kept.set(defaultUserName, closedDefault)
  return kept
}

/** The record without the stored users whose lines this node's file has lost, which were only waiting for the other nodes. */
export function withoutRevoked(record: UsersRecord, { users, hasFile }: Declaration, node: string): UsersRecord {
  const isRevoked = (name: string): boolean => hasFile && !users.has(name) && isEnabled(record.users, name)
  const revoked = record.declared.get(node)?.filter(isRevoked) ?? []
  if (revoked.length === 0) return record
  return { ...record, users: new Map([...record.users].filter(([name]) => !revoked.includes(name))) }
}

/** The record of a store that has none. Its users have `since` 0, as have the tokens and roles from before the record. */
export function firstRecord(declaration: Declaration, users: UserLines): UsersRecord {
  const since = enabledIn(usersInForce(declaration, users)).map((name): [string, number] => [name, 0])
  return { users: storedBeside(declaration, users), since: new Map(since), declared: new Map() }
}

/** Brings the record into line with a node's declaration. `stored` are the stored users after the change, if there is one. */
export function nextRecord(
  record: UsersRecord,
  version: number,
  { declaration, author, stored }: { declaration: Declaration; author: Author; stored: UserLines },
): UsersRecord {
  const others = author.members.filter((node) => node !== author.node)
  const isNeeded = (name: string): boolean =>
    isEnabled(stored, name) && others.some((node) => !record.declared.get(node)?.includes(name))
  const users = storedBeside(declaration, stored, isNeeded)
  const enabled = new Set(enabledIn(usersInForce(declaration, users)))
  // A user that a command has just stored is not the one that a node declared before it went down.
  const isNew = (name: string): boolean => isEnabled(users, name) && !isEnabled(record.users, name)
  const declared = new Map(
    [...record.declared]
      .filter(([node]) => others.includes(node))
      .map(([node, names]) => [node, names.filter((name) => !isNew(name))]),
  )
  const ofOthers = new Set([...declared.values()].flat())
  const before = new Set(record.declared.get(author.node))
  // Only a file that was read revokes a user. A start without it may be a slip.
  const unread = new Set(declaration.hasFile ? [] : [...before].filter((name) => name !== defaultUserName))
  const lasts = (name: string): boolean => {
    if (isEnabled(record.users, name)) return isEnabled(users, name)
    if (unread.has(name)) return !users.has(name)
    // A user that only other nodes declare is theirs to end.
    return enabled.has(name) || (ofOthers.has(name) && !before.has(name))
  }
  const since = new Map([...record.since].filter(([name]) => lasts(name)))
  for (const name of enabled) if (!since.has(name)) since.set(name, version)
  const names = [...enabledIn(declaration.users), ...[...unread].filter((name) => !users.has(name))].sort()
  if (names.length > 0) declared.set(author.node, names)
  return { users, since, declared }
}

export function encodeRecord({ users, since, declared }: UsersRecord): string {
  const sorted = <Value>(map: ReadonlyMap<string, Value>): [string, Value][] =>
    [...map].sort(([a], [b]) => (a < b ? -1 : 1))
  return JSON.stringify({
    users: sorted(users).map(([, line]) => line),
    since: sorted(since),
    declared: sorted(declared),
  })
}

export function decodeRecord(text: string): UsersRecord {
  const { users, since, declared } = JSON.parse(text)
  return { users: linesByName(users), since: new Map(since), declared: new Map(declared) }
}

export function linesByName(lines: readonly string[]): UserLines {
  return new Map(lines.map((line) => [line.split(' ', 2)[1]!, line]))
}

export function isOpenLine(line: string): boolean {
  return /^user [^ ]+ on nopass /.test(line)
}

function isEnabled(users: UserLines, name: string): boolean {
  return users.get(name)?.startsWith(`user ${name} on `) === true
}

function enabledIn(users: UserLines): string[] {
  return [...users.keys()].filter((name) => isEnabled(users, name))
}
