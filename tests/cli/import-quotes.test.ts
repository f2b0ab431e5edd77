/** What stops an import before its first write: unclear quotes and escapes, and records that would replace others. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { runInProcess } from '@orbitkv/node/in-process'
import { temporaryFolder } from '../support/files.ts'

async function load(t: TestContext, file: string, text: string, ...flags: string[]) {
  const folder = temporaryFolder(t).path
  const write = (content: string) => writeFileSync(`${folder}/${file}`, content)
  write(text)
  const run = (...args: string[]) => runInProcess([...args, '--data', 'data'], { folder })
  const again = (...more: string[]) => run('import', file, '--key', 'id', ...more)
  const { code, stdout, stderr } = await again(...flags)
  const nameOf = async (id: string) => JSON.parse((await run('get', id)).stdout).name
  const keys = async () => (await run('scan', '--keys-only')).stdout
  return { code, said: stdout + stderr, nameOf, again, keys, run, write }
}

test('inch marks are text under any delimiter, also in the header', async (t) => {
  for (const gap of [',', ';', '\t', '|']) {
    const { nameOf } = await load(t, 'goods.csv', `id,name,size "\n1,24" black,24\n2,Plain,3\n`.replaceAll(',', gap))
    assert.equal(await nameOf('1'), '24" black')
  }
})

test('a doubt names the line and the flag before anything is stored, even with --on-error skip', async (t) => {
  for (const [file, cells, line, flag, meant = cells] of [
    ['a.csv', ['"Hello" again', 'Plain'], 3, '--no-quoting'],
    ['a.csv', ['"a, b"', 'Monitor 24"'], 4, '--quoting', ['a, b', 'Monitor 24"']],
    ['a.csv', ['Monitor 24"', '"a, b"'], 4, '--quoting', ['Monitor 24"', 'a, b']],
    ['a.csv', ['"It says \\"\n1, broken"', '\\N'], 4, '--backslash-escapes', ['It says "\n1, broken', null]],
    ['a.csv', ['5\\" pipe', 'Plain'], 3, '--backslash-escapes', ['5" pipe', 'Plain']],
    ['a.tsv', ['"Unclosed', 'Plain'], 3, '--no-quoting'],
    ['a.tsv', ['Plain', '"Heroes"'], 4, '--no-quoting'],
    ['a.tsv', ['"a ""b"""', 'Plain'], 3, '--no-quoting'],
    ['a.tsv', ['Plain', '"a ""b"""'], 4, '--quoting', ['Plain', 'a "b"']],
    ['a.tsv', ['"a\tb"', 'Plain'], 3, '--quoting', ['a\tb', 'Plain']],
    ['a.tsv', ['"Weird', 'Single 12"'], 3, '--no-quoting'],
    ['a.tsv', ['C:\\new', 'Plain'], 3, '--no-quoting'],
    ['a.tsv', ['"two\nlines"', 'C:\\new'], 3, '--quoting', ['two\nlines', 'C:\\new']],
    ['a.tsv', ['a\\tb\\\\', '"Heroes"'], 3, '--backslash-escapes', ['a\tb\\', '"Heroes"']],
  ] as const) {
    const gap = file === 'a.tsv' ? '\t' : ','
    const text = ['name', 'First', ...cells].map((cell, row) => `${row || 'id'}${gap}${cell}\n`).join('')
    const { code, said, again, nameOf, keys } = await load(t, file, text, '--on-error', 'skip')
    assert.deepEqual([code, await keys()], [7, ''], text)
    assert.match(said, new RegExp(`${file}:${line}:1: .* ${flag}`))
    assert.equal((await again(flag)).code, 0)
    assert.deepEqual([await nameOf('2'), await nameOf('3')], meant)
  }
})

test('a flag for a late doubt continues the import, or starts it over if the earlier records change', async (t) => {
  const rows = Array.from({ length: 25_000 }, (_, row) => `${row + 1}\tName\n`).join('')
  for (const [first, course, meant] of [
    ['Plain', /continuing a\.tsv after record 25,001/, 'Plain'],
    ["Ann\\'s", /starting a\.tsv over/, "Ann's"],
  ] as const) {
    const { said, again, nameOf } = await load(t, 'a.tsv', `id\tname\n0\t${first}\n${rows}last\t\\N\n`)
    assert.match(said, /a\.tsv:25003:1/)
    assert.match((await again('--backslash-escapes')).stderr, course)
    assert.deepEqual([await nameOf('0'), await nameOf('last')], [meant, null])
  }
})

test('an oversized cell is refused as a cell, unless --value leaves it out', async (t) => {
  const text = `id,name,blob\n1,{},"${'""'.repeat(4 * MiB + 1)}"\n`
  assert.match((await load(t, 'a.csv', text)).said, /a\.csv:2:\d+: a cell has 4194305 characters/)
  assert.equal((await load(t, 'a.csv', text, '--value', 'name')).code, 0)
})

test('quotes at the start of an escaped TSV file without a header are neither dropped nor kept by a guess', async (t) => {
  const flags = ['--columns', 'name,id', '--backslash-escapes']
  const text = '"Heroes\\n"\t1\n'
  const { code, said } = await load(t, 'a.tsv', text, ...flags)
  assert.equal(code, 7)
  assert.match(said, /a\.tsv:1:1: .*--no-quoting.*--quoting/)
  assert.equal(await (await load(t, 'a.tsv', text, ...flags, '--no-quoting')).nameOf('1'), '"Heroes\n"')
  assert.equal(await (await load(t, 'a.tsv', text, ...flags, '--quoting')).nameOf('1'), 'Heroes\n')
})

test('a malformed quote under --backslash-escapes advises leaving that flag out', async (t) => {
  const text = 'id,name\n1,"C:\\"\n2,"D:"\n'
  assert.match((await load(t, 'a.csv', text, '--backslash-escapes')).said, /leave out --backslash-escapes/)
  assert.equal(await (await load(t, 'a.csv', text)).nameOf('1'), 'C:\\')
})

test('the limit on size applies to a whole row, and to the header', async (t) => {
  const cells = ['a', 'b', 'c'].map((name) => name + '\x01'.repeat(MiB / 4)).join()
  assert.match((await load(t, 'a.csv', `id,a,b,c\n1,${cells}\n`)).said, /a\.csv:2:1: the row has \d+ characters/)
  assert.match((await load(t, 'a.csv', `id,${cells}\n1,a,b,c\n`)).said, /a\.csv:1:1: the header is too large/)
  const name = 'é'.repeat(300_000)
  const { nameOf } = await load(t, 'a.csv', `id,name,more\n1,${name},${'x'.repeat(300_000)}\n`)
  assert.equal(await nameOf('1'), name)
})

test('a repeated key names both lines before anything is stored, and each advised flag works', async (t) => {
  const text = 'id,name\nA1,bolt\nA2,pin\n"A1 ",nut\n'
  const { code, said, keys } = await load(t, 'a.csv', text)
  assert.deepEqual([code, await keys()], [7, ''])
  assert.match(said, /a\.csv:4:1: the key A1 has another value in line 2; .*\{row\}.*--replace.*--on-error skip/)
  assert.equal(await (await load(t, 'a.csv', text, '--exact-keys')).nameOf('A1'), 'bolt')
  assert.equal(await (await load(t, 'a.csv', text, '--replace')).nameOf('A1'), 'nut')
  assert.equal(await (await load(t, 'a.csv', text, '--on-error', 'skip')).nameOf('A1'), 'bolt')
})

test('a resumed import knows the keys of its earlier run', async (t) => {
  const { again, write } = await load(t, 'a.csv', 'id,name\n1,a\n2\n1,b\n')
  write('id,name\n1,a\n2,c\n1,b\n')
  assert.match((await again()).stderr, /continuing.*a\.csv:4:1: the key 1 has another value in line 2/s)
})

test('a key with {row} replaces no other stored value without --replace', async (t) => {
  const { run, write, nameOf } = await load(t, 'a.csv', 'id,name\n')
  const importing = (name: string, ...flags: string[]) => {
    write(`id,name\n1,${name}\n`)
    return run('import', 'a.csv', '--key', '{row}', ...flags)
  }
  assert.deepEqual([(await importing('May')).code, (await importing('May')).code], [0, 0])
  assert.match((await importing('June')).stderr, /a\.csv:2:1: the target has another value under 0000000001.*--replace/)
  assert.equal(await nameOf('0000000001'), 'May')
  await importing('June', '--replace')
  assert.equal(await nameOf('0000000001'), 'June')
})
