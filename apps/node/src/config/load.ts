/**
 * Loads the effective configuration. In increasing precedence: defaults, orbit.toml, ORBIT_* variables, flags.
 *
 * Everything is validated before anything starts, and all errors are reported together with their origins. Nothing is
 * ignored silently: an unknown key is an error, and a key without effect produces a note. Loading has no side effects.
 */

import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import {
  assert,
  formatDuration,
  isBareNumber,
  messageOf,
  nearest,
  valueWithoutSecrets,
  withoutSecrets,
} from '@orbitkv/base'
import { cliErrors } from '../errors.ts'
import { escapeText } from '../text.ts'
import { applyBackendDirectory } from './backend-keys.ts'
import { readDocument } from './document.ts'
import { isInImage, missingVolumeFault, settleImageDefaults, withoutPortLinks } from './image.ts'
import type { ConfigKey } from './key.ts'
import { type ComputedPath, type ConfigPath, configKeys, otherVariables, relationFaults, type ValueOf } from './keys.ts'
import { isPath, settlePath } from './paths.ts'
import { unusedKeys } from './unused-keys.ts'

export const defaultConfigFile = 'orbit.toml'

/** Ends the comment above a line that sets nothing as long as it has the default value. */
export const unsetMark = '(unset while it has this value)'

export interface Origin {
  readonly kind: 'default' | 'file' | 'environment' | 'flag'
  /** For messages: `orbit.toml:12`, `ORBIT_DATA_DIR`, `--data` or `default`. */
  readonly label: string
  /** The line has `unsetMark` above it. */
  readonly isUnsetIfDefault?: boolean
}

export interface ConfigFault {
  /** The key's path, or the name as written if it is unknown. */
  readonly key: string
  readonly value: unknown
  readonly origin: Origin
  readonly fault: string
}

export interface ConfigNote {
  readonly key: string
  readonly origin: Origin
  readonly note: string
  readonly remedy?: string | undefined
}

export interface EffectiveValue {
  readonly key: ConfigKey
  readonly value: unknown
  readonly origin: Origin
  /** The value from a source of lower precedence. */
  readonly replaced?: EffectiveValue | undefined
  /** Set if the file has another value, which loses to the data directory of the container image. */
  readonly overruled?: { readonly origin: Origin; readonly reason: string; readonly remedy: string }
}

const fromDefault: Origin = { kind: 'default', label: 'default' }

export class Configuration {
  /** The file that was read, if any. */
  readonly file: string | undefined
  readonly faults: readonly ConfigFault[]
  readonly notes: readonly ConfigNote[]
  readonly values: ReadonlyMap<string, EffectiveValue>

  constructor(
    file: string | undefined,
    faults: readonly ConfigFault[],
    notes: readonly ConfigNote[],
    values: ReadonlyMap<string, EffectiveValue>,
  ) {
    this.file = file
    this.faults = faults
    this.notes = notes
    this.values = values
  }

  /** Returns the value of a key, with the type that the key declares. */
  readonly get = ((path: string) => this.effective(path).value) as ValueOf

  /** Returns a string value by an unchecked path. This is for external programs; code in this package uses `get`. */
  text(path: string): string {
    const value = this.get(path)
    assert(typeof value === 'string', `${path} is text`)
    return value
  }

  number(path: string): number {
    const value = this.get(path)
    assert(typeof value === 'number', `${path} is a number`)
    return value
  }

  effective<Path extends string>(path: ConfigPath | ComputedPath<Path>): EffectiveValue {
    const found = this.values.get(path)
    assert(found !== undefined, `${path} is a known configuration key`)
    return found
  }
}

export type Env = Readonly<Record<string, string | undefined>>

/** The parts of a parsed command line that affect the configuration. */
export interface ConfigArguments {
  text(name: 'config'): string | undefined
  overrides(): readonly { flag: { readonly name: string; readonly configKey: string }; raw: unknown }[]
}

export interface ConfigInput {
  readonly env: Env
  readonly folder: string
  readonly args: ConfigArguments
}

/**
 * Loads and validates the configuration. Throws only if the file cannot be read or parsed (`cli.no_config_file`,
 * `cli.config_syntax`). Other errors are returned in `faults`.
 */
export function loadConfig({ env: given, folder, args }: ConfigInput): Configuration {
  const env = withoutPortLinks(given)
  const file = readFile(args.text('config'), folder)
  const reading = new Reading(file?.path, folder)
  if (file !== undefined) {
    const lines = linesOfKeys(file.text)
    const labelOf = (path: string) => (lines.has(path) ? `${file.path}:${lines.get(path)}` : file.path)
    const texts = file.text.split('\n')
    readTable(reading, file.table, '', (path) => {
      const comment = /^\s*#.*/.exec(texts[(lines.get(path) ?? 0) - 2] ?? '')?.[0].trimEnd() ?? ''
      return {
        kind: 'file',
        label: labelOf(path),
        ...(comment.endsWith(unsetMark) && { isUnsetIfDefault: true }),
      }
    })
  }
  const ofFile = new Map(reading.values)
  readEnvironment(reading, env)
  for (const { flag, raw } of args.overrides())
    reading.set(flag.configKey, raw, { kind: 'flag', label: `--${flag.name}` })
  if (isInImage(env)) settleImageDefaults(reading.values, ofFile, { env, folder })
  const missing = missingVolumeFault(reading.values, env)
  if (missing !== undefined) reading.fault(missing)
  return reading.finish(file?.path, env)
}

/** All errors on one line, separated by semicolons. */
export function faultsLine(faults: readonly ConfigFault[]): string {
  return faults.map(faultLine).join('; ')
}

export function faultLine({ key, value, origin, fault }: ConfigFault): string {
  const given = value === undefined ? '' : ` = ${JSON.stringify(value)}`
  return escapeText(`${origin.label}: ${key}${given.slice(0, 200)}: ${fault}`)
}

class Reading {
  readonly #keys = new Map(configKeys.map((key) => [key.path, key]))
  readonly values = new Map<string, EffectiveValue>(
    configKeys.map((key) => [key.path, { key, value: key.setting.default, origin: fromDefault }]),
  )
  readonly #faults: ConfigFault[] = []
  readonly #file: string | undefined
  readonly #folder: string

  constructor(file: string | undefined, folder: string) {
    this.#file = file
    this.#folder = folder
  }

  knows(path: string): boolean {
    return this.#keys.has(path)
  }

  fault(fault: ConfigFault): void {
    const key = this.#keys.get(fault.key)
    // Hide the value of an unknown key too, since it may be a secret under a mistyped name.
    const isShown = key !== undefined && !key.isSecret && ![fault.value].flat(Number.POSITIVE_INFINITY).some(isTable)
    const value = typeof fault.value === 'string' ? valueWithoutSecrets(fault.value) : fault.value
    const shown = isShown && Array.isArray(value) ? value.map((part) => valueWithoutSecrets(String(part))) : value
    this.#faults.push({ ...fault, value: isShown ? shown : undefined, fault: withoutSecrets(fault.fault) })
  }

  set(path: string, raw: unknown, origin: Origin): void {
    const key = this.#keys.get(path)
    assert(key !== undefined, `${path} is a known configuration key`)
    const parsed = key.setting.parse(raw)
    const refuse = (fault: string): void => this.fault({ key: path, value: raw, origin, fault })
    // A flag has been parsed already.
    if (origin.kind !== 'flag' && lacksUnit(key, raw)) refuse(`needs a unit, as in "${raw}ms", "${raw}s" or "${raw}d"`)
    else if ('fault' in parsed) refuse(key.setting.kind === 'duration' ? withDuration(parsed.fault) : parsed.fault)
    else if (!origin.isUnsetIfDefault || parsed.value !== key.setting.default) {
      // An empty variable counts as unset, so it cannot say this.
      let value = path === 'backup.target' && parsed.value === 'off' ? '' : parsed.value
      try {
        if (isPath(path, value))
          value = settlePath(value, origin.kind === 'file' ? this.#file : undefined, this.#folder)
        this.values.set(path, { key, value, origin, replaced: this.values.get(path) })
      } catch (error) {
        refuse(messageOf(error))
      }
    }
  }

  finish(file: string | undefined, env: Env): Configuration {
    applyBackendDirectory(this.values)
    this.#fitScheduleToKeep()
    // An invalid value is replaced by its default, so that the remaining checks can still run.
    const wrong = new Set(this.#faults.map(({ key }) => key))
    for (const { path, fault } of relationFaults(this.#valueOf)) {
      if (wrong.has(path)) continue
      const { value, origin } = this.values.get(path) as EffectiveValue
      this.fault({ key: path, value, origin, fault })
    }
    const notes = unusedKeys(this.values, env).map(({ key, origin, reason, remedy }) => ({
      key: key.path,
      origin,
      note: `has no effect: ${reason}`,
      remedy,
    }))
    return new Configuration(file, this.#faults, notes, this.values)
  }

  /** Only `orbit backup` has --keep. It runs no schedule, so the schedule's intervals must not limit the flag. */
  #fitScheduleToKeep(): void {
    const { origin } = this.values.get('backup.keep') as EffectiveValue
    if (origin.kind !== 'flag') return
    for (const path of ['backup.full_every', 'backup.incremental_every'] as const)
      this.set(path, Math.min(this.#valueOf(path), this.#valueOf('backup.keep')), origin)
  }

  readonly #valueOf = ((path: string) => this.values.get(path)?.value) as ValueOf
}

/** The name of a setting may give the unit instead. The S3 timeout is in seconds, as its description says. */
function lacksUnit({ path, setting }: ConfigKey, raw: unknown): boolean {
  const hasOwnUnit = /_ms(_|$)/.test(path) || path === 'persistence.s3.connection_timeout'
  return setting.kind === 'duration' && !hasOwnUnit && typeof raw !== 'object' && isBareNumber(String(raw))
}

interface ConfigFile {
  readonly path: string
  readonly text: string
  readonly table: Readonly<Record<string, unknown>>
}

/** Reads the configuration file. A file that was named explicitly must exist, but the default file is optional. */
function readFile(named: string | undefined, folder: string): ConfigFile | undefined {
  const path = named ?? defaultConfigFile
  const absolute = resolve(folder, path)
  if (named === undefined && !existsSync(absolute)) return undefined
  const { text, value } = readDocument(absolute, 'TOML', {
    unreadable: (reason, cause) => cliErrors.no_config_file({ path, reason }, cause),
    syntax: (where, cause) => cliErrors.config_syntax({ path, line: 1, column: 1, ...where }, cause),
  })
  return { path, text, table: value as ConfigFile['table'] }
}

function readTable(
  reading: Reading,
  table: Readonly<Record<string, unknown>>,
  prefix: string,
  originOf: (path: string) => Origin,
): void {
  for (const [name, value] of Object.entries(table)) {
    const path = prefix === '' ? name : `${prefix}.${name}`
    if (reading.knows(path)) {
      reading.set(path, value, originOf(path))
    } else if (isTable(value) && configKeys.some((key) => key.path.startsWith(`${path}.`))) {
      readTable(reading, value, path, originOf)
    } else {
      const what = isTable(value) ? 'section' : 'key'
      reading.fault({
        key: path,
        value,
        origin: originOf(path),
        fault: unknown(what, what === 'section' ? nearestSection(path) : nearestKey(path)),
      })
    }
  }
}

function unknown(what: 'section' | 'key' | 'variable', near: string | undefined): string {
  return `unknown ${what}; ${near === undefined ? '`orbit config show` lists all keys' : `did you mean ${near}?`}`
}

function nearestSection(path: string): string | undefined {
  return nearest(path, [...new Set(configKeys.map((key) => splitPath(key.path).section))])
}

/**
 * Suggests the known key closest to a misspelt one, preferring keys of the same section. Only the last path component
 * is compared, since a shared section name would make any two keys look alike.
 */
function nearestKey(path: string): string | undefined {
  const { section, name } = splitPath(path)
  const keys = configKeys.map((key) => ({ path: key.path, ...splitPath(key.path) }))
  for (const among of [keys.filter((key) => key.section === section), keys]) {
    const names = among.map((key) => key.name)
    const near = nearest(name, names)
    if (near !== undefined) return among[names.indexOf(near)]?.path
  }
  return undefined
}

/** Shows a limit in the form in which a duration is written. */
function withDuration(fault: string): string {
  return fault.replace(/(?<=^must be at (?:least|most) )\d+$/, (ms) => formatDuration(Number(ms)))
}

function splitPath(path: string): { section: string; name: string } {
  const dot = path.lastIndexOf('.')
  return { section: path.slice(0, Math.max(0, dot)), name: path.slice(dot + 1) }
}

/**
 * Matches Kubernetes service link variables (`ORBIT_RS_SERVICE_HOST`, `ORBIT_PORT_8080_TCP=tcp://…`), which are set
 * automatically for any service whose name begins with "orbit".
 */
const serviceLink = /_SERVICE_(HOST|PORT)(_|$)|_PORT_\d+_(TCP|UDP)/

const variablePrefix = 'ORBIT_'

function readEnvironment(reading: Reading, env: Readonly<Record<string, string | undefined>>): void {
  const seen = new Set<string>()
  for (const key of configKeys) {
    const given = [...key.aliases, key.env].filter((name) => nonEmpty(env[name]) !== undefined)
    for (const name of [key.env, ...key.aliases]) seen.add(name)
    const [first, ...others] = given
    if (first === undefined) continue
    const origin: Origin = { kind: 'environment', label: first }
    const different = others.find((name) => env[name] !== env[first])
    if (different === undefined) reading.set(key.path, env[first], origin)
    else
      reading.fault({
        key: key.path,
        value: env[first],
        origin,
        fault: `${different} is set to ${key.isSecret ? 'a different value' : JSON.stringify(valueWithoutSecrets(env[different] ?? ''))}; keep only one`,
      })
  }
  const known = [...seen, ...Object.keys(otherVariables)].map((name) => name.slice(variablePrefix.length))
  for (const [name, value] of Object.entries(env)) {
    if (!name.startsWith(variablePrefix) || seen.has(name) || value === undefined || name in otherVariables) continue
    if (serviceLink.test(name) || value.startsWith('tcp://') || value.startsWith('udp://')) continue
    const near = nearest(name.slice(variablePrefix.length), known)
    // Renaming the variable alone would make the path the secret.
    const hint = name === `${variablePrefix}${near}_FILE` ? ", set to the file's contents" : ''
    reading.fault({
      key: name,
      value,
      origin: { kind: 'environment', label: 'environment' },
      fault: unknown('variable', near === undefined ? undefined : variablePrefix + near + hint),
    })
  }
}

/** The line number of each section and key, found heuristically without parsing. */
function linesOfKeys(text: string): Map<string, number> {
  const lines = new Map<string, number>()
  let section = ''
  for (const [index, line] of text.split('\n').entries()) {
    const header = /^\s*\[([^[\]]+)\]/.exec(line)?.[1]?.replaceAll(/["'\s]/g, '')
    const name = /^\s*([\w."'-]+)\s*=/.exec(line)?.[1]?.replaceAll(/["']/g, '')
    section = header ?? section
    const path = header ?? (section === '' || name === undefined ? name : `${section}.${name}`)
    if (path !== undefined && !lines.has(path)) lines.set(path, index + 1)
  }
  return lines
}

function isTable(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof Date)
}

function nonEmpty(text: string | undefined): string | undefined {
  return text === '' ? undefined : text
}
