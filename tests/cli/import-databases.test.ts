/** Files that PostgreSQL and SQLite really write give the rows of their tables, with no flag but those that errors advise. */

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { runInProcess } from '@orbitkv/node/in-process'
import { openDatabase, u32 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { mapAll } from '../support/iterables.ts'
import { noPostgres, startPostgres } from '../support/postgres.ts'

const lacksSqlite = spawnSync('sqlite3', ['--version']).status !== 0 && 'sqlite3 is not installed'

const notes = [
  'plain',
  '"Heroes"',
  'Monitor 24"',
  'one\ntwo',
  'one\r\ntwo',
  'a\tb',
  'a,b;c',
  'C:\\new',
  '\\N',
  ' é 🎉 ',
  '',
  null,
]
const rows = notes.map((note, index) => ({ id: index + 1, price: index * 2.5, sold: index % 2 === 0, note }))
/** CSV writes null as an empty cell without quotes, which the advised type `optional` leaves out. */
const withoutEmpty = rows.map(({ note, ...row }) => (note === null ? row : { ...row, note }))

function insertion(quote: (text: string) => string): string {
  const values = rows.map(
    ({ id, price, sold, note }) => `(${id}, ${price}, ${sold}, ${note === null ? null : quote(note)})`,
  )
  return `create table t (id int, price numeric, sold boolean, note text); insert into t values ${values};`
}

/** Imports a file, and adds the flag that names its writer and the printed `--types` when an error asks for them. */
async function load(folder: string, file: string, writer: string, ...flags: string[]): Promise<unknown[]> {
  const args = ['import', file, '--key', 'id', '--keyspace', file, '--key-codec', 'u32', '--data', 'data', ...flags]
  for (let tries = 0; ; tries++) {
    const { code, stderr } = await runInProcess(args, { folder })
    if (code === 0) break
    const types = /pass --types (\S+),/.exec(stderr)?.[1]
    const dialect = new RegExp(`(--[a-z-]+) for [^-]*${writer}`).exec(stderr)?.[1]
    assert.ok(tries < 2 && (types ?? dialect) !== undefined, stderr)
    args.push(...(types === undefined ? [dialect!] : ['--types', types]))
  }
  const db = await openDatabase(join(folder, 'data'))
  return mapAll(db.keyspace(file, { key: u32 }).range(), ({ value }) => value).finally(() => db.close())
}

test('the files of PostgreSQL', { skip: noPostgres }, async (t) => {
  const folder = temporaryFolder(t).path
  const psql = await startPostgres(t)
  psql(insertion((text) => `convert_from('\\x${Buffer.from(text).toString('hex')}', 'UTF8')`))
  for (const [file, options] of [
    ['t.tsv', 'format text'],
    ['t.csv', 'format csv, header'],
    ['quoted.csv', "format csv, header, force_quote *, delimiter ';'"],
  ])
    writeFileSync(join(folder, file), psql(`copy t to stdout (${options})`))
  const types = ['--types', 'id:number,price:number,sold:boolean,note:string']
  assert.deepEqual(
    await load(folder, 't.tsv', 'text format of PostgreSQL', '--columns', 'id,price,sold,note', ...types),
    rows,
  )
  for (const file of ['t.csv', 'quoted.csv'])
    assert.deepEqual(await load(folder, file, 'CSV of PostgreSQL'), withoutEmpty)
})

test('the files of SQLite', { skip: lacksSqlite }, async (t) => {
  const folder = temporaryFolder(t).path
  const table = insertion((text) => `cast(x'${Buffer.from(text).toString('hex')}' as text)`)
  const numbered = (from: typeof withoutEmpty) => from.map((row) => ({ ...row, sold: Number(row.sold) }))
  for (const [file, flags, wanted] of [
    ['t.csv', ['-csv', '-header'], withoutEmpty],
    ['t.tsv', ['-csv', '-header', '-separator', '\t'], withoutEmpty],
    ['t.json', ['-json'], rows],
  ] as const) {
    writeFileSync(join(folder, file), execFileSync('sqlite3', [...flags, ':memory:', `${table} select * from t`]))
    assert.deepEqual(await load(folder, file, 'SQLite'), numbered(wanted), file)
  }
})
