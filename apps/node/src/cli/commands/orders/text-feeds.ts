/** Reads the two delimited formats: an order event CSV with a header, and LOBSTER message files without one. */

import type { Side } from '@orbitkv/orders'
import { formatUnits, parseUnits, tooLarge, tooPrecise } from '@orbitkv/records'
import { findColumn, isBlankRow, isProblem, openTable, type Source, textOf, Window } from '@orbitkv/transfer'
import { shortText } from '../../../text.ts'
import { replayErrors } from './errors.ts'
import { type Feed, type FeedEvent, other } from './feed.ts'

const csvColumns = ['id', 'timestamp', 'price', 'volume', 'action', 'direction']
const lobsterColumns = ['time', 'type', 'order id', 'size', 'price', 'direction']
const csvSides = new Map<string, Side>(Object.entries({ bid: 'buy', buy: 'buy', ask: 'sell', sell: 'sell' } as const))

/**
 * One row, with its cells in the order of the format's columns. Its methods throw `replay.bad_record` for invalid
 * cells.
 */
class Row {
  cells: readonly string[] = []
  line = 0
  readonly #file: string
  readonly #columns: readonly string[]
  /** If the delimiter is not a comma, a comma may be the decimal separator. */
  readonly #allowsDecimalComma: boolean

  constructor(file: string, columns: readonly string[], delimiter: string) {
    this.#file = file
    this.#columns = columns
    this.#allowsDecimalComma = delimiter !== ','
  }

  fail(problem: string): never {
    throw replayErrors.bad_record({ place: `${this.#file}:${this.line}`, problem })
  }

  refuse(index: number, expected: string): never {
    this.fail(`${this.#columns[index]} is "${shortText(Buffer.from(this.cells[index]!))}", expected ${expected}`)
  }

  id(index: number): string {
    const id = this.cells[index]!.replace(/^(\d+)\.0+$/, '$1')
    if (/^[\d.,]+e\+\d+$/i.test(id)) this.refuse(index, 'all its digits; a spreadsheet may have rounded it')
    return /^[!-~]{1,36}$/.test(id) ? id : this.refuse(index, 'up to 36 characters without spaces')
  }

  time(index: number): number {
    const cell = this.cells[index]!
    const time = /^\d{4}-\d\d-\d\d/.test(cell) ? Date.parse(cell) : Number(cell.replace(',', '.') || Number.NaN)
    return Number.isFinite(time) ? time : this.refuse(index, 'a number or an ISO 8601 time')
  }

  units(index: number, scale: number, flag?: string): number {
    let text = this.cells[index]!
    if (this.#allowsDecimalComma && text.includes(',')) {
      if (/^[1-9]\d{0,2},\d{3}$/.test(text))
        this.refuse(index, 'a decimal point, since this comma may separate thousands')
      text = text.replace(',', '.')
    }
    const units = parseUnits(withoutExponent(text), scale)
    if (units >= 0) return units
    if (units === tooLarge)
      this.refuse(
        index,
        `at most ${formatUnits(Number.MAX_SAFE_INTEGER, scale)}${flag ? `; use a coarser ${flag}` : ''}`,
      )
    if (units === tooPrecise) this.refuse(index, `at most ${scale} decimals${flag ? `; use a finer ${flag}` : ''}`)
    return this.refuse(index, 'an unsigned number without thousands separators')
  }
}

/** Expands an exponent by moving the decimal point. R and spreadsheets write 200000000 as 2e+08. */
function withoutExponent(text: string): string {
  const [, whole, fraction = '', exponent = '0'] = /^\+?(\d*)(?:\.(\d*))?(?:e([+-]?\d\d?))?$/i.exec(text) ?? []
  if (whole === undefined || whole + fraction === '') return text
  const point = whole.length + Number(exponent)
  const digits = '0'.repeat(Math.max(0, -point)) + (whole + fraction).padEnd(point, '0')
  return `0${digits.slice(0, Math.max(0, point))}.${digits.slice(Math.max(0, point))}0`
}

export function csvFeed(source: Source, instrument: string, priceScale: number, quantityScale: number): Feed {
  const toEvent = (row: Row): FeedEvent => {
    const about = { order: row.id(0), time: row.time(1) }
    const action = row.cells[4]!.toLowerCase()
    const side = csvSides.get(row.cells[5]!.toLowerCase()) ?? row.refuse(5, 'bid or ask')
    const price = row.units(2, priceScale, '--tick')
    const quantity = row.units(3, quantityScale, '--lot')
    if (action === 'created') return { ...about, type: 'add', instrument, side, price, quantity }
    if (action === 'changed') return { ...about, type: 'change', price, quantity }
    if (action === 'deleted') return { ...about, type: 'delete', isFilled: quantity === 0 }
    return row.refuse(4, 'created, changed or deleted')
  }
  return {
    priceScale,
    quantityScale,
    read: (onEvent) => readRows(source, csvColumns, true, (row) => onEvent(toEvent(row))),
  }
}

export function lobsterFeed(source: Source, instrument: string): Feed {
  const toEvent = (row: Row): FeedEvent => {
    const time = row.time(0)
    const type = row.units(1, 0)
    if (type < 1 || type > 7) row.refuse(1, 'an event type from 1 to 7')
    // Types 5 to 7 are hidden executions, cross trades and halts, which do not change the book.
    if (type > 4) return other
    const about = { order: row.id(2), time }
    const quantity = row.units(3, 0)
    if (type === 3) return { ...about, type: 'delete' }
    if (type !== 1) return { ...about, type: type === 2 ? 'reduce' : 'execute', quantity }
    const direction = Number(row.cells[5]!.replace(',', '.'))
    if (Math.abs(direction) !== 1) row.refuse(5, '1 or -1')
    return {
      ...about,
      type: 'add',
      instrument,
      side: direction === 1 ? 'buy' : 'sell',
      price: row.units(4, 0),
      quantity,
    }
  }
  return {
    priceScale: 4,
    quantityScale: 0,
    read: (onEvent) => readRows(source, lobsterColumns, false, (row) => onEvent(toEvent(row))),
  }
}

async function* readRows(
  source: Source,
  columns: readonly string[],
  hasHeader: boolean,
  onRow: (row: Row) => void,
): AsyncIterable<void> {
  const window = await Window.open((await textOf(source)).blocks)
  const refuse = (problem: string): Error => replayErrors.bad_file({ file: source.name, problem })
  if (window.sample.toString().trim() === '') throw refuse('it is empty')
  const table = await openTable(window, hasHeader ? columns : [], hasHeader ? {} : { columns })
  if ('problem' in table) throw refuse(`line ${table.line} ${table.problem}`)
  const { header, parser, delimiter } = table
  const indexes = columns.map((name) => findColumn(header, name))
  const missing = columns.filter((_, index) => indexes[index]! < 0)
  if (missing.length > 0) throw refuse(`it lacks the columns ${missing.join(', ')}; check --format`)
  const row = new Row(source.name, columns, delimiter)
  let width = hasHeader ? header.length : undefined
  for (; ; await window.more()) {
    for (let parsed = parser.next(window); parsed !== undefined; parsed = parser.next(window)) {
      row.line = parsed.line
      if (isProblem(parsed)) return row.fail(`the row cannot be read: ${parsed.problem}`)
      const { record } = parsed
      if (isBlankRow(record)) continue
      // Skip a title or a header that was added to a LOBSTER file.
      if (width === undefined && record.every((cell) => !cell || /[a-z]{2}/i.test(cell))) continue
      width ??= Math.max(record.length, columns.length)
      if (indexes.some((index) => index >= record.length) || !isBlankRow(record.slice(width)))
        row.fail(`the row has ${record.length} fields instead of ${width}`)
      row.cells = indexes.map((index) => record[index]!.trim())
      onRow(row)
    }
    if (window.final) return
    yield
  }
}
