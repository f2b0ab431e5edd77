/** Files whose quotes are text, and the messages where that is unclear. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { runInProcess } from '@orbitkv/node/in-process'
import { temporaryFolder } from '../support/files.ts'

async function load(t: TestContext, file: string, text: string, ...flags: string[]) {
  const folder = temporaryFolder(t).path
  writeFileSync(`${folder}/${file}`, text)
  const run = (...args: string[]) => runInProcess([...args, '--data', 'data'], { folder })
  const again = (...more: string[]) => run('import', file, '--key', 'id', ...more)
  const { code, stdout, stderr } = await again(...flags)
  const nameOf = async (id: string) => JSON.parse((await run('get', id)).stdout).name
  return { code, said: stdout + stderr, nameOf, again }
}

test('inch marks are text under any delimiter, also in the header', async (t) => {
  for (const gap of [',', ';', '\t', '|']) {
    const { nameOf } = await load(t, 'goods.csv', `id,name,size "\n1,24" black,24\n2,Plain,3\n`.replaceAll(',', gap))
    assert.equal(await nameOf('1'), '24" black')
  }
})

test('unclear quoting names the line and the flag, with which every quote is text', async (t) => {
  for (const [file, first, second, code, message] of [
    ['a.csv', '"Hello" again', 'Plain', 7, /a\.csv:2:\d+: .*--no-quoting/],
    ['a.tsv', '"Unclosed', 'Plain', 7, /a\.tsv:2:\d+: .*--no-quoting/],
    ['a.tsv', '"Hello" again', '"Heroes"', 0, /line 2 .*--no-quoting/],
    ['a.tsv', '"Weird', 'Single 12"', 0, /line 2 .*--no-quoting/],
  ] as const) {
    const text = `id,name\n1,${first}\n2,${second}\n`.replaceAll(',', file === 'a.tsv' ? '\t' : ',')
    const unclear = await load(t, file, text)
    assert.equal(unclear.code, code)
    assert.match(unclear.said, message)
    const { nameOf } = await load(t, file, text, '--no-quoting')
    assert.deepEqual([await nameOf('1'), await nameOf('2')], [first, second])
  }
})

test('an oversized cell is refused as a cell, unless --value leaves it out', async (t) => {
  const text = `id,name,blob\n1,{},"${'""'.repeat(4 * MiB + 1)}"\n`
  assert.match((await load(t, 'a.csv', text)).said, /a\.csv:2:\d+: a cell has 4194305 characters/)
  assert.equal((await load(t, 'a.csv', text, '--value', 'name')).code, 0)
})

test('the summary counts the lines that an open quote has taken, and each advised flag works on the stopped import', async (t) => {
  const text = 'id\tname\n1\tFirst\n2\t"Best of\n3\tThird\n4\tLast\n'
  const skipping = await load(t, 'a.tsv', text)
  assert.match(skipping.said, /--no-quoting.*--on-error skip/)
  assert.match((await skipping.again('--on-error', 'skip')).stdout, /1 rejected.*\n.*cover 3 lines.*--no-quoting/)
  const literal = await load(t, 'a.tsv', text)
  assert.match((await literal.again('--no-quoting')).stdout, /imported 4 of 4/)
  assert.equal(await literal.nameOf('2'), '"Best of')
})

test('the limit on size applies to a whole row, and to the header', async (t) => {
  const cells = ['a', 'b', 'c'].map((name) => name + '\x01'.repeat(MiB / 4)).join()
  assert.match((await load(t, 'a.csv', `id,a,b,c\n1,${cells}\n`)).said, /a\.csv:2:1: the row has \d+ characters/)
  assert.match((await load(t, 'a.csv', `id,${cells}\n1,a,b,c\n`)).said, /a\.csv:1:1: the header is too large/)
  const name = 'é'.repeat(300_000)
  const { nameOf } = await load(t, 'a.csv', `id,name,more\n1,${name},${'x'.repeat(300_000)}\n`)
  assert.equal(await nameOf('1'), name)
})

test('the summary says that trimming may have merged keys, only if a record was replaced', async (t) => {
  const text = 'id,name\nA1,bolt\n"A1 ",nut\n'
  assert.match((await load(t, 'a.csv', text)).said, /trimmed from 1 key field.*--exact-keys/)
  assert.doesNotMatch((await load(t, 'a.csv', text.replace('A1', 'A2'))).said, /trimmed/)
  assert.equal(await (await load(t, 'a.csv', text, '--exact-keys')).nameOf('A1'), 'bolt')
})

test('a note names a line that is valid CSV, but may be the rest of a cell', async (t) => {
  assert.match((await load(t, 'a.csv', 'id,name\n2,"It says \\"\n1, broken"\n')).said, /line 3 may be the rest/)
  assert.doesNotMatch((await load(t, 'a.csv', 'id,name\n1,Monitor 24"\n')).said, /may be the rest/)
})
