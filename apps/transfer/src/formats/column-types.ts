/** The types that `--types` gives to the columns of a CSV file, and how a cell of each becomes JSON. */

import { cliErrors } from '../errors.ts'

interface Converter {
  /** Takes a trimmed cell that is not empty. Returns undefined if it is not of the type. */
  readonly toJson: (cell: string) => string | undefined
  /** What the cell should have been. */
  readonly expected: string
}

const converters = {
  number: {
    toJson: numberJson,
    expected: 'a number such as 1234.5, without thousands separators (for a decimal comma, use the type decimal-comma)',
  },
  'decimal-comma': {
    toJson: (cell) => (cell.includes('.') ? undefined : numberJson(cell.replace(',', '.'))),
    expected: 'a number such as 1234,5, without thousands separators',
  },
  boolean: {
    toJson: (cell) => (/^(true|yes|1)$/i.test(cell) ? 'true' : /^(false|no|0)$/i.test(cell) ? 'false' : undefined),
    expected: 'true, false, yes, no, 1 or 0',
  },
} satisfies Record<string, Converter>

export type ColumnType = 'string' | keyof typeof converters

const columnTypes: readonly string[] = ['string', ...Object.keys(converters)]

/** Parses the value of `--types`, such as `price:number,sold:boolean`. Throws `cli.flag_invalid`. */
export function parseColumnTypes(given: string): Map<string, ColumnType> {
  const types = new Map<string, ColumnType>()
  // A column's name may contain commas and colons.
  const pair = new RegExp(`(.+?): *(${columnTypes.join('|')}) *(?:,|$)`, 'gys')
  const pairs = [...given.matchAll(pair)]
  for (const [, column, type] of pairs) types.set(column.trim(), type as ColumnType)
  if (pairs.length > 0 && pairs.map(([text]) => text).join('') === given) return types
  const fault = `must list COLUMN:TYPE, where TYPE is one of ${columnTypes.join(', ')}`
  throw cliErrors.flag_invalid({ flag: '--types', given, fault, command: 'import' })
}

/** The JSON of a cell. An empty cell is null, unless it is a string. */
export function cellJson(cell: string, type: ColumnType = 'string'): string | { readonly fault: string } {
  if (type === 'string') return JSON.stringify(cell)
  const text = cell.trim()
  if (text === '') return 'null'
  const { toJson, expected } = converters[type]
  return toJson(text) ?? { fault: `is ${JSON.stringify(text.slice(0, 60))}, not ${expected}` }
}

/** Keeps the digits as written, since a double may not hold them. */
function numberJson(cell: string): string | undefined {
  const parts = /^([+-]?)(\d*)(?:\.(\d*))?(e[+-]?\d+)?$/i.exec(cell)
  if (parts === null || !Number.isFinite(Number(cell))) return undefined
  const [, sign, whole, fraction = '', exponent = ''] = parts
  return `${sign === '-' ? sign : ''}${whole.replace(/^0+/, '') || '0'}${fraction && `.${fraction}`}${exponent}`
}

/** Whether a cell reads as a number. One with a leading zero, such as a postal code, does not. */
export function looksNumeric(cell: string): boolean {
  return /^ *[+-]?(0|[1-9]\d*)([.,]\d+)?(e[+-]?\d+)? *$/i.test(cell)
}

/** Finds the columns whose cells are all numbers or empty. */
export class NumericColumns {
  readonly #header: readonly string[]
  readonly #candidates: Set<number>
  readonly #filled = new Set<number>()
  /** The columns with a comma that cannot be a thousands separator. */
  readonly #withDecimalComma = new Set<number>()

  constructor(header: readonly string[], candidates: readonly number[]) {
    this.#header = header
    this.#candidates = new Set(candidates)
  }

  observe(fields: readonly string[]): void {
    for (const index of this.#candidates) {
      if (!fields[index]) continue
      if (looksNumeric(fields[index])) this.#filled.add(index)
      else this.#candidates.delete(index)
      if (/,(?!\d{3} *$)/.test(fields[index])) this.#withDecimalComma.add(index)
    }
  }

  get advice(): string[] {
    const found = [...this.#candidates].filter((index) => this.#filled.has(index))
    if (found.length === 0) return []
    const types = found
      .slice(0, 20)
      .map((index) => `${this.#header[index].trim()}:${this.#withDecimalComma.has(index) ? 'decimal-comma' : 'number'}`)
      .join(',')
    const argument = /^[\w:,.-]+$/.test(types) ? types : `'${types.replaceAll("'", "'\\''")}'`
    return [`numbers are stored as text; to store them as numbers, import the file with --types ${argument}`]
  }
}
