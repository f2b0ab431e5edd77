/**
 * Finds the columns of a CSV file that an import cannot read without a flag, and the flags that read them.
 *
 * It never chooses a type for the import. It advises one only if every cell of the column fits it, and no other reading does.
 */

import { formOfType, numberJson, numberTypes, readTyped, type TextType } from '../typed/text.ts'
import {
  type CellForms,
  type Column,
  isRounded,
  nullMarker,
  orderAdvice,
  shellWord,
  zoneAdvice,
} from './column-types.ts'
import type { Cells } from './csv.ts'
import { fatal, type Problem } from './window.ts'

/** In the order of preference. */
const openTypes: readonly TextType[] = [
  ...numberTypes,
  ...(['bigint', 'boolean', 'date', 'json', 'number[]', 'bigint[]', 'boolean[]', 'date[]', 'string[]'] as const),
]
const dateOrders = ['dmy', 'mdy'] as const
/** Digits that a number would change, as those of postal codes and phone numbers. */
const code = /^(?:\+\d{7}|0\d)\d*$/
/** Amounts and dates that no type reads, such as `$5`, `12 %` and `1/2/26`. */
const unread =
  /^[-+(]?(?:\p{Sc} ?-?\d[\d.,'’\s]*|\d[\d.,'’\s]*[\p{Sc}%])\)?$|^\d\d?\/\d\d?\/\d\d(?: |$)|^\d\d\.\d\d\.\d\d$|^\d\d?[- ][a-z]{3}[- ]\d{2,4}$/iu

/** What the cells of one column have shown. */
class Evidence {
  readonly column: Column
  readonly index: number
  /** The types and orders that every cell fits, besides the markers. */
  types: readonly TextType[]
  orders: readonly (typeof dateOrders)[number][]
  readonly markers = new Set<string>()
  /** The markers that are unlikely to be meant even in a column of texts. */
  readonly bareMarkers = new Set<string>()
  /** The first line that speaks against plain text. */
  line = 0
  filled = 0
  /** The number of cells that are not plainly text, and of those that are integers of more than 15 digits. */
  typed = 0
  long = 0
  /** The first cell that is plainly text, and the first number with a separator. */
  text: string | undefined
  separated: string | undefined
  hasEmpty = false
  hasCode = false
  needsZone = false
  needsOrder = false
  /** Set once the import has stopped for this column. */
  isAsked = false

  constructor(column: Column, index: number, forms: CellForms) {
    this.column = column
    this.index = index
    const own = column.type === 'number' ? numberTypes : column.type === 'string' ? [] : [column.type]
    this.types = column.origin === 'open' ? openTypes : own
    this.orders = forms.dateOrder ? [forms.dateOrder] : dateOrders
  }

  add(cell: string, line: number, forms: CellForms): void {
    this.filled++
    const isOpen = this.column.origin === 'open'
    if (isOpen && code.test(cell)) this.hasCode = true
    else if (/^\d{16,}$/.test(cell)) this.long++
    if (!/^[-+\d.[{"(\p{Sc}]|^[a-z]{1,9}$/iu.test(cell)) this.types = []
    else if (!this.types.every((type) => this.#fits(cell, type, forms)))
      this.types = this.types.filter((type) => this.#fits(cell, type, forms))
    if (/\d[.,]\d/.test(cell)) this.separated ??= cell
    if (isOpen && this.types.length === 0 && !isTyped(cell)) this.text ??= cell
    else {
      this.typed++
      this.line ||= line
    }
  }

  #fits(cell: string, type: TextType, forms: CellForms): boolean {
    if (this.column.origin === 'open') {
      if (type.endsWith(']') && (cell[0] !== '{' || (/^(number|bigint)/.test(type) && /[{,]0\d/.test(cell))))
        return false
      if (type === 'number[]' ? /[{,]-?\d{16}/.test(cell) : numberTypes.includes(type) && isRounded(cell, 'number'))
        return false
    }
    if (!type.startsWith('date')) return readTyped(cell, type) !== undefined
    if (readTyped(cell, type, forms) !== undefined) return true
    const orders = this.orders.filter((dateOrder) => readTyped(cell, type, { dateOrder, timeZone: 'UTC' }))
    if (orders.length === 0) return false
    this.orders = orders
    this.needsZone ||= !readTyped(cell, type, { ...forms, dateOrder: orders[0] })
    this.needsOrder ||= !readTyped(cell, type, { ...forms, timeZone: 'UTC' })
    return true
  }
}

function isTyped(cell: string): boolean {
  if (!/^[-+\d.[{(\p{Sc}]/u.test(cell)) return cell.length > 1 && readTyped(cell, 'boolean') !== undefined
  const fits = (type: TextType): boolean =>
    dateOrders.some((dateOrder) => readTyped(cell, type, { dateOrder, timeZone: 'UTC' }) !== undefined)
  return unread.test(cell) || openTypes.some(fits)
}

interface Finding {
  readonly evidence: Evidence
  readonly seen: string
  readonly type?: string | undefined
  readonly nulls?: readonly string[]
  /** What only the user can decide. */
  readonly questions?: readonly string[]
}

export interface SurveyPlan {
  readonly header: readonly string[]
  /** The columns to watch, by their places in the header. */
  readonly columns: ReadonlyMap<number, Column>
  /** The places of the columns that are known not to be text. */
  readonly typed: readonly number[]
  readonly forms: CellForms
  readonly delimiter: string
}

export class ColumnSurvey {
  readonly #plan: SurveyPlan
  readonly #all: Evidence[]
  /** Once the first records have raised no doubt, only these columns can raise one by more than a marker or an empty cell. */
  #undecided: ReadonlySet<Evidence> | undefined
  #hasEmptyForNull = false

  constructor(plan: SurveyPlan) {
    this.#plan = plan
    this.#all = Array.from(plan.columns, ([index, column]) => new Evidence(column, index, plan.forms))
  }

  /** `cells` has null for each cell of `written` that is missing. */
  observe(written: Cells, cells: Cells, line: number, isQuoted: (index: number) => boolean): void {
    const { forms, typed } = this.#plan
    this.#hasEmptyForNull ||= typed.some((index) => written[index] === '')
    for (const evidence of this.#all) {
      const { index, column } = evidence
      const cell = cells[index]
      if (cell === null) {
        if (written[index] !== '' || column.field !== undefined) continue
        evidence.hasEmpty = true
        evidence.line ||= line
      } else if (cell === undefined || cell === '') continue
      else if (cell.length <= 4 && nullMarker.test(cell)) {
        evidence.markers.add(cell)
        if ((cell === 'NULL' || cell === 'NA') && !isQuoted(index)) evidence.bareMarkers.add(cell)
        evidence.line ||= line
      } else if (this.#undecided?.has(evidence) ?? (column.origin === 'open' || evidence.types.length > 0)) {
        const text = cell.trim()
        if (text !== '') evidence.add(text, line, forms)
      }
    }
  }

  /** The stop that prints the flags to pass, if any column needs one. */
  problem(): Problem | undefined {
    const findings = this.#all.flatMap((evidence) => this.#findingOf(evidence) ?? [])
    if (findings.length === 0) {
      const isUndecided = ({ column, filled, types }: Evidence): boolean =>
        column.origin === 'open' ? filled === 0 : types.includes('grouped-decimal-comma') && this.#decimalMark() !== '.'
      this.#undecided = new Set(this.#all.filter(isUndecided))
      return undefined
    }
    for (const { evidence } of findings) evidence.isAsked = true
    this.#undecided = undefined
    const { header, forms } = this.#plan
    const nameOf = ({ evidence }: Finding): string => header[evidence.index].trim()
    const added = findings.flatMap((one) => (one.type === undefined ? [] : [[nameOf(one), one.type]]))
    const nulls = findings.flatMap((one) => one.nulls ?? [])
    const dated = findings
      .map(({ evidence }) => evidence)
      .filter(({ needsOrder, types }) => needsOrder && types.length > 0)
    const orders = dateOrders.filter((order) => dated.every((one) => one.orders.includes(order)))
    const flags = [
      added.length > 0 &&
        `--types ${shellWord([...(forms.types ?? []), ...added].map((pair) => pair.join(':')).join())}`,
      nulls.length > 0 && `--null ${shellWord([...new Set([...(forms.nulls ?? []), ...nulls])].join())}`,
      orders.length === 1 && `--date-order ${orders[0]}`,
    ].filter(Boolean)
    const advice = [
      ...(flags.length > 0
        ? [`pass ${flags.join(' ')}, with the type string for any column that is to stay as it is`]
        : []),
      ...findings.flatMap((one) => one.questions?.map((text) => `for ${quoted(nameOf(one))}, ${text}`) ?? []),
      ...(dated.length > 0 && orders.length !== 1 ? [orderAdvice] : []),
    ]
    const [first] = findings
    return fatal(first.evidence.line, `the column ${quoted(nameOf(first))} ${first.seen}`, advice.join('; '))
  }

  #findingOf(evidence: Evidence): Finding | undefined {
    const { column, filled, markers } = evidence
    const isOpen = column.origin === 'open'
    const isCode = isOpen && (evidence.hasCode || evidence.long === filled)
    const types = isCode ? [] : this.#readingsOf(evidence)
    if (types.length === 0)
      return column.type === 'string'
        ? textFinding(evidence, isCode, this.#showsNulls() ? [] : [...evidence.bareMarkers])
        : undefined
    const nulls = [...markers]
    const [type, other] = types
    if (other !== undefined) {
      const { separated = '{}' } = evidence
      const choices = types.map((one) => `${one} if ${separated} is ${JSON.stringify(readTyped(separated, one))}`)
      return { evidence, seen: 'can be read in two ways', nulls, questions: [`add the type ${choices.join(', or ')}`] }
    }
    const questions = evidence.needsZone && type.startsWith('date') ? [zoneAdvice] : []
    const noun = type.endsWith(']')
      ? 'an array'
      : numberTypes.includes(type)
        ? 'a number'
        : type === 'json'
          ? 'JSON'
          : `a ${type}`
    if (isOpen) return { evidence, seen: `looks like ${noun}, and has no type`, type, nulls, questions }
    if (type !== column.type) return { evidence, seen: `has ${formOfType(type)}`, type, nulls }
    if (nulls.length > 0) return { evidence, seen: `has ${nulls[0]} in place of ${noun}`, nulls, questions }
    if (questions.length > 0) return { evidence, seen: 'has times without a zone', questions }
    if (evidence.needsOrder) return { evidence, seen: 'has dates whose day and month could be swapped' }
    return evidence.isAsked ? { evidence, seen: `has ${formOfType(type)}`, type } : undefined
  }

  /** Whether the flags, or a column that is not text, show how the file writes null. Any other marker in a text is then text. */
  #showsNulls(): boolean {
    const shows = ({ filled, types, hasCode, hasEmpty, markers }: Evidence): boolean =>
      filled > 0 && types.length > 0 && !hasCode && (hasEmpty || markers.size > 0)
    return this.#plan.forms.nulls !== undefined || this.#hasEmptyForNull || this.#all.some(shows)
  }

  /** The types that fit a column and give different values. */
  #readingsOf({ types, separated }: Evidence): readonly TextType[] {
    if (types[0] === 'json' && types.includes('string[]')) return ['json', 'string[]']
    const numbers = types.filter((type) => numberTypes.includes(type))
    if (numbers.length === 0 || separated === undefined) return types.slice(0, 1)
    const [point, comma] = [false, true].map((is) => numbers.find((type) => type.endsWith('comma') === is))
    if (!point || !comma || numberJson(separated, point) === numberJson(separated, comma)) return [numbers[0]]
    const mark = this.#decimalMark(separated.includes('.'))
    return mark === '.' ? [point] : mark === ',' ? [comma] : [point, comma]
  }

  /** The decimal mark that the other columns prove. Without one, a point is decimal unless semicolons separate the cells. */
  #decimalMark(hasPoint = true): '.' | ',' | undefined {
    const given = [...(this.#plan.forms.types?.values() ?? [])]
      .filter((type) => type.endsWith('comma'))
      .map((type) => [type])
    const columns = [...given, ...this.#all.map(({ types }) => types.filter((type) => numberTypes.includes(type)))]
    const proves = (isComma: boolean): boolean =>
      columns.some((types) => types.length > 0 && types.every((type) => type.endsWith('comma') === isComma))
    if (proves(true) !== proves(false)) return proves(true) ? ',' : '.'
    return hasPoint && !proves(true) && this.#plan.delimiter !== ';' ? '.' : undefined
  }
}

/** What stops a column that no other type fits. */
function textFinding(evidence: Evidence, isCode: boolean, nulls: readonly string[]): Finding | undefined {
  const { column, text, hasEmpty } = evidence
  const type = hasEmpty ? 'optional' : 'string'
  const stored = column.field?.types ?? []
  if (stored.length > 1) return { evidence, seen: `has the types ${stored.join(' and ')} in the keyspace`, type, nulls }
  if (column.origin === 'open' && !isCode && 2 * evidence.typed > evidence.filled) {
    const seen =
      text === undefined ? 'has amounts or dates that no type reads' : `is not plainly text, but has ${quoted(text)}`
    const questions = text === undefined ? [] : [`name ${quoted(text)} in --null instead if it marks a missing value`]
    return { evidence, seen, type, nulls, questions }
  }
  if (hasEmpty) return { evidence, seen: 'has empty cells, and has no type', type, nulls }
  if (nulls.length > 0) return { evidence, seen: `has ${nulls[0]}, which may mark a missing value`, nulls }
  return evidence.isAsked ? { evidence, seen: 'begins with cells that are not text', type } : undefined
}

function quoted(text: string): string {
  return JSON.stringify(text.slice(0, 60))
}
