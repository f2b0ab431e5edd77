/** The types that `--types` gives to the columns of a CSV file, and how a cell of each becomes JSON. */

import { cliErrors } from '../errors.ts'
import type { Cells } from './csv.ts'
import { fatal, type Problem } from './window.ts'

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
    toJson: (cell) => (/^(t|true|yes|1)$/i.test(cell) ? 'true' : /^(f|false|no|0)$/i.test(cell) ? 'false' : undefined),
    expected: 'true, false, t, f, yes, no, 1 or 0',
  },
  json: { toJson: (cell) => (isJson(cell) ? cell.replace(/[\r\n]+/g, ' ') : undefined), expected: 'JSON' },
} satisfies Record<string, Converter>

/** `optional` is a string whose member is left out if the cell is empty. */
export type ColumnType = 'string' | 'optional' | keyof typeof converters

const columnTypes: readonly string[] = ['string', 'optional', ...Object.keys(converters)]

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

/** Most cells need none, and the test takes a fraction of the time of `JSON.stringify`. */
const needsEscapes = /[^ !#-[\]-\ud7ff]/

/** The JSON of a cell. An empty cell is null, unless it is a string. */
export function cellJson(cell: string | null, type: ColumnType = 'string'): string | { readonly fault: string } {
  if (cell === null) return 'null'
  if (type === 'string' || type === 'optional') return needsEscapes.test(cell) ? JSON.stringify(cell) : `"${cell}"`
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

function isJson(cell: string): boolean {
  try {
    JSON.parse(cell)
    return true
  } catch {
    return false
  }
}

interface Evidence {
  readonly index: number
  /** The first line that speaks for a type. */
  line: number
  filled: number
  numbers: number
  booleans: number
  objects: number
  hasEmpty: boolean
  hasDecimalComma: boolean
  /** Whether it has digits that a number would change, as postal codes, phone numbers and long ids do. */
  hasCode: boolean
}

/** Finds the columns that would reach a keyspace as text, although the file may mean something else. It never guesses. */
export class UntypedColumns {
  readonly #header: readonly string[]
  readonly #columns: Evidence[]
  readonly #given: ReadonlyMap<string, ColumnType>
  /** Whether a cell is a whole value, which may be JSON and cannot be left out. */
  readonly #isValue: boolean

  constructor(header: readonly string[], indexes: number[], given: ReadonlyMap<string, ColumnType>, isValue: boolean) {
    const none = { line: 0, filled: 0, numbers: 0, booleans: 0, objects: 0 }
    this.#columns = indexes.map((index) => ({
      index,
      ...none,
      hasEmpty: false,
      hasDecimalComma: false,
      hasCode: false,
    }))
    this.#header = header
    this.#given = given
    this.#isValue = isValue
  }

  observe(cells: Cells, line: number): void {
    for (const column of this.#columns) {
      const cell = cells[column.index]?.trim()
      if (cell === undefined) continue
      if (cell !== '') column.filled++
      if (cell === '') column.hasEmpty = !this.#isValue
      else if (/^(\+|0\d|\d{16})\d*$/.test(cell)) column.hasCode = true
      else if (/^[+-]?(\d[\d.,]*|\.\d+)(e[+-]?\d+)?$/i.test(cell) && !/\.\d+\.\d{1,2}(\.|$)|\.\d{1,2}\./.test(cell)) {
        column.numbers++
        column.hasDecimalComma ||= /,(?!\d{3}([.,]|$))/.test(cell)
      } else if (/^(true|false|TRUE|FALSE|True|False|t|f)$/.test(cell)) column.booleans++
      else if (this.#isValue && /^["[{]/.test(cell) && isJson(cell)) column.objects++
      else continue
      column.line ||= line
    }
  }

  /** The stop that prints the `--types` to pass, if any column needs one. */
  get problem(): Problem | undefined {
    const found = this.#columns.flatMap((column) => {
      const type = likelyType(column)
      return type === undefined ? [] : { name: this.#header[column.index].trim(), type, line: column.line }
    })
    if (found.length === 0) return undefined
    const types = [...this.#given, ...found.map(({ name, type }) => [name, type])].map((pair) => pair.join(':')).join()
    const argument = /^[\w:,.-]+$/.test(types) ? types : `'${types.replaceAll("'", "'\\''")}'`
    const [{ name, type, line }] = found
    const seen =
      type === 'optional'
        ? 'has empty cells'
        : `looks like ${type === 'json' ? 'JSON' : `a ${type.replace('decimal-comma', 'number')}`}`
    return fatal(
      line,
      `the column ${JSON.stringify(name.slice(0, 60))} ${seen}, and has no type`,
      `pass --types ${argument}, with the type string for any column that is to stay as it is`,
    )
  }
}

function likelyType({ filled, numbers, booleans, objects, ...column }: Evidence): ColumnType | undefined {
  if (2 * numbers > filled && !column.hasCode) return column.hasDecimalComma ? 'decimal-comma' : 'number'
  if (2 * booleans > filled) return 'boolean'
  if (2 * objects > filled) return 'json'
  return column.hasEmpty ? 'optional' : undefined
}
