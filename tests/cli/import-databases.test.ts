/** Files that PostgreSQL and SQLite really write give the rows of their tables, with no flag but those that errors advise. */

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { chmodSync, globSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { runInProcess } from '@orbitkv/node/in-process'
import { openDatabase, u32 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { mapAll } from '../support/iterables.ts'

const [postgresFolder] = globSync('/usr/lib/postgresql/*/bin/initdb').map((path) => join(path, '..'))
const lacksSqlite = spawnSync('sqlite3', ['--version']).status !== 0 && 'sqlite3 is not installed'
const nobody = 65_534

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
/** CSV writes null as an empty cell, which the advised type `optional` leaves out. */
const withoutEmpty = rows.map(({ note, ...row }) => (note ? { ...row, note } : row))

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

test('the files of PostgreSQL', { skip: !postgresFolder && 'PostgreSQL is not installed' }, async (t) => {
  const folder = temporaryFolder(t).path
  chmodSync(folder, 0o777)
  // PostgreSQL refuses to run as root.
  const options = { cwd: folder, stdio: 'pipe', ...(process.getuid?.() === 0 && { uid: nobody, gid: nobody }) } as const
  execFileSync(join(postgresFolder, 'initdb'), ['-D', 'pg', '-E', 'UTF8', '--locale', 'C', '--no-sync'], options)
  const copies = [
    `t to '${folder}/t.tsv'`,
    `t to '${folder}/t.csv' (format csv, header)`,
    `t to '${folder}/quoted.csv' (format csv, header, force_quote *, delimiter ';')`,
  ]
  const table = insertion((text) => `convert_from('\\x${Buffer.from(text).toString('hex')}', 'UTF8')`)
  const input = `${table}\n${copies.map((copy) => `copy ${copy}\n`).join('')}`
  execFileSync(join(postgresFolder, 'postgres'), ['--single', '-F', '-D', 'pg', 'postgres'], { ...options, input })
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
