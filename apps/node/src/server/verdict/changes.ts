/**
 * Compares what a server has in force with what a start would load.
 *
 * A user consists of *grants*: its existence, being enabled, each password, and the rights. A grant is *revoked* once a running server has
 * taken it away. A start that loads a revoked grant gives back access, whichever command took it away.
 */

import { createHash } from 'node:crypto'
import { isDeepStrictEqual } from 'node:util'
import { defaultUserName, type User, type Users } from '@orbitkv/access'
import type { Configuration } from '../../config/load.ts'
import type { Finding } from './verdict.ts'

/** The digests of grants, by user. */
export type Revoked = ReadonlyMap<string, readonly string[]>

export interface Running {
  /** The digest of each setting that is not a default. It is empty for one that a variable or flag has set. */
  readonly settings: ReadonlyMap<string, string>
  /** The digest of each user. Undefined in a cluster whose coordinator stores the users, where a restart changes none. */
  readonly users: ReadonlyMap<string, string> | undefined
  readonly ports: readonly number[]
}

export interface InForce {
  /** Undefined once the server has stopped. */
  readonly running: Running | undefined
  readonly revoked: Revoked
}

/** The names of the settings and users that a restart would change, add or remove. */
export interface Changes {
  readonly settings: readonly string[]
  readonly users: readonly string[]
}

const namesShownMax = 100
/** The grant that every user has. Only a deletion revokes it. */
export const existence: string = digestOf('user')

export function changesOf(next: Configuration, { settings, users }: Running, loaded: Users | undefined): Changes {
  const edited = [...next.values.values()].filter(({ key, value }) => {
    const before = settings.get(key.path)
    if (before === undefined) return !isDeepStrictEqual(value, key.setting.default)
    // The next start may have the same variables and flags, although whoever asks has not.
    return before !== '' && before !== digestOfValue(value)
  })
  return {
    settings: edited.map(({ key }) => key.path),
    // A running server asks every few seconds, and may have thousands of users.
    get users() {
      const names = users && loaded ? [...new Set([...users.keys(), ...loaded.names])].sort() : []
      return names.filter((name) => users?.get(name) !== digestOfUser(loaded?.get(name)))
    },
  }
}

export function settingsOf({ values }: Configuration): Running['settings'] {
  const set = [...values.values()].filter(
    ({ key, value, origin }) => origin.kind !== 'default' || value !== key.setting.default,
  )
  return new Map(set.map(({ key, value, origin }) => [key.path, origin.kind === 'file' ? digestOfValue(value) : '']))
}

/** `loaded` are the users of the next start, and `present` those of the server that asks. */
export function revocationFindings(
  config: Configuration,
  { revoked }: InForce,
  loaded: Users | undefined,
  present: Users | undefined,
): Finding[] {
  const holders = (users: Users | undefined): string[] =>
    [...revoked.keys()].filter((name) => grantsOf(users?.get(name)).some((one) => revoked.get(name)?.includes(one)))
  const hasFile = config.get('redis.acl_file') !== ''
  const key = hasFile ? 'redis.acl_file' : 'redis.requirepass'
  const returned = holders(present ?? loaded).sort()
  const findings: Finding[] = []
  if (returned.length > 0) {
    const text = hasFile
      ? 'the ACL file brings back users that had been deleted or changed; revoke them in the file too, or give them new passwords while the server runs'
      : 'a start brings back access that a command had taken from the default user; set redis.requirepass, or use an ACL file'
    const fields = { users: returned.slice(0, namesShownMax).join(' ') }
    const isStrict = !returned.some((name) => revoked.get(name)?.includes(existence))
    findings.push({ kind: 'user-returned', key, text, fields, isStrict })
  }
  // users-watch.ts reports a file that differs, but a reload leaves an unlisted default user as it is.
  if (present !== undefined && !returned.includes(defaultUserName) && holders(loaded).includes(defaultUserName)) {
    const remedy = hasFile ? 'run ACL SAVE, or edit the ACL file' : 'set redis.requirepass, or use an ACL file'
    findings.push({ kind: 'users', key, text: `a restart would undo a change of the default user; ${remedy}` })
  }
  return findings
}

export function grantsOf(user: User | undefined): string[] {
  if (user === undefined) return []
  const rights = user.selectors.map(({ rules }) => rules.join(' ')).join('\n')
  const flags = user.flags.filter((flag) => flag !== 'off')
  return [existence, ...[...flags, rights].map(digestOf), ...passwordGrantsOf(user)]
}

export function passwordGrantsOf(user: User | undefined): string[] {
  return user?.hashes.map((hash) => digestOf(`#${hash}`)) ?? []
}

export function digestOfUser(user: User | undefined): string | undefined {
  return user && digestOf(user.rules.join(' '))
}

function digestOfValue(value: unknown): string {
  return digestOf(JSON.stringify(value))
}

function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 16)
}
