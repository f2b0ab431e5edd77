/** The oracle of generated programs: a table of JSON documents in SQLite, which answers the queries of indexes in SQL. */

import { DatabaseSync } from 'node:sqlite'

export type Scalar = string | number | null

export interface ModelIndex {
  readonly fields: readonly string[]
  readonly unique: boolean
  readonly multiEntry: boolean
  readonly ignoreCase: boolean
  /** Whether the column `org` leads the index, in its own case. */
  readonly isLocal: boolean
  /** The default of the field `rank`. */
  readonly rank: number | undefined
}

export interface Query {
  readonly prefix: readonly Scalar[]
  readonly bounds: Readonly<Record<string, Scalar>>
  readonly reverse: boolean
}

const operators: Readonly<Record<string, string>> = { gt: '>', gte: '>=', lt: '<', lte: '<=' }

export class SqliteModel {
  readonly #db = new DatabaseSync(':memory:')

  constructor() {
    this.#db.exec('CREATE TABLE records (org TEXT, id INTEGER, doc TEXT, PRIMARY KEY (org, id))')
  }

  get(key: readonly [string, number]): object | undefined {
    const row = this.#db.prepare('SELECT doc FROM records WHERE org = ? AND id = ?').get(...key)
    return row && JSON.parse(row.doc as string)
  }

  /** Applies all writes, or none if one of the indexes would have a duplicate. Undefined deletes a record. */
  write(
    writes: readonly (readonly [readonly [string, number], object | undefined])[],
    indexes: readonly ModelIndex[],
  ): boolean {
    this.#db.exec('BEGIN')
    for (const [key, value] of writes) {
      if (value === undefined) this.#db.prepare('DELETE FROM records WHERE org = ? AND id = ?').run(...key)
      else this.#db.prepare('REPLACE INTO records VALUES (?, ?, ?)').run(...key, JSON.stringify(value))
    }
    const isUnique = !indexes.some((index) => this.hasDuplicate(index))
    this.#db.exec(isUnique ? 'COMMIT' : 'ROLLBACK')
    return isUnique
  }

  hasDuplicate(index: ModelIndex): boolean {
    const sql = `SELECT 1 FROM (${entriesOf(index)}) GROUP BY ${columnsOf(index)} HAVING count(*) > 1`
    return index.unique && this.#db.prepare(sql).get() !== undefined
  }

  /** The keys that a range of an index lists, or one of the keys themselves. */
  list(index: ModelIndex | undefined, { prefix, bounds, reverse }: Query): [string, number][] {
    const columns = index ? columnsOf(index) : ['org', 'id']
    const given = (at: number): string => (index?.ignoreCase && columns[at] !== 'org' ? 'folded(?)' : '?')
    const tests = [
      ...prefix.map((_, at) => `${columns[at]} IS ${given(at)}`),
      ...Object.keys(bounds).map((name) => `${columns[prefix.length]} ${operators[name]} ${given(prefix.length)}`),
    ]
    const order = [...columns, 'org', 'id'].map((column) => `${column} ${reverse ? 'DESC' : 'ASC'}`)
    const sql = `SELECT org, id FROM (${index ? entriesOf(index) : 'SELECT * FROM records'}) WHERE ${['1', ...tests].join(' AND ')} ORDER BY ${order}`
    const rows = this.#db
      .prepare(sql.replaceAll('folded(?)', `(SELECT ${folded('x')} FROM (SELECT ? AS x))`))
      .all(...prefix, ...Object.values(bounds))
    return rows.map(({ org, id }) => [org as string, id as number])
  }
}

function columnsOf({ fields, isLocal }: ModelIndex): string[] {
  return [...(isLocal ? ['org'] : []), ...fields.map((_, at) => `c${at}`)]
}

function folded(value: string): string {
  return `iif(typeof(${value}) = 'text', lower(${value}), ${value})`
}

function entriesOf({ fields, ignoreCase, rank }: ModelIndex): string {
  const doc = rank === undefined ? 'doc' : `json_insert(doc, '$.rank', ${rank})`
  const values = fields.map((field) => (field === 'labels' ? 'label.value' : `json_extract(${doc}, '$.${field}')`))
  const columns = values.map((value, at) => `${ignoreCase ? folded(value) : value} AS c${at}`)
  const labels = fields.includes('labels') ? `, json_each(doc, '$.labels') AS label` : ''
  const present = fields.map((field) => `json_type(${doc}, '$.${field}') IS NOT NULL`)
  return `SELECT DISTINCT org, records.id AS id, ${columns} FROM records${labels} WHERE ${present.join(' AND ')}`
}
