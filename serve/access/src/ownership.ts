/**
 * Which users are in force, given those that a node declares and those that the store holds. Spec: docs/formats/users-v1.md
 *
 * Invariants:
 * 1. A name has one owner. Declaring it deletes the stored user, so removing the declaration uncovers nothing.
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
  /** False for a node that has been removed, or that belonged to the cluster from which the store was copied. */
  isMember(node: string): boolean
}

const openDefault = `user ${defaultUserName} on nopass ~* &* +@all`
export const closedDefault: string = `user ${defaultUserName} off ~* &* +@all`

export function usersInForce(declaration: Declaration, stored: UserLines): UserLines {
  return new Map([[defaultUserName, openDefault], ...storedBeside(declaration, stored), ...declaration.users])
}

/** What the store may hold while a node has this declaration. */
function storedBeside({ users, hasFile }: Declaration, stored: UserLines): UserLines {
  const kept = new Map([...stored].filter(([name]) => !users.has(name)))
  const isOpen = isOpenLine(kept.get(defaultUserName) ?? openDefault)
  if (users.has(defaultUserName) || (hasFile && isOpen)) kept.set(defaultUserName, closedDefault)
  return kept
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
  const users = storedBeside(declaration, stored)
  const enabled = new Set(enabledIn(usersInForce(declaration, users)))
  const declared = new Map([...record.declared].filter(([node]) => node !== author.node && author.isMember(node)))
  const ofOthers = new Set([...declared.values()].flat())
  const lasts = (name: string): boolean => {
    if (isEnabled(record.users, name)) return isEnabled(users, name)
    // A user that only other nodes declare is theirs to end.
    return enabled.has(name) || (ofOthers.has(name) && !record.declared.get(author.node)?.includes(name))
  }
  const since = new Map([...record.since].filter(([name]) => lasts(name)))
  for (const name of enabled) if (!since.has(name)) since.set(name, version)
  const names = enabledIn(declaration.users).sort()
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
