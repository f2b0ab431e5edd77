/**
 * Import of LMDB 0.9 files written by LMDB's own tools, versioned LMDB values, and LevelDB sources that are damaged or
 * in use.
 */

import assert from 'node:assert/strict'
import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { openLmdb } from '@orbitkv/transfer'
import { open as openPackage } from 'lmdb'
import { asBytes, contents, type Entries, fillLevel, someEntries, sorted } from '../../../foreign-folders-suite.ts'
import { runInProcess } from '../../../in-process.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-foreign-'))
after(() => rmSync(folder, { recursive: true }))
const load = (line: string) => runInProcess(['import', ...line.split(' ')], { folder })
const skip = spawnSync('mdb_load', ['-V']).error === undefined ? false : 'mdb_load is not installed (lmdb-utils)'

function mdbLoad(env: string, entries: Iterable<readonly [string, string]>, header = ''): void {
  mkdirSync(join(folder, env), { recursive: true })
  const lines = [...entries].flat().map((text) => ` ${Buffer.from(text, 'latin1').toString('hex')}\n`)
  const input = `VERSION=3\nformat=bytevalue\n${header}type=btree\nmapsize=67108864\nHEADER=END\n${lines.join('')}DATA=END\n`
  execFileSync('mdb_load', [join(folder, env)], { input })
}

test('LMDB 0.9: main and named databases are imported separately', { skip }, async () => {
  const entries = someEntries(3000, 1)
  const main: Entries = new Map([['looks named', '\x01'.repeat(48)]])
  mdbLoad('v1', main)
  mdbLoad('v1', entries, 'database=users\n')
  assert.match((await load('v1 --data main')).stdout, /imported 1 of 1 .*not imported: the named database users/s)
  assert.deepEqual(await contents(join(folder, 'main')), sorted(main))
  assert.match((await load('v1 --database users --data users')).stdout, /not imported: the main database/)
  assert.deepEqual(await contents(join(folder, 'users')), sorted(entries))

  const source = await openLmdb('v1', join(folder, 'v1'), 'users')
  const pages = source.pages(Buffer.from(sorted(entries)[9]![0], 'latin1'))[Symbol.asyncIterator]()
  assert.equal((await pages.next()).value[0].key.toString('latin1'), sorted(entries)[10]![0])
  mdbLoad('v1', [['new', '1']])
  await assert.rejects(pages.next(), /written to during the import/)
  await source.close()
  truncateSync(join(folder, 'v1', 'data.mdb'), 50_000)
  assert.match((await load('v1 --database users --data cut')).stderr, /the file ends before.*cli\.source_failed/)
})

test('LMDB 0.9: each duplicate value of a key is reported', { skip }, async () => {
  const values = (key: string, count: number) => Array.from({ length: count }, (_, i) => [key, `${1000 + i}`] as const)
  for (const [name, flags] of Object.entries({ sorted: 'dupsort=1\n', fixed: 'dupsort=1\ndupfixed=1\n' })) {
    mdbLoad('dups', [...values('a', 3), ...values('b', 2000), ...values('c', 1)], `database=${name}\n${flags}`)
    assert.match((await load(`dups --database ${name} --on-error skip --data ${name}`)).stdout, /3 of 2,004/)
    assert.deepEqual((await contents(join(folder, name))).flat(), ['a', '1000', 'b', '1000', 'c', '1000'])
  }
})

test('values written with useVersions lose only their version', async () => {
  const root = openPackage<Buffer, Buffer>({ path: join(folder, 'versions'), useVersions: true, ...asBytes })
  const [key, value] = [Buffer.from('key'), Buffer.from('a value of some length')]
  await root.put(key, value, 5)
  await root.openDB('with', { ...asBytes, useVersions: true }).put(key, value, 6)
  await root.openDB('without', { ...asBytes, useVersions: false }).put(key, value)
  await root.close()
  for (const name of ['root', 'with', 'without']) {
    const { stdout } = await load(`versions --data ${name}${name === 'root' ? '' : ` --database ${name}`}`)
    assert.equal(stdout.includes('version numbers'), name !== 'without', stdout)
    assert.deepEqual(await contents(join(folder, name)), [[`${key}`, `${value}`]])
  }
})

test('a LevelDB source is left untouched, and damage to any of its files is reported', async () => {
  const path = join(folder, 'level')
  const entries: Entries = new Map(Array.from({ length: 20_000 }, (_, i) => [`user:${i}`, `value ${i} `.repeat(5)]))
  await (await fillLevel(path, entries)).close()
  // Reopening makes LevelDB flush its log to a table file, so only the following write is in the new log.
  const level = await fillLevel(path, new Map([['late', 'x'.repeat(100_000)]]))
  await level.close()
  const files = () => readdirSync(path).map((name) => [name, readFileSync(join(path, name))] as const)
  const before = files()
  assert.match((await load('level --data whole')).stdout, /imported 20,001 of 20,001/)
  assert.deepEqual(files(), before)

  const checked = before.filter(([name]) => /\.ldb|\.log|MANIFEST/.test(name))
  assert.equal(checked.length, 3)
  for (const [name, bytes] of checked) {
    const copy = join(folder, `bad-${name}`)
    cpSync(path, copy, { recursive: true })
    const middle = bytes.length >> 2
    writeFileSync(join(copy, name), bytes.with(middle, bytes[middle]! ^ 1))
    const { code, stderr } = await load(`bad-${name} --data damaged`)
    assert.equal(code, 7)
    assert.match(stderr, new RegExp(`${name}: checksum mismatch at byte`))
  }
  truncateSync(join(path, checked.find(([name]) => name.endsWith('.log'))![0]), 50_000)
  assert.match((await load('level --data torn')).stdout, /20,000 of 20,000.*ends with an incomplete write/s)
})

test('a LevelDB that another process has open is refused', async (context) => {
  const script = `new (require('classic-level').ClassicLevel)(process.argv[1]).open().then(() => console.log(setInterval(() => {}, 1e3) && 'open'))`
  const holder = spawn(process.execPath, ['-e', script, join(folder, 'held')], { cwd: import.meta.dirname })
  context.after(() => holder.kill())
  await once(holder.stdout, 'data')
  assert.match((await load('held --data held-copy')).stderr, /held is open in another process.*cli\.source_in_use/)
})
