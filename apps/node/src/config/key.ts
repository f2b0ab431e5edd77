/** A configuration key: its path in orbit.toml, its environment variables and its parser. */

import { type Setting, snakeCase } from '@orbitkv/base'

export interface ConfigKey<Path extends string = string, Value = unknown> {
  /**
   * The key's dotted path. For example, `persistence.mmap.data_dir` is `data_dir` in the section `[persistence.mmap]`.
   */
  readonly path: Path
  /** The environment variable: `ORBIT_` followed by the path in upper snake case. */
  readonly env: string
  /** Shorter variables with the same meaning. */
  readonly aliases: readonly string[]
  readonly setting: Setting<Value>
  /** If true, the key's value is never shown. */
  readonly isSecret: boolean
  /** If set, the key is accepted but has no effect, and this text explains why. */
  readonly later?: string
}

export function configKey<const Path extends string, Value>(
  path: Path,
  setting: Setting<Value>,
  options: { readonly aliases?: readonly string[]; readonly later?: string; readonly isSecret?: boolean } = {},
): ConfigKey<Path, Value> {
  return {
    path,
    env: envName(path),
    aliases: options.aliases ?? [],
    setting,
    isSecret: options.isSecret ?? false,
    ...(options.later === undefined ? {} : { later: options.later }),
  }
}

export type Settings = Readonly<Record<string, Setting<unknown>>>

type SnakeCase<Name> = Name extends `${infer First}${infer Rest}`
  ? `${First extends Lowercase<First> ? First : `_${Lowercase<First>}`}${SnakeCase<Rest>}`
  : ''

export type KeysOf<Prefix extends string, Table extends Settings> = {
  [Name in keyof Table]: ConfigKey<`${Prefix}${SnakeCase<Name>}`, Table[Name]['default']>
}[keyof Table]

/** Creates a key for each setting of a table, named by the prefix followed by the setting's name in snake case. */
export function keysOf<const Prefix extends string, Table extends Settings>(
  prefix: Prefix,
  table: Table,
): KeysOf<Prefix, Table>[] {
  const keys = Object.entries(table).map(([name, setting]) => configKey(prefix + snakeCase(name), setting))
  return keys as KeysOf<Prefix, Table>[]
}

/** `persistence.mmap.data_dir` → `ORBIT_PERSISTENCE_MMAP_DATA_DIR`. */
export function envName(path: string): string {
  return `ORBIT_${path.replaceAll('.', '_').toUpperCase()}`
}

/** Describes the valid values of a setting, for help and documentation. */
export function rangeText(setting: Setting<unknown>, format: (value: number) => string = String): string {
  if (setting.choices !== undefined) return setting.choices.join(', ')
  if (setting.min !== undefined && setting.max !== undefined) return `${format(setting.min)} to ${format(setting.max)}`
  return setting.kind === 'flag' ? 'true, false' : ''
}
