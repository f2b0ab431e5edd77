/** `orbit import` into a typed keyspace encodes keys and values by its codecs, and keeps its indexes. */

import assert from 'node:assert/strict'
import { readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { runInProcess } from '@orbitkv/node/in-process'
import { pack, unpack } from 'msgpackr'
import {
  bytes,
  type Codec,
  float64,
  i32,
  json,
  msgpack,
  type OrbitDatabase,
  open,
  openDatabase,
  tuple,
  u32,
  u64,
  u64Big,
  utf8,
} from 'orbitkv'
import { root, temporaryFolder } from '../support/files.ts'
import { mapAll } from '../support/iterables.ts'
import { startServer } from '../support/orbit.ts'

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
  [tuple(), 'ada', [['ada']]],
  // As MessagePack, the text 7 is the number 55.
  [msgpack({ pack, unpack }), '7', []],
]

for (const [key, text, keys] of cases) {
  test(`${key.name} ${keys.length > 0 ? 'takes' : 'refuses'} ${text}`, async (t) => {
    const folder = temporaryFolder(t).path
    const run = (line: string) => runInProcess([...line.split(' '), '--data', 'data'], { folder })
    writeFileSync(join(folder, 'rows.csv'), `key,value\n${text},a\n`)
    for (const flags of ['--key key --value value --keyspace mapped', '--keyspace plain']) {
      const { code, stderr } = await run(`import rows.csv ${flags} --key-codec ${key.name} --value-codec utf8`)
      if (keys.length > 0) assert.equal(code, 0, stderr)
      else assert.match(stderr, /does not fit the key codec|only its application has the codec/)
    }
    const store = await open(join(folder, 'data'), { share: true })
    t.after(() => store.close())
    for (const format of keys.length > 0 ? ['csv', 'ndjson'] : []) {
      await run(`export copy.${format} --keyspace plain`)
      await run(`import copy.${format} --keyspace ${format} --key-codec ${key.name}`)
    }
    await run(`import rows.csv --keyspace shared --key-codec ${key.name} --value-codec utf8`)
    for (const name of ['mapped', 'plain', 'csv', 'ndjson', 'shared']) {
      const found = Array.from(store.keyspace(name, { key, value: utf8 }).range(), (entry) => entry.key)
      assert.deepEqual(found, keys, name)
    }
  })
}

test('a JSON file that only resembles an export is refused with flags that import it', async (t) => {
  const folder = temporaryFolder(t).path
  const run = (flags: string) =>
    runInProcess(`import rows.ndjson --data data --keyspace rows --key-codec u32${flags}`.split(' '), { folder })
  writeFileSync(join(folder, 'rows.ndjson'), '{"key":"1001","value":"a"}\n')
  assert.match((await run('')).stderr, /--key key --value value/)
  assert.equal((await run(' --key key --value value')).code, 0)
  const store = await open(join(folder, 'data'))
  t.after(() => store.close())
  assert.equal(store.keyspace('rows', { key: u32 }).get(1001), 'a')
})

async function prepare(t: TestContext, files: Record<string, string>, fill?: (db: OrbitDatabase) => Promise<unknown>) {
  const folder = temporaryFolder(t).path
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  const using = async <Result>(use: (db: OrbitDatabase) => Promise<Result>): Promise<Result> => {
    const db = await openDatabase(join(folder, 'data'))
    return use(db).finally(() => db.close())
  }
  if (fill !== undefined) await using(fill)
  const run = (line: string) => runInProcess([...line.split(' '), '--data', 'data'], { folder })
  const pairs = (name: string, definition = {}) =>
    using((db) => mapAll(db.keyspace(name, definition).range(), ({ key, value }) => [key, value]))
  return { folder, run, using, pairs }
}

test('a column that looks typed stops the import before its first write, and the printed types load it', async (t) => {
  const file = 'sku;price;sold;mail;zip;phone;serial;day\ntea;4,5;true;;01234;+441234567;1234567890123456789;1.2.2027\n'
  const { run, pairs } = await prepare(t, { 'a.csv': file })
  const { code, stderr } = await run('import a.csv --key sku --keyspace shop')
  const types = 'price:decimal-comma,sold:boolean,mail:optional,day:date'
  assert.deepEqual([code, await pairs('shop')], [7, []])
  assert.ok(
    stderr.includes(`a.csv:2:1: the column "price" looks like a number, and has no type; pass --types ${types},`),
  )
  await run(`import a.csv --key sku --keyspace shop --types ${types} --date-order dmy`)
  const texts = { zip: '01234', phone: '+441234567', serial: '1234567890123456789' }
  assert.deepEqual(await pairs('shop'), [
    ['tea', { sku: 'tea', price: 4.5, sold: true, day: new Date('2027-02-01'), ...texts }],
  ])
})

test('a cell is encoded by the value codec, or refused', async (t) => {
  const files = { 'a.csv': 'id,n,text,doc\nb,1500,Ghent,"{""a"":1}"\n', 'a.ndjson': '{"id":"c","n":7,"text":"Bonn"}\n' }
  const { run, pairs } = await prepare(t, files, (db) => db.keyspace('visits', { value: u32 }).put('a', 1))
  for (const file of ['a.csv', 'a.ndjson']) {
    await run(`import ${file} --key id --value n --keyspace visits`)
    await run(`import ${file} --key id --value text --keyspace cities`)
  }
  assert.deepEqual(await pairs('visits', { value: u32 }), Object.entries({ a: 1, b: 1500, c: 7 }))
  assert.deepEqual(await pairs('cities'), Object.entries({ b: 'Ghent', c: 'Bonn' }))
  for (const [flags, message] of [
    ['--value text --keyspace visits', /a\.csv:2:\d+: the value "Ghent" does not fit/],
    ['--keyspace visits', /u32 cannot hold a whole record/],
    ['--value doc --keyspace docs', /--types doc:json/],
    ['--keyspace new --key-codec string', /--key-codec string: must be utf8/],
    ['--keyspace visits --key-codec u32', /has the codec utf8/],
  ] as const)
    assert.match((await run(`import a.csv --key id ${flags}`)).stderr, message)
  await run('import a.csv --key id --value doc --keyspace docs --types doc:json')
  assert.deepEqual(await pairs('docs'), [['b', { a: 1 }]])
})

test('the columns of --key are the elements of a tuple, and --prefix selects by elements', async (t) => {
  const files = { 'a.csv': 'org,n\nacme,1\nacme,2\nacme2,1\n', 'a.ndjson': '{"org":"beta","n":1}\n' }
  const definition = { key: tuple<[string, number]>(), partitioned: true }
  const { run, pairs } = await prepare(t, files, (db) => db.keyspace('issues', definition).put(['zeta', 1], {}))
  await run('import a.csv --key org,n --keyspace issues --types n:number')
  await run('import a.ndjson --key org,n --keyspace issues')
  assert.deepEqual((await pairs('issues', definition))[3], [['beta', 1], { org: 'beta', n: 1 }])
  for (const [range, keys] of [
    ['--prefix acme', '["acme",1] ["acme",2]'],
    ['--prefix ["acme",2]', '["acme",2]'],
    ['--gt ["acme",2] --lt zeta', '["acme2",1] ["beta",1]'],
  ]) {
    const { stdout } = await run(`export - --format ndjson --keyspace issues ${range}`)
    assert.equal(stdout.match(/(?<="key":)\[.*?\]/g)?.join(' '), keys)
  }
})

test('a range without --keyspace is refused where only keyspaces have records, and each advised flag works', async (t) => {
  const { run } = await prepare(t, {}, (db) => db.keyspace('issues').put('acme/1', {}))
  const exporting = (flags: string) => run(`export - --format ndjson ${flags}`)
  for (const range of ['--prefix acme', '--gte a']) {
    const { code, stderr } = await exporting(range)
    assert.equal(code, 7)
    assert.match(stderr, /the keyspace issues.*--keyspace.*--plain/)
    assert.match((await exporting(`${range} --keyspace issues`)).stdout, /acme\/1/)
    assert.equal((await exporting(`${range} --plain`)).code, 0)
  }
  await run('put 1 one')
  assert.equal((await exporting('--prefix acme')).code, 0)
})

test('an index with a function is rebuilt after an import into a directory, and refused by a server', async (t) => {
  const definition = { indexes: { byName: { by: (product: { name: string }) => product.name } } }
  const fill = (db: OrbitDatabase) => db.keyspace<{ name: string }>('products', definition).put('p1', { name: 'Tea' })
  const { folder, run, using } = await prepare(t, { 'a.csv': 'id,name\np1,Cup\np2,Pot\n' }, fill)
  assert.equal((await run('import a.csv --key id --keyspace products')).code, 0)
  const names = await using(async (db) => {
    const index = db.keyspace<{ name: string }>('products', definition).index('byName')
    await index.ready()
    return mapAll(index.range(), ({ value }) => value.name)
  })
  assert.deepEqual(names, ['Cup', 'Pot'])
  const server = await startServer(['--data', join(folder, 'data'), '--http-port', '0'])
  t.after(() => server.stop())
  const args = ['import', 'a.csv', '--key', 'id', '--keyspace', 'products', '--url', server.listeners.http.url]
  assert.match((await runInProcess(args, { folder })).stderr, /byName of products.*--data.*cli\.function_index/)
})

test('an export goes into a keyspace only if the codecs agree, and may get another name or partitions', async (t) => {
  const partitioned = { key: tuple(), partitioned: true }
  const { run, pairs } = await prepare(t, {}, async (db) => {
    await db.keyspace('shops', { key: tuple() }).put(['a', 7], new Date(5))
    await db.keyspace('tenants', partitioned).put(['b'], 1)
    await db.keyspace('signed', { key: i32 }).put(1, 1)
  })
  await run('export all.csv')
  await run('export shops.csv --keyspace shops')
  assert.match((await run('import shops.csv --keyspace signed')).stderr, /codec tuple, and those .* have i32/)
  assert.match((await run('import all.csv --keyspace other')).stderr, /several keyspaces/)
  await run('import shops.csv --keyspace tenants')
  assert.deepEqual(await pairs('tenants', partitioned), [
    [['a', 7], new Date(5)],
    [['b'], 1],
  ])
  assert.deepEqual(await pairs('other', { key: tuple() }), [])
})

test('the export of a keyspace whose name and codec were lost gets both back', async (t) => {
  const fill = (db: OrbitDatabase) => db.keyspace('lost-1024', { key: bytes }).put(Uint8Array.of(0, 0, 0, 7), 'x')
  const { run, pairs } = await prepare(t, {}, fill)
  await run('export lost.ndjson --keyspace lost-1024')
  assert.equal((await run('import lost.ndjson --keyspace shops --key-codec u64')).code, 7)
  await run('import lost.ndjson --keyspace shops --key-codec u32')
  assert.deepEqual(await pairs('shops', { key: u32 }), [[7, 'x']])
})

test('an export with keyspaces that is cut anywhere resumes to the same file', async (t) => {
  const { folder, run } = await prepare(t, {}, async (db) => {
    for (const name of ['a', 'b'])
      for (const key of [1, 2]) await db.keyspace(name, { key: u32 }).put(key, { n: 'x\n' })
    await Object(db).store.put('plain', 'x')
  })
  for (const file of ['all.csv', 'all.ndjson']) {
    await run(`export ${file}`)
    const whole = readFileSync(join(folder, file))
    for (let cut = 0; cut < whole.length; cut += 23) {
      rmSync(join(folder, file))
      writeFileSync(join(folder, `${file}.partial`), whole.subarray(0, cut))
      const { stderr } = await run(`export ${file} --resume`)
      assert.deepEqual(readFileSync(join(folder, file)), whole, stderr)
    }
    assert.match((await run(`export ${file} --resume --keyspace a`)).stderr, /cli\.export_changed/)
  }
})

for (const version of ['export-v1', 'export-v2']) {
  test(`the golden files of ${version} load`, async (t) => {
    for (const file of ['shops.csv', 'shops.ndjson']) {
      const golden = readFileSync(join(root, 'fixtures', version, file), 'utf8')
      const { folder, run, pairs } = await prepare(t, { [file]: golden })
      await run(`import ${file}${version === 'export-v1' ? ' --keyspace shops --key-codec u32' : ''}`)
      const wanted = [
        [7, { city: 'Ghent', opened: new Date(0) }],
        [825_241_649, { city: 'Köln' }],
      ]
      assert.deepEqual(await pairs('shops', { key: u32 }), wanted)
      await run(`export again.${file}`)
      if (version === 'export-v2') assert.equal(readFileSync(join(folder, `again.${file}`), 'utf8'), golden)
    }
  })
}
