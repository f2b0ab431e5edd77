/** Compares the settings that a server has in force with those that a start would load. */

import { createHash } from 'node:crypto'
import { resolve } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import type { UsersVersion } from '@orbitkv/access'
import type { Configuration } from '../../config/load.ts'
import { isPath } from '../../config/paths.ts'

export interface Running {
  /** The digest of each setting that is not a default. It is empty for one that a variable or flag has set. */
  readonly settings: ReadonlyMap<string, string>
  readonly ports: readonly number[]
  /** The record of the stored users of a server outside a cluster. */
  readonly users?: UsersVersion | undefined
}

/** The names of the settings that a restart would change. */
export interface Changes {
  readonly settings: readonly string[]
}

export function changesOf(next: Configuration, { settings }: Running): Changes {
  const edited = [...next.values.values()].filter(({ key, value }) => {
    const before = settings.get(key.path)
    if (before === undefined) return !isDeepStrictEqual(value, key.setting.default)
    // The next start may have the same variables and flags, although whoever asks has not.
    if (before === '') return false
    // The record of release 0.10.0 has a path as it was written.
    return before !== digestOfValue(key.path, value) && before !== digestOf(JSON.stringify(value))
  })
  return { settings: edited.map(({ key }) => key.path) }
}

export function settingsOf({ values }: Configuration): Running['settings'] {
  const set = [...values.values()].filter(
    ({ key, value, origin }) => origin.kind !== 'default' || value !== key.setting.default,
  )
  return new Map(
    set.map(({ key, value, origin }) => [key.path, origin.kind === 'file' ? digestOfValue(key.path, value) : '']),
  )
}

/** A check may run in another directory than the server. */
function digestOfValue(key: string, value: unknown): string {
  return digestOf(JSON.stringify(isPath(key, value) ? resolve(value) : value))
}

export function digestOf(text: string): string {
  return createHash('sha256').update(text).digest('hex').slice(0, 16)
}
