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
  const { code, stdout, stderr } = await runInProcess(['import', file, '--key', 'id', ...flags], { folder })
  const nameOf = async (id: string) => JSON.parse((await runInProcess(['get', id], { folder })).stdout).name
  return { code, said: stdout + stderr, nameOf }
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
