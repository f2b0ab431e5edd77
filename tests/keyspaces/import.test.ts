/** `orbit import` into a typed keyspace stores only keys that its codec can read. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { runInProcess } from '@orbitkv/node/in-process'
import { pack, unpack } from 'msgpackr'
import { type Codec, float64, i32, json, msgpack, open, tuple, u32, u64, u64Big, utf8 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'

const cases: [Codec<unknown>, text: string, keys: unknown[]][] = [
  [u64, '12345678', [12_345_678]],
  [u32, '1234', [1234]],
  [u64Big, '7.0', [7n]],
  [u32, '7.5', []],
  [i32, '-7', [-7]],
  [u64Big, '18446744073709551615', [2n ** 64n - 1n]],
  [float64, '1.5e3', [1500]],
  [json, '7', [7]],
  [u64, '9007199254740993', []],
  [u64, '0x10', []],
  [u32, '-1', []],
  [json, 'ada', []],
  [tuple(), 'ada', []],
  // As MessagePack, the text 7 is the number 55.
  [msgpack({ pack, unpack }), '7', []],
]

for (const [key, text, keys] of cases) {
  test(`${key.name} ${keys.length > 0 ? 'takes' : 'refuses'} ${text}`, async (t) => {
    const folder = temporaryFolder(t).path
    const run = (line: string) => runInProcess([...line.split(' '), '--data', 'data'], { folder })
    writeFileSync(join(folder, 'rows.csv'), `key,value\n${text},a\n`)
    for (const flags of ['--key key --keyspace mapped', '--keyspace plain']) {
      const { code, stderr } = await run(`import rows.csv ${flags} --key-codec ${key.name}`)
      if (keys.length > 0) assert.equal(code, 0, stderr)
      else assert.match(stderr, /does not fit the key codec/)
    }
    const store = await open(join(folder, 'data'), { share: true })
    t.after(() => store.close())
    for (const format of keys.length > 0 ? ['csv', 'ndjson'] : []) {
      await run(`export copy.${format} --keyspace plain`)
      await run(`import copy.${format} --keyspace ${format} --key-codec ${key.name}`)
    }
    await run(`import rows.csv --keyspace shared --key-codec ${key.name}`)
    for (const name of ['mapped', 'plain', 'csv', 'ndjson', 'shared']) {
      const found = Array.from(store.keyspace(name, { key, value: utf8 }).range(), (entry) => entry.key)
      assert.deepEqual(found, keys, name)
    }
  })
}

test('a JSON file that only resembles an export is refused with flags that import it', async (t) => {
  const folder = temporaryFolder(t).path
  const run = (flags: string) =>
    runInProcess(`import rows.ndjson --data data --keyspace rows --key-codec u64${flags}`.split(' '), { folder })
  writeFileSync(join(folder, 'rows.ndjson'), '{"key":"7","value":"a"}\n')
  assert.match((await run('')).stderr, /--key key --value value/)
  assert.equal((await run(' --key key --value value')).code, 0)
  const store = await open(join(folder, 'data'))
  t.after(() => store.close())
  assert.equal(store.keyspace('rows', { key: u64, value: utf8 }).get(7), 'a')
})
