/** What is imported or typed gets the types that its keyspace has, and an export with a column for each field keeps them. */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { openShards, serve } from '@orbitkv/http/suite'
import { runInProcess } from '@orbitkv/node/in-process'
import { json, type OrbitDatabase, openDatabase, structured, tuple, u32, utf8 } from 'orbitkv'
import { root, temporaryFolder } from '../support/files.ts'
import { mapAll } from '../support/iterables.ts'

async function prepare(t: TestContext, fill?: (db: OrbitDatabase) => Promise<unknown>) {
  const folder = temporaryFolder(t).path
  const using = async <Result>(use: (db: OrbitDatabase) => Promise<Result>): Promise<Result> => {
    const db = await openDatabase(join(folder, 'data'))
    return use(db).finally(() => db.close())
  }
  if (fill !== undefined) await using(fill)
  const run = (line: string) => runInProcess([...line.trim().split(' '), '--data', 'data'], { folder })
  let files = 0
  /** Resolves to the error, which is empty after a success. */
  async function load(text: string, flags: string, file = `${files++}.${text[0] === '{' ? 'ndjson' : 'csv'}`) {
    writeFileSync(join(folder, file), text)
    const { code, stderr } = await run(`import ${file} ${flags}`)
    return code === 0 ? '' : stderr
  }
  const values = (name: string, definition = {}) =>
    using((db) => mapAll(db.keyspace<Record<string, unknown>>(name, definition).range(), ({ value }) => value))
  return { folder, run, load, using, values }
}

const march = new Date('2026-03-05T10:15:00Z')
const indexes = { byMail: { fields: ['email'], unique: true }, bySeen: { fields: ['lastSeen'] } }
const ada = { id: 'a', email: 'ada@example.org', lastSeen: march, zip: '10115', visits: 1 }
const withAda = (db: OrbitDatabase) => db.keyspace('users', { indexes }).put('a', ada)

test('columns and members take the spelling and the types of the stored fields', async (t) => {
  const { load, values } = await prepare(t, withAda)
  const into = '--key id --keyspace users'
  assert.equal(await load('ID,EMail,Last Seen,zip,visits\nb,,2026-03-05 11:15:00+01,20095,+5\nc,,,"",\n', into), '')
  assert.equal(await load('{"id":"d","Email":null,"last_seen":"2026-03-05T10:15Z","visits":"7"}\n', into), '')
  assert.equal(await load('{"id":"e","email":"e","lastSeen":{"$date":"2026-03-05T10:15:00Z"}}\n', into), '')
  assert.deepEqual((await values('users')).slice(1), [
    { id: 'b', lastSeen: march, zip: '20095', visits: 5 },
    { id: 'c', lastSeen: null, zip: '', visits: null },
    { id: 'd', lastSeen: march, visits: 7 },
    { id: 'e', email: 'e', lastSeen: march },
  ])
})

test('a row is stored in the bytes that the codec gives its record', async (t) => {
  const { load, using } = await prepare(t)
  const types = 'at:date,big:bigint,n:number,ok:boolean'
  const text = 'id,at,big,n,ok,text\na,2026-03-05T10:15Z,-7,09.50,t,[é\\\nb,,,1e21,,\n'
  assert.equal(await load(text, `--key id --keyspace a --types ${types},text:string`), '')
  const raw = { value: { ...utf8, name: 'structured' } }
  assert.deepEqual(await using((db) => mapAll(db.keyspace('a', raw).range(), ({ value }) => value)), [
    structured().encode({ id: 'a', at: march, big: -7n, n: 9.5, ok: true, text: '[é\\' }),
    structured().encode({ id: 'b', at: null, big: null, n: 1e21, ok: null, text: '' }),
  ])
})

test('a file that would escape an index stops before its first write, and each remedy works', async (t) => {
  const cases = [
    [
      'id,mail,lastSeen\nb,b,2026-03-05\n',
      '',
      /no "email", so the index byMail/,
      '--columns id,email,lastSeen --header-line 1',
    ],
    ['id,email\nb,b\n', '', /no "lastSeen".*lastSeen:optional/, '--types lastSeen:optional'],
    ['{"id":"b","email":"b"}\n', '', /no "lastSeen"/, '--types lastSeen:optional'],
    ['id,email,lastSeen\nb,b,2026-03-05\n', '--types lastSeen:string', /"lastSeen" has the type string, and date/, ''],
    [
      '{"id":"b","email":"b"}\n{"id":"c","lastSeen":5}\n',
      '',
      /:2:1: .*has the type number, and date/,
      '--on-error skip',
    ],
    ['id,email,lastSeen\nb,b,2026-03-05\nc,c,2026-03-05 10:00\n', '', /without a zone.*--time-zone/, '--time-zone UTC'],
    ['id,email,lastSeen\nb,b,05/03/2026\n', '', /could be swapped.*dmy if.*mdy if/, '--date-order dmy'],
    ['id,email,lastSeen\nb,b,05/03/2026\nc,c,05/13/2026\n', '', /pass --date-order mdy,/, '--date-order mdy'],
    ['id,email,lastSeen\nb,b,2026-03-05\nc,NULL,NA\n', '', /pass --null NA,/, '--null NA'],
    ['id,email,lastSeen,visits\nb,b,,1\nc,c,,9007199254740993\n', '', /bigint or string/, '--types visits:bigint'],
    [
      'id;email;lastSeen;visits\nb;b;;12.500\n',
      '',
      /number if 12.500 is 12.5, or grouped-decimal-comma if/,
      '--types visits:number',
    ],
    ['id,email,lastSeen\nb,b,\nTotal,,\n', '', /the key Total may be/, '--exact-keys'],
    ['id,email,lastSeen\n4.00638E+12,b,\n', '', /sum or rounding/, '--exact-keys'],
  ] as const
  const { load, values } = await prepare(t, async (db) => {
    for (const at of cases.keys()) await db.keyspace(`users${at}`, { indexes }).put('a', ada)
  })
  for (const [at, [text, flags, message, remedy]] of cases.entries()) {
    const into = `--key id --keyspace users${at}`
    assert.match(await load(text, `${into} ${flags}`), message)
    assert.deepEqual(await values(`users${at}`), [ada])
    assert.equal(await load(text, `${into} ${remedy}`), '')
  }
})

test('into an empty keyspace, every column that is not plainly text is asked about, and the advice gives its values', async (t) => {
  const { load, values } = await prepare(t)
  const columns: [cells: string[], wanted: unknown[]][] = [
    [
      ['NULL', 'NULL', '12.5'],
      [null, null, 12.5],
    ],
    [
      ['1', '+5', '3'],
      [1, 5, 3],
    ],
    [
      ['"1,234.50"', '7', ''],
      [1234.5, 7, null],
    ],
    [
      ['"1 234,50"', '"0,5"', '7'],
      [1234.5, 0.5, 7],
    ],
    [
      ['Yes', 'No', 'No'],
      [true, false, false],
    ],
    [
      ['WAHR', 'FALSCH', ''],
      [true, false, null],
    ],
    [
      ['1', '9007199254740993', '3'],
      [1n, 9007199254740993n, 3n],
    ],
    [
      ['{}', '"{01,NULL}"', '"{""a \\""b""}"'],
      [[], ['01', null], ['a "b']],
    ],
    [
      ['"{{1,2},{3,4}}"', '{}', ''],
      [
        [
          [1, 2],
          [3, 4],
        ],
        [],
        null,
      ],
    ],
    [
      ['"{""a"":{""$date"":""2026-03-05T10:15:00Z""}}"', '[1]', '5'],
      [{ a: march }, [1], 5],
    ],
    [
      ['$5.00', '$7', '$1'],
      ['$5.00', '$7', '$1'],
    ],
    [
      ['1', '2', 'many'],
      ['1', '2', 'many'],
    ],
    [
      ['"NA"', 'NA', 'Peru'],
      ['NA', null, 'Peru'],
    ],
  ]
  for (const [at, [cells, wanted]] of columns.entries()) {
    const text = `id,x\n${cells.map((cell, row) => `k${row},${cell}\n`).join('')}`
    const into = `--key id --keyspace k${at}`
    const error = await load(text, into)
    const [, advised] = /pass (--.*?), with the type/.exec(error) ?? assert.fail(`${cells} ${error}`)
    assert.equal(await load(text, `${into} ${advised.replaceAll("'", '')}`), '')
    assert.deepEqual(
      (await values(`k${at}`)).map(({ x }) => x),
      wanted,
    )
  }
  assert.match(
    await load('id;price;stock\na;19,99;12.500\n', '--key id --keyspace de'),
    /price:decimal-comma,stock:grouped-decimal-comma,/,
  )
  assert.equal(
    await load('id,name,zip,version\na,Ada,01234,1.2.3\nb,7 of 9,10115,1.10.0\n', '--key id --keyspace plain'),
    '',
  )
  assert.equal(await load('id\na\n(1 row)\n', '--key id --keyspace footer'), '')
  assert.deepEqual(await values('footer'), [{ id: 'a' }])
})

test('dates in the quotes of JSON stop an import until they have a type, which fits all records', async (t) => {
  const { load, values } = await prepare(t, (db) => db.keyspace('texts').put('z', { at: 'soon' }))
  const first = '{"id":"a","at":"2026-03-05T10:15:00Z","due":null,"name":"Ada"}\n'
  const text = `${first}{"id":"b","at":"","due":"2026-03-05 10:15","name":"2026-03-05"}\n`
  const into = '--key id --keyspace new'
  assert.match(await load(text, into), /:1:1: .*pass --types at:date,due:date,.*for "due", name the zone/)
  assert.equal(await load(text, `${into} --types at:date,due:date --time-zone UTC`), '')
  assert.deepEqual(await values('new'), [
    { id: 'a', at: march, due: null, name: 'Ada' },
    { id: 'b', at: null, due: march, name: '2026-03-05' },
  ])
  for (const flags of ['', '--keyspace texts', '--keyspace a --types at:string', '--keyspace b --value-codec json'])
    assert.equal(await load(first, `--key id ${flags}`), '')
  assert.deepEqual(await values('a'), [JSON.parse(first)])
  const many = Array.from({ length: 60_000 }, (_, at) => `{"id":"k${at}","at":"2026-03-05"}\n`).join('')
  assert.match(await load(`${many}{"id":"z","at":"soon"}\n`, '--key id --keyspace c'), /pass --types at:string,/)
})

test('a new keyspace that gets Dates records its value codec, so a write under json does not hide them', async (t) => {
  const { load, run, using } = await prepare(t)
  assert.equal(await load('id,at\na,2026-03-05T10:15Z\n', '--key id --keyspace cells --types at:date'), '')
  assert.equal(await load('{"id":"a","at":{"$date":"2026-03-05T10:15:00Z"}}\n', '--key id --keyspace tags'), '')
  for (const name of ['cells', 'tags']) {
    await using((db) => db.keyspace(name, { value: json }).put('b', {}))
    assert.match((await run(`get a --keyspace ${name}`)).stdout, /"\$date": ?"2026-03-05T10:15:00.000Z"/)
  }
})

test('a JSON number among indexed texts is refused, and the advised type keeps its digits', async (t) => {
  const byZip = { indexes: { byZip: { fields: ['zip'] } } }
  const { load, values } = await prepare(t, (db) => db.keyspace('a', byZip).put('a', { zip: '10115' }))
  const text = '{"id":"b","zip":12345678901234567891}\n'
  assert.match(await load(text, '--key id --keyspace a'), /add zip:string to the flag --types/)
  assert.equal(await load(text, '--key id --keyspace a --types zip:string'), '')
  assert.deepEqual(await values('a'), [{ zip: '10115' }, { id: 'b', zip: '12345678901234567891' }])
})

test('the advice holds for cells beyond those that are checked before the first write', async (t) => {
  const { load } = await prepare(t)
  const rows = Array.from({ length: 30_000 }, (_, at) => `k${at},,${at}\n`).join('')
  assert.match(
    await load(`id,sparse,zip\n${rows}z,2.5,01234\n`, '--key id --keyspace a'),
    /--types sparse:number,zip:string,/,
  )
})

test('a resumed import reads its file as it began to, although its own records have arrived', async (t) => {
  const { load, values } = await prepare(t, (db) => db.keyspace('a').batch().put('m1', { n: 1 }).put('m2', {}).commit())
  const rows = ['a', 'z'].flatMap((start) => Array.from({ length: 101 }, (_, at) => `${start}${at},${at}\n`)).join('')
  assert.match(await load(`id,n\n${rows}n1,\nn2\n`, '--key id --keyspace a', 'a.csv'), /has 1 field/)
  assert.equal(await load(`id,n\n${rows}n1,\nn2,\n`, '--key id --keyspace a', 'a.csv'), '')
  assert.deepEqual(
    (await values('a')).filter(({ id }) => `${id}`[0] === 'n'),
    [{ id: 'n1' }, { id: 'n2' }],
  )
})

test('a new keyspace gets no key codec by default unless its keys are plainly text, and tuples follow the stored keys', async (t) => {
  const pairs = { key: tuple() }
  const { load, run, values } = await prepare(t, (db) => db.keyspace('pairs', pairs).put(['acme', 1], {}))
  for (const [text, key] of [
    ['id\n1\n', 'id'],
    ['{"id":1}\n', 'id'],
    ['org,id\nacme,a\n', 'org,id'],
  ])
    assert.match(await load(text, `--key ${key} --keyspace new`), /the keyspace is new.*--key-codec/)
  assert.doesNotMatch((await run('keyspaces')).stdout, /new/)
  assert.equal(await load('id\n1\n', '--key id --keyspace new --key-codec u32'), '')
  assert.deepEqual(await values('new', { key: u32 }), [{ id: 1 }])
  assert.match(
    await load('org,n\n2024,2\n', '--key org --keyspace pairs'),
    /would be \[string\], and the keyspace has \[string, number\]/,
  )
  assert.equal(await load('org,n\n2024,2\n', '--key org,n --keyspace pairs'), '')
  assert.equal(await load('{"org":2024,"n":"3"}\n', '--key org,n --keyspace pairs'), '')
  assert.equal((await run('scan --keyspace pairs --keys-only --prefix 2024')).stdout, '["2024",2]\n["2024",3]\n')
})

test('typed keys and bounds get the types of their place', async (t) => {
  const { run } = await prepare(t, async (db) => {
    const more = { byZip: { fields: ['zip', 'lastSeen'] }, byVisits: { fields: ['visits'] } }
    const users = db.keyspace<object>('users', { indexes: { ...indexes, ...more } as never })
    await users.put('a', ada)
    await users.put('b', { email: null, lastSeen: new Date('2025-06-01'), zip: '10115', visits: 'many' })
    await db.keyspace('pairs', { key: tuple(), partitioned: true }).put(['2024', 7], {})
    await db.keyspace('singles', { key: tuple() }).put(['7'], 1)
  })
  const answer = async (line: string) => {
    const { stdout, stderr } = await run(line)
    return stdout + stderr
  }
  const scan = (flags: string) => answer(`scan --keyspace users --keys-only --index ${flags}`)
  assert.equal(await scan('bySeen --lt 2026-01-01'), 'b\n')
  assert.equal(await scan('byZip --prefix 10115 --gte 2026-01-01'), 'a\n')
  assert.equal(await scan('byZip --gte ["10115","2026-01-01"]'), 'a\n')
  assert.equal(await scan('byMail --prefix null'), 'b\n')
  assert.equal(await scan('byVisits --prefix many'), 'b\n')
  assert.equal(await scan('byVisits --prefix [1]'), 'a\n')
  assert.match(await scan('byVisits --prefix 1'), /number and string are stored here; write \[1\] or \["1"\]/)
  assert.match(await scan('bySeen --lt 2026'), /is not a date such as/)
  assert.match(await scan('bySeen --lt 2026-01-01T10:00'), /with its zone/)
  assert.match(await scan('byZip --prefix [10115]'), /write "10115"/)
  assert.equal(await answer('get --keyspace singles 7'), '1\n')
  assert.match(await answer('export - --format ndjson --keyspace pairs --prefix 2024'), /"key":\["2024",7\]/)
  assert.match(await answer('put --keyspace pairs acme,500 {}'), /several elements here; write it as in \["2024",7\]/)
  assert.match(await answer('put --keyspace pairs ["2024","8"] {}'), /write 8/)
  assert.match(await answer('put --keyspace pairs ["2024","settings"] {}'), /^stored/)
  assert.match(await answer('put --keyspace pairs ["2024",9] Ada'), /double quotes, not "Ada"/)
})

/** The cells of a file as a spreadsheet with this list separator splits it. */
function cellsOf(file: string, separator: string): string[] {
  const cell = new RegExp(`(?:"((?:[^"]|"")*)")?([^${separator}\\r\\n]*)(?:${separator}|\\r\\n?|\\n)`, 'g')
  return Array.from(file.replace('\ufeff', '').matchAll(cell), ([, quoted = '', rest]) => quoted + rest)
}

for (const seed of seedsFor('export-table', { kept: [], fresh: 3 }))
  test(`an export has no formula under either separator, and imports again with its types, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const pick = random.pick.bind(random)
    const pieces = [...`;;,"'=+-@ \n\r\ta7é`, 'null', '\\N', '2026-03-05']
    const text = () => Array.from({ length: pick([0, 1, 2, 3, 6]) }, () => pick(pieces)).join('')
    const kinds = [
      text,
      text,
      () => -random.uint32() / 8,
      () => BigInt(random.uint32()) ** 3n,
      () => new Date(random.uint32()),
      () => pick([true, false]),
    ]
    const any = () =>
      pick([...kinds, () => pick([undefined, Number.NaN, -0, '\0', [text()], { a: new Set([text()]) }])])()
    const fields = [...kinds, any].map((make, at) => [at === 0 ? 'key' : text(), make, pick([0, 1, 2])] as const)
    const records = new Map<string, object>()
    for (let row = 0; row < 60; row++) {
      const present = fields.filter(([, , gaps]) => gaps < 2 || pick([true, false]))
      records.set(
        text(),
        Object.fromEntries(present.map(([name, make, gaps]) => [name, gaps && pick([true, false]) ? null : make()])),
      )
    }
    const { folder, run, using } = await prepare(t, async (db) => {
      for (const [key, value] of records) await db.keyspace('a').put(key, value, pick([{}, { ttl: 3_600_000 }]))
    })
    const entries = (name: string) =>
      using(async (db) => {
        const found = await Promise.all([...records.keys()].map((key) => db.keyspace(name).getEntry(key)))
        return found.map((entry) => [entry!.value, entry!.expiresAt])
      })
    for (const [name, flag] of [
      ['table', ' --table'],
      ['whole', ''],
    ]) {
      await run(`export ${name}.csv --keyspace a${flag}`)
      const file = readFileSync(join(folder, `${name}.csv`), 'utf8')
      const formulas = [',', ';']
        .flatMap((separator) => cellsOf(file, separator))
        .filter((cell) => /^ *[=+\-@]/.test(cell))
      assert.deepEqual(
        formulas.filter((cell) => !/^-[\d.]+$/.test(cell)),
        [],
      )
      const { code, stderr } = await run(`import ${name}.csv --keyspace ${name}`)
      assert.equal(code, 0, stderr)
      assert.deepEqual(await entries(name), await entries('a'))
    }
  })

test('the golden table loads, also as a spreadsheet saves it, and is written again', async (t) => {
  const golden = readFileSync(join(root, 'fixtures/export-v2/shops-table.csv'), 'utf8')
  const { load, run, values } = await prepare(t)
  const wanted = [
    { city: 'Ghent', opened: new Date(0), zip: '9000' },
    { city: '=Köln', opened: null, staff: 3 },
  ]
  assert.equal(await load(golden, ''), '')
  assert.deepEqual(await values('shops', { key: u32 }), wanted)
  assert.equal(`\ufeff${(await run('export - --format csv --keyspace shops --table')).stdout}`, golden)
  assert.equal(await load(golden.replaceAll(',', ';'), '--keyspace saved'), '')
  assert.deepEqual(await values('saved', { key: u32 }), wanted)
  assert.match(await load(golden.replace('city', 'town'), '--keyspace renamed'), /"town" has no type/)
  assert.equal(await load(golden.replace('city', 'town'), '--keyspace renamed --types town:string'), '')
})

test('--partition exports one tenant of every keyspace, at one snapshot of a server', async (t) => {
  const folder = temporaryFolder(t).path
  const { url } = await serve(t, await openShards(t, 2))
  const db = await openDatabase(url)
  t.after(() => db.close())
  const [from, to] = ['from', 'to'].map((name) =>
    db.keyspace<number, [string, number]>(name, { key: tuple(), partitioned: true }),
  )
  await db.keyspace('settings').put('2024', 1)
  await from.put(['other', 0], -1)
  const move = (n: number) =>
    db.transact(async (tx) => [from, to].map((keyspace) => keyspace.in(tx).put(['2024', 0], n)))
  await move(0)
  let isExporting = true
  const writing = (async () => {
    for (let n = 1; isExporting; n++) await move(n)
  })()
  const args = ['export', '-', '--format', 'ndjson', '--partition', '2024', '--url', url]
  const outputs = []
  for (let round = 0; round < 5; round++) outputs.push(await runInProcess(args, { folder }))
  isExporting = false
  await writing
  for (const { stdout, stderr } of outputs) {
    const [one, other, ...rest] = stdout
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    assert.deepEqual(
      [one.keyspace, other.keyspace, one.key, other.value, rest],
      ['from', 'to', ['2024', 0], one.value, []],
    )
    assert.match(stderr, /not exported: settings, which has no partitions/)
  }
})
