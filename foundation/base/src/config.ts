/**
 * Config tables: all settings of a package in one table, each with its default, range and rationale.
 *
 * `read` validates the whole table and collects every error, including conflicts between settings. Values may be strings
 * (from a flag or environment variable) or already typed (from a TOML file or an options object).
 */

import { defineErrors, type ErrorTable } from './errors.ts'
import { parseBytes, parseDuration } from './units.ts'

export const configErrors: ErrorTable<'invalid'> = defineErrors('config', {
  invalid: { retry: 'no', text: '{faults}' },
})

export interface Setting<Value> {
  readonly kind: 'bytes' | 'count' | 'duration' | 'flag' | 'text' | 'choice'
  readonly default: Value
  /** The reason for the setting or for its default. It is printed by `orbit config check` and in the docs. */
  readonly why: string
  readonly min?: number
  readonly max?: number
  readonly choices?: readonly string[]
  /** Parses a raw value, or returns why it is invalid. */
  readonly parse: (raw: unknown) => { value: Value } | { fault: string }
}

export interface ConfigFault {
  /** The setting's name, as in the table. */
  readonly field: string
  readonly value: unknown
  /** What is wrong, and what is expected. */
  readonly fault: string
}

type Table = Record<string, Setting<unknown>>
export type Values<T extends Table> = { -readonly [Name in keyof T]: T[Name] extends Setting<infer V> ? V : never }

export interface ConfigTable<T extends Table> {
  readonly settings: T
  readonly defaults: Values<T>
  /** Parses raw values. An unknown name is an error that suggests the nearest known name. */
  read(raw: Readonly<Record<string, unknown>>): { values: Values<T>; faults: ConfigFault[] }
  /** Like `read`, but throws one `config.invalid` error that lists all problems. */
  parse(raw: Readonly<Record<string, unknown>>): Values<T>
}

/** Declares a table. `relate` checks constraints between settings and returns a message for each violation. */
export function config<T extends Table>(
  settings: T,
  relate: (values: Values<T>) => string[] = () => [],
): ConfigTable<T> {
  const names = Object.keys(settings)
  const defaults = Object.fromEntries(names.map((name) => [name, settings[name]?.default])) as Values<T>
  const table: ConfigTable<T> = {
    settings,
    defaults,
    read(raw) {
      const faults: ConfigFault[] = []
      const values: Record<string, unknown> = { ...defaults }
      for (const [name, value] of Object.entries(raw)) {
        const setting = Object.hasOwn(settings, name) ? settings[name] : undefined
        if (setting === undefined) {
          const near = nearest(name, names)
          faults.push({ field: name, value, fault: `unknown setting${near ? `; did you mean ${near}?` : ''}` })
          continue
        }
        if (value === undefined) continue
        const parsed = setting.parse(value)
        if ('fault' in parsed) faults.push({ field: name, value, fault: parsed.fault })
        else values[name] = parsed.value
      }
      if (faults.length === 0) {
        for (const fault of relate(values as Values<T>))
          faults.push({ field: fault.split(' ', 1)[0], value: undefined, fault })
      }
      return { values: values as Values<T>, faults }
    },
    parse(raw) {
      const { values, faults } = table.read(raw)
      if (faults.length > 0) {
        const lines = faults.map(({ field, value, fault }) =>
          value === undefined ? fault : `${field} = ${JSON.stringify(value)}: ${fault}`,
        )
        throw configErrors.invalid({ faults: lines.join('; '), count: faults.length })
      }
      return values
    },
  }
  return table
}

interface NumberSpec {
  default: number
  min: number
  max: number
  why: string
}

export function count(spec: NumberSpec): Setting<number> {
  return numeric('count', spec, (text) => (/^-?\d+$/.test(text) ? Number(text) : undefined), 'a whole number')
}

/** An amount of bytes: a number, or text such as `64MiB`. */
export function bytes(spec: NumberSpec): Setting<number> {
  return numeric('bytes', spec, parseBytes, 'an amount of bytes such as 64MiB')
}

/** A time in milliseconds: a number, or text such as `100ms` or `1h`. */
export function duration(spec: NumberSpec): Setting<number> {
  return numeric('duration', spec, parseDuration, 'a duration such as 100ms, 5s or 1h')
}

function numeric(
  kind: 'count' | 'bytes' | 'duration',
  spec: NumberSpec,
  fromText: (text: string) => number | undefined,
  expected: string,
): Setting<number> {
  return {
    kind,
    ...spec,
    parse(raw) {
      const value = typeof raw === 'string' ? fromText(raw) : raw
      if (typeof value !== 'number' || !Number.isFinite(value) || !Number.isInteger(value))
        return { fault: `must be ${expected}` }
      if (value < spec.min) return { fault: `must be at least ${spec.min}` }
      if (value > spec.max) return { fault: `must be at most ${spec.max}` }
      return { value }
    },
  }
}

export function flag(spec: { default: boolean; why: string }): Setting<boolean> {
  const words: Record<string, boolean> = {
    true: true,
    yes: true,
    on: true,
    '1': true,
    false: false,
    no: false,
    off: false,
    '0': false,
  }
  return {
    kind: 'flag',
    ...spec,
    parse(raw) {
      const value = typeof raw === 'string' ? words[raw.toLowerCase()] : raw
      return typeof value === 'boolean' ? { value } : { fault: 'must be true or false' }
    },
  }
}

/** A flag whose one value has become the rule. */
export function fixedFlag(value: boolean, rule: string): Setting<boolean> {
  const base = flag({ default: value, why: `can only be ${value}: ${rule}` })
  const parse: Setting<boolean>['parse'] = (raw) => {
    const parsed = base.parse(raw)
    return 'value' in parsed && parsed.value !== value ? { fault: `${base.why}; remove the setting` } : parsed
  }
  return { ...base, parse }
}

export function text(spec: { default: string; why: string }): Setting<string> {
  return {
    kind: 'text',
    ...spec,
    parse: (raw) => (typeof raw === 'string' ? { value: raw } : { fault: 'must be text' }),
  }
}

export function choice<const Choice extends string>(spec: {
  default: Choice
  choices: readonly Choice[]
  why: string
}): Setting<Choice> {
  return {
    kind: 'choice',
    ...spec,
    parse(raw) {
      if (spec.choices.includes(raw as Choice)) return { value: raw as Choice }
      const near = typeof raw === 'string' ? nearest(raw, spec.choices) : undefined
      return { fault: `must be one of ${spec.choices.join(', ')}${near ? `; did you mean ${near}?` : ''}` }
    },
  }
}

/** Converts a setting's name to its form in files and environment variables: `valueBytesMax` → `value_bytes_max`. */
export function snakeCase(name: string): string {
  return name.replace(/[A-Z]/g, (capital) => `_${capital.toLowerCase()}`)
}

/** Replaces each setting name in `text` with the result of `nameOf`. */
export function renameSettings(text: string, settings: object, nameOf: (name: string) => string): string {
  return text.replace(/\b[a-z]+(?:[A-Z][a-z]*)+\b/g, (name) => (Object.hasOwn(settings, name) ? nameOf(name) : name))
}

/** The known word with the smallest edit distance to `word`, if it is close enough to be a likely typo. */
export function nearest(word: string, known: readonly string[]): string | undefined {
  let best: string | undefined
  let bestDistance = Math.max(2, Math.floor(word.length / 3)) + 1
  for (const candidate of known) {
    const distance = editDistance(word, candidate)
    if (distance < bestDistance) {
      best = candidate
      bestDistance = distance
    }
  }
  return best
}

/** Levenshtein distance, one row at a time. */
function editDistance(a: string, b: string): number {
  let row = Array.from({ length: b.length + 1 }, (_, i) => i)
  for (let i = 1; i <= a.length; i++) {
    const next = [i]
    for (let j = 1; j <= b.length; j++) {
      const substitute = row[j - 1] + (a[i - 1] === b[j - 1] ? 0 : 1)
      next.push(Math.min(substitute, row[j] + 1, next[j - 1] + 1))
    }
    row = next
  }
  return row[b.length]
}
