/**
 * Reads a plan's inputs from parsed TOML or JSON tables: a preset or file, calibration results, and flags.
 *
 * Later sources override earlier ones. An input that no source sets comes from the node kind, then the backend, then
 * its own default. A source that names another kind or backend also replaces the values that a saved plan has copied from
 * the earlier one. All errors are collected, and any error prevents a plan.
 */

import { nearest } from '@orbitkv/base'
import { graph } from '../figures/index.ts'
import { unitText } from '../model/units.ts'
import { readAmount } from './amounts.ts'
import { backends } from './backends.ts'
import type { InputFault } from './fault.ts'
import type { NodeKind } from './kinds.ts'
import { relationFaults } from './relations.ts'
import { inputById, inputSpecs, shownInput } from './table.ts'
import { readValueClasses, valueClassesText } from './value-classes.ts'

export interface Source {
  /** The source's name in messages, such as `plan.toml`, `preset kv-100b-ops` or `the command line`. */
  readonly origin: string
  /** Keys may be nested or dotted: `{ data: { keys: 1 } }` and `{ 'data.keys': 1 }` are equivalent. */
  readonly table: Readonly<Record<string, unknown>>
  /** More specific origins for individual entries, by id, such as `--keys`. */
  readonly origins?: Readonly<Record<string, string>>
}

export interface Inputs {
  readonly title: string
  readonly backend: string
  readonly kind: string
  /** Every input that formulas read. */
  readonly values: ReadonlyMap<string, number>
  /** The origin of each value: a source, `default`, `backend lsm` or `kind i3en.2xlarge`. */
  readonly origins: ReadonlyMap<string, string>
  /**
   * The values that the plan file's `[stated]` section expects, by figure id. The computed figures must agree with
   * them.
   */
  readonly stated: ReadonlyMap<string, number>
  /** The input overrides of each named scenario. */
  readonly scenarios: ReadonlyMap<string, Readonly<Record<string, unknown>>>
  /** How inputs were read that the user may have meant otherwise. */
  readonly notes: readonly { readonly about: string; readonly text: string }[]
}

export interface ReadResult {
  readonly inputs: Inputs | undefined
  readonly faults: readonly InputFault[]
}

export const defaultBackend = 'mmap'
export const defaultKind = 'nvme-16c-128g'

/** String inputs and their descriptions. `inputSpecs` has only the numeric ones. */
export const wordInputs: Readonly<Record<string, string>> = {
  title: 'name of the plan',
  'node.kind': 'a node kind from node-kinds.toml or --kinds',
  'storage.backend': 'the backend: mmap, lsm, rocksdb, btree or objects',
}
/** Alternative names of inputs, each with its own unit and the factor that converts to the input's unit. */
const aliases: Readonly<Record<string, { readonly id: string; readonly unit: string; readonly factor: number }>> = {
  'workload.operations_per_second': { id: 'workload.operations_per_day', unit: 'op/s', factor: 86_400 },
}

interface Entry {
  readonly value: number
  readonly origin: string
  readonly note?: string | undefined
}

export function readInputs(sources: readonly Source[], kinds: readonly NodeKind[]): ReadResult {
  const reading = new Reading()
  for (const source of sources) reading.source(source, kinds)
  return reading.finish(kinds)
}

class Reading {
  readonly #given = new Map<string, Entry>()
  readonly #words = new Map<string, { readonly text: string; readonly origin: string }>()
  readonly #stated = new Map<string, number>()
  readonly #scenarios = new Map<string, Record<string, unknown>>()
  readonly #faults: InputFault[] = []
  /** Inputs with an invalid value, which must not also be reported as missing. */
  readonly #unreadable = new Set<string>()

  source({ origin: whole, table, origins = {} }: Source, kinds: readonly NodeKind[]): void {
    // A server's configuration calls this backend lsm_tree.
    const entries = [...entriesOf(table, '')].map(
      ([path, value]) => [path, path === 'storage.backend' && value === 'lsm_tree' ? 'lsm' : value] as const,
    )
    this.#dropComplement(new Set(entries.map(([path]) => path)))
    for (const [path, name] of entries) {
      if (path === 'node.kind') this.#replaceChoice(path, name, kinds)
      if (path === 'storage.backend') this.#replaceChoice(path, name, backends)
    }
    const here = new Set<string>()
    for (const [path, value] of entries) {
      const origin = origins[path] ?? whole
      if (path.startsWith('stated.')) this.#readStated(path.slice('stated.'.length), value, origin)
      else if (path.startsWith('scenarios.')) this.#readScenario(path.slice('scenarios.'.length), value, origin)
      else if (path === 'data.values') this.#readValueClasses(value, origin, here)
      else if (Object.hasOwn(wordInputs, path)) this.#readWord(path, value, origin)
      else this.#readNumber(path, value, origin, here)
    }
  }

  /**
   * If a source sets only one of the read and write shares, drops the earlier value of the other so that it is
   * recomputed. This lets `--reads 90%` override a file that sets both.
   */
  #dropComplement(paths: ReadonlySet<string>): void {
    const [reads, writes] = ['workload.read_share', 'workload.write_share'] as const
    if (paths.has(reads) === paths.has(writes)) return
    this.#given.delete(paths.has(reads) ? writes : reads)
  }

  /**
   * A saved plan names a kind and a backend, and also lists all their values. Another choice replaces those. A value
   * that the user has set stays, with a note.
   */
  #replaceChoice(path: string, name: unknown, choices: readonly Pick<NodeKind, 'name' | 'inputs'>[]): void {
    const earlierName = this.#words.get(path)?.text
    const [earlier, later] = [earlierName, name].map((wanted) => choices.find((choice) => choice.name === wanted))
    if (later === undefined || later === earlier) return
    const isSaved =
      earlierName !== undefined && Object.keys((earlier ?? later).inputs).every((id) => this.#given.has(id))
    for (const id of Object.keys({ ...earlier?.inputs, ...later.inputs })) {
      const entry = this.#given.get(id)
      if (entry === undefined) continue
      const copied = earlier === undefined ? entry.value : (earlier.inputs[id] ?? inputById.get(id)?.default)
      if (isSaved && copied?.toPrecision(12) === entry.value.toPrecision(12)) this.#given.delete(id)
      else if (id in later.inputs && later.inputs[id] !== entry.value)
        this.#given.set(id, { ...entry, note: entry.note ?? `${entry.origin} overrides the value of ${later.name}` })
    }
  }

  /** Computes a missing read or write share so that reads, writes and scans add up to 100%. */
  #completeShares(): void {
    const share = (id: string) => this.#given.get(id)?.value
    const [read, write] = [share('workload.read_share'), share('workload.write_share')]
    const scan = share('workload.scan_share') ?? 0
    const fill = (id: string, other: number) => {
      const value = Number((1 - other - scan).toPrecision(12))
      if (value >= 0 && !this.#unreadable.has(id)) this.#given.set(id, { value, origin: 'what the other shares leave' })
    }
    if (read !== undefined && write === undefined) fill('workload.write_share', read)
    else if (read === undefined && write !== undefined) fill('workload.read_share', write)
    else if (read === undefined && scan <= 0.7) fill('workload.write_share', 0.7)
  }

  #readNumber(path: string, raw: unknown, origin: string, here: Set<string>): void {
    const alias = Object.hasOwn(aliases, path) ? aliases[path] : undefined
    const spec = inputById.get(alias?.id ?? path)
    const fault = (text: string) => this.#faults.push({ field: path, value: raw, origin, fault: text })
    if (spec === undefined) {
      fault(unknownInput(path))
      return
    }
    this.#unreadable.add(spec.id)
    this.#onlyOnce(spec.id, path, raw, origin, here)
    const amount = readAmount(raw, alias?.unit ?? spec.unit)
    if ('fault' in amount) {
      fault(amount.fault)
      return
    }
    const value = amount.value * (alias?.factor ?? 1)
    if (spec.id === 'growth.operations_per_year' && value >= 5 && !/[%x]\s*$/.test(String(raw)))
      fault(`would be ${100 * value}%; write a percentage, such as "${value}%"`)
    else if (value < spec.min) fault(`must be at least ${shownInput(spec.id, spec.min)}`)
    else if (value > spec.max) fault(`must be at most ${shownInput(spec.id, spec.max)}`)
    else if (spec.isWhole === true && !Number.isInteger(value)) fault('must be a whole number')
    else {
      this.#unreadable.delete(spec.id)
      this.#given.set(spec.id, { value, origin, note: amount.note })
    }
  }

  /** Rejects a source that sets one input twice, such as operations per day and per second. */
  #onlyOnce(id: string, path: string, value: unknown, origin: string, here: Set<string>): void {
    if (here.has(id)) this.#faults.push({ field: path, value, origin, fault: 'is also set by another key; keep one' })
    here.add(id)
  }

  #readWord(path: string, raw: unknown, origin: string): void {
    if (typeof raw === 'string') this.#words.set(path, { text: raw, origin })
    else this.#faults.push({ field: path, value: raw, origin, fault: `must be a string: ${wordInputs[path]}` })
  }

  #readValueClasses(raw: unknown, origin: string, here: Set<string>): void {
    this.#onlyOnce('data.value_bytes', 'data.values', raw, origin, here)
    const { classes, mean, faults, note } = readValueClasses(raw, origin)
    this.#faults.push(...faults)
    if (faults.length > 0) this.#unreadable.add('data.value_bytes')
    else this.#given.set('data.value_bytes', { value: mean, origin: `${origin}, ${valueClassesText(classes)}`, note })
  }

  #readStated(path: string, raw: unknown, origin: string): void {
    const figure = graph.byId.get(path)
    const fault = (text: string) => this.#faults.push({ field: `stated.${path}`, value: raw, origin, fault: text })
    if (figure === undefined) {
      const near = nearest(path, [...graph.byId.keys()])
      fault(`is not a plan figure; ${near === undefined ? '`orbit plan --json` lists them' : `did you mean ${near}?`}`)
      return
    }
    const amount = readAmount(raw, unitText(figure.unit))
    if ('fault' in amount) fault(amount.fault)
    else this.#stated.set(path, amount.value)
  }

  #readScenario(name: string, raw: unknown, origin: string): void {
    if (isTable(raw)) this.#scenarios.set(name, raw)
    else
      this.#faults.push({
        field: `scenarios.${name}`,
        value: raw,
        origin,
        fault: 'must be a table; write the inputs that it changes',
      })
  }

  finish(kinds: readonly NodeKind[]): ReadResult {
    const backend = this.#word('storage.backend', defaultBackend)
    const kind = this.#word('node.kind', defaultKind)
    const foundBackend = backends.find(({ name }) => name === backend.text)
    const foundKind = kinds.find(({ name }) => name === kind.text)
    if (foundBackend === undefined) this.#unknownWord('storage.backend', backend, backends)
    if (foundKind === undefined) this.#unknownWord('node.kind', kind, kinds)

    this.#completeShares()
    const values = new Map<string, number>()
    const origins = new Map<string, string>()
    const notes: Inputs['notes'][number][] = []
    for (const { id, default: fallback, isCheckOnly } of inputSpecs) {
      const entry =
        this.#given.get(id) ??
        layer(foundKind?.inputs, id, `kind ${kind.text}`) ??
        layer(foundBackend?.inputs, id, `backend ${backend.text}`) ??
        (fallback === undefined ? undefined : { value: fallback, origin: 'default' })
      if (entry !== undefined) {
        values.set(id, entry.value)
        origins.set(id, entry.origin)
        const text = this.#given.has(id) ? entry.note : foundKind?.notes?.[id]
        if (text !== undefined) notes.push({ about: id, text })
      } else if (isCheckOnly !== true && !this.#unreadable.has(id)) this.#missing(id, foundBackend, foundKind)
    }
    const read = (id: string) => (this.#unreadable.has(id) ? undefined : values.get(id))
    for (const { field, value, fault } of relationFaults(read))
      this.#faults.push({ field, value, origin: origins.get(field) ?? 'default', fault })
    if (this.#faults.length > 0) return { inputs: undefined, faults: this.#faults }
    const inputs: Inputs = {
      title: this.#words.get('title')?.text ?? '',
      backend: backend.text,
      kind: kind.text,
      values,
      origins,
      stated: this.#stated,
      scenarios: this.#scenarios,
      notes,
    }
    return { inputs, faults: [] }
  }

  #word(path: string, fallback: string) {
    return this.#words.get(path) ?? { text: fallback, origin: 'default' }
  }

  #unknownWord(
    field: string,
    { text, origin }: { readonly text: string; readonly origin: string },
    known: readonly { readonly name: string }[],
  ): void {
    const names = known.map(({ name }) => name)
    const near = nearest(text, names)
    const hint = near === undefined ? `expected one of ${names.join(', ')}` : `did you mean ${near}?`
    this.#faults.push({ field, value: text, origin, fault: `is unknown; ${hint}` })
  }

  /** Reports a missing input, unless it would have come from a kind or backend that is already reported as unknown. */
  #missing(id: string, backend: unknown, kind: unknown): void {
    const comesFrom = id.startsWith('node.') ? kind : backend
    if (comesFrom === undefined && !isAsked(id)) return
    const spec = inputById.get(id)
    const flag = spec?.flag === undefined ? '' : `, or give --${spec.flag}`
    this.#faults.push({
      field: id,
      value: undefined,
      origin: 'plan',
      fault: `is missing (${spec?.label}); set it${flag}`,
    })
  }
}

/** Whether `orbit plan init` asks the user for this input. */
function isAsked(id: string): boolean {
  return inputById.get(id)?.question !== undefined
}

function layer(inputs: Readonly<Record<string, number>> | undefined, id: string, origin: string): Entry | undefined {
  const value = inputs?.[id]
  return value === undefined ? undefined : { value, origin }
}

function unknownInput(path: string): string {
  const known = [...inputById.keys(), ...Object.keys(wordInputs), ...Object.keys(aliases), 'data.values']
  const last = path.split('.').at(-1) as string
  const near = nearest(path, known) ?? known.find((id) => id.endsWith(`.${last}`))
  return `is not a plan input; ${near === undefined ? 'docs/operating/planner.md lists them' : `did you mean ${near}?`}`
}

/** Flattens a table into dotted paths and values. Each scenario stays one entry. */
function* entriesOf(
  table: Readonly<Record<string, unknown>>,
  prefix: string,
): Generator<readonly [path: string, value: unknown]> {
  for (const [name, value] of Object.entries(table)) {
    const path = `${prefix}${name}`
    if (isTable(value) && !path.startsWith('scenarios.')) yield* entriesOf(value, `${path}.`)
    else yield [path, value]
  }
}

function isTable(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof Date)
}
