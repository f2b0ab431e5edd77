/** Files saved by editors and spreadsheets give the same result as a clean file, or an error that names the cause. */

import assert from 'node:assert/strict'
import { mkdtempSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { contents } from '../../../foreign-folders-suite.ts'
import { runInProcess } from '../../../in-process.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-saved-'))
after(() => rmSync(folder, { recursive: true }))

let stores = 0
const utf8 = (text: string) => Buffer.from(text, 'latin1').toString()
const stored = async (data: string) =>
  Object.fromEntries((await contents(join(folder, data))).map(([key, value]) => [utf8(key), utf8(value)]))

async function orbit(line: string, files: Record<string, string | Uint8Array> = {}) {
  for (const [name, content] of Object.entries(files)) writeFileSync(join(folder, name), content)
  const ended = await runInProcess(line.split(' '), { folder })
  return { ...ended, text: ended.stdout + ended.stderr }
}

async function load(name: string, content: string | Uint8Array, flags: string) {
  const data = `store-${stores++}`
  return { data, ...(await orbit(`import ${name} ${flags} --data ${data}`.replace('  ', ' '), { [name]: content })) }
}

const ada = { 7: '{"id":"7","name":"Ada"}' }
const utf16 = Buffer.from('\ufeffid,name\n7,Ada\n', 'utf16le')
const two = { 1: '{"id":1}', 2: '{"id":2}' }

for (const [name, content, expected, flags = '--key id', says = /imported/] of [
  ['cr.csv', 'id,name\r7,Ada\r8,"Gr\race"\r', { ...ada, 8: '{"id":"8","name":"Gr\\race"}' }],
  ['blank-row.csv', 'id,name\n7,Ada\n,\n"",""\n', ada],
  ['spaces-line.csv', 'id,name\n7,Ada\n \n', ada],
  ['semicolons.csv', 'id;name\n7;Ada\n', ada, undefined, /the delimiter is ";"/],
  ['semicolons-row.csv', 'id;name\n7;Ada\n', { '0000000001': ada[7] }, '--key {row}'],
  ['decimal-commas.csv', 'id;n\n1;2,5\n', { '0000000001': '{"id":"1","n":"2,5"}' }, '--key {row}'],
  ['pipes.csv', 'id|name\n7|Ada\n', ada],
  ['excel.csv', 'sep=;\r\nid;name\r\n7;Ada\r\n', ada],
  ['users.tsv', 'id\tname\n7\tAda\n8\t5" pipe\n', { ...ada, 8: '{"id":"8","name":"5\\" pipe"}' }],
  ['users.csv.gz', gzipSync('id,name\n7,Ada\n'), ada],
  ['utf-16.csv', utf16, ada],
  ['utf-16be.csv', Buffer.from(utf16).swap16(), ada],
  ['utf-16-unmarked.csv.gz', gzipSync(utf16.subarray(2)), ada, '--key id --encoding utf-16le'],
  [
    'windows-1252.csv',
    Buffer.from('id,name\n7,Ren\xe9 \x80\n', 'latin1'),
    { 7: 'René €' },
    '--key id --value name --encoding windows-1252',
  ],
  ['empty-headers.csv', 'id,name,,\n7,Ada,,\n', ada],
  ['unnamed.csv', 'id,,\n7,,x\n', { 7: '{"id":"7","column_3":"x"}' }],
  ['title.csv', 'Users,\n\nid,name\n7,Ada\n', ada, undefined, /skipped 2 lines above the header/],
  ['wide-title.csv', 'Users,2026\nid,name\n7,Ada\n', ada, '--key id --header-line 2'],
  ['header-case.csv', ' ID , name\n7,Ada\n', { 7: '{"ID":"7","name":"Ada"}' }],
  ['unused.csv', 'id,name,note\n7,Ada,x\n', { 7: 'Ada' }, '--key id --value name', /--value leaves out note/],
  ['array.json', '[\n{"id":1},\n{"id":2}\n]\n', two],
  ['array.ndjson', '[{"id":1},{"id":2}]', two],
  ['pretty.json', '[\n {\n  "id": 1,\n  "a": "x ]\\" y"\n }\n]', { 1: '{"id":1,"a":"x ]\\" y"}' }],
  ['sequence.json', '{\n "id": 1\n}\n{\n "id": 2\n}\n', two],
  ['cr.ndjson', '{"id":1}\r{"id":2}\r', two],
  ['id64.ndjson', '{"id":9007199254740993}\n', { '9007199254740993': '{"id":9007199254740993}' }],
  [
    'decimal-key.ndjson',
    '{"id":0.12345678901234567891}\n',
    { '0.12345678901234567891': '{"id":0.12345678901234567891}' },
  ],
  ['number-value.ndjson', '{"id":1,"price":19.90}\n', { 1: '19.90' }, '--key id --value price'],
  [
    'typed.csv',
    'id,Price,sold,zip\r\n7, +09.50 ,TRUE,1\r\n8,,no,2\r\n9,-.5E+3,,3\r\n',
    {
      7: '{"id":7,"Price":9.50,"sold":true,"zip":"1"}',
      8: '{"id":8,"Price":null,"sold":false,"zip":"2"}',
      9: '{"id":9,"Price":-0.5E+3,"sold":null,"zip":"3"}',
    },
    '--key id --types id:number,price:number,sold:boolean,zip:string',
    /^imported [^\n]*\n$/,
  ],
  ['german.csv', 'id;n\n7;-2,5\n', { 7: '{"id":"7","n":-2.5}' }, '--key id --types n:decimal-comma'],
  ['headerless.csv', '\ufeff7;Ada\r\n', ada, '--key id --columns id,name'],
  ['renamed.csv', 'Nr,Vorname\n7,Ada\n', ada, '--key id --columns id,name --header-line 1'],
  [
    'escapes.csv',
    'id,name\n1,"a \\"b\\"\nc\\\\"\n2,5\\" x\\,y\\\nz\n3,"C:\\dir ""q"" "\n',
    { 1: 'a "b"\nc\\', 2: '5" x,y\nz', 3: 'C:\\dir "q" ' },
    '--key id --value name --backslash-escapes',
    /^imported [^\n]*\n$/,
  ],
  [
    'nested.json',
    '{"a":"\\"items\\":[","b":[{"items":[5]}],"items":[{"id":1},\n{"id":2}],"c":{}}',
    two,
    '--key id --array items',
  ],
  ['pages.ndjson', '{"d":{"i":[{"id":1}]}}\n{"d":{"i":[]}}\n{"d":{"i":[{"id":2}]}}\n', two, '--key id --array d.i'],
  ['title-row.csv', 'Users\nid;name\n7;Ada\n', { '0000000001': ada[7] }, '--key {row} --header-line 2'],
  ['one-column.csv', 'name\nSmith; John\n', { '0000000001': '{"name":"Smith; John"}' }, '--key {row} --header-line 1'],
  ['excel.txt', Buffer.from('\ufeffid\tname\r\n7\tAda\r\n', 'utf16le'), ada],
  ['marked.csv', '\ufeffid,name\n7,José\n', { 7: 'José' }, '--key id --value name --encoding windows-1252'],
  ['joined.csv', '\ufeffid,name\n\ufeffid,name\n7,Ada\n', ada, undefined, /skipped 1 line with the header again/],
  ['padded.csv', 'id, name\n7, Ada \n8, " G, H"\n', { ...ada, 8: '{"id":"8","name":" G, H"}' }],
  ['unpadded.csv', 'id,name\n7, Ada\n', { 7: '{"id":"7","name":" Ada"}' }],
  ['equal-rows.csv', 'id,name\n7,Ada\n7,Ada\n', ada],
  ['changes.csv', 'id,name\n7,Eve\n7,Ada\n', ada, '--key id --replace'],
  ['spaced-ids.json', '[{"id":"A"},{"id":"A "}]', { A: '{"id":"A"}', 'A ': '{"id":"A "}' }],
  ['map.json', '{\n "1": {\n  "id": 1\n },\n "2" : {"id":2}, "a:": "text"}', { ...two, 'a:': 'text' }, ''],
  ['lists.json', '{"a":[{"id":1}]}', { a: '[{"id":1}]' }, '--array .'],
  ['quoted.tsv', '"id"\t"name"\n7\t"Ada"\n', ada],
  ['whole.json', '{"id":1,"rows":[{}]}', { 1: '{"id":1,"rows":[{}]}' }, undefined, /--array rows/],
] as const) {
  test(`${name} is imported`, async () => {
    const { code, text, data } = await load(name, content, flags)
    assert.equal(code, 0, text)
    assert.match(text, says)
    assert.deepEqual(await stored(data), expected)
  })
}

const skipping = '--key id --on-error skip'
for (const [name, content, flags, message] of [
  ['extra-column.csv', () => 'key,value,note\na,1,hello\n', '', /the column "note" would be lost; .*--key key/],
  [
    'legacy.csv',
    () => Buffer.from('id,name\n7,Ren\xe9\n', 'latin1'),
    '--key id',
    /:2:1: is not UTF-8; .*--encoding windows-1252/,
  ],
  ['escape-header.csv', () => '\x1b[31mid,n\n1,2\n', '--key id', /its columns are \\x1b\[31mid, n/],
  ['data-like-header.csv', () => 'name,kind\nx,id\n', '--key id', /no column id; its columns are name, kind/],
  ['twice.csv', () => 'id,a,a\n', '--key id', /names "a" twice; correct the header/],
  [
    'grouped.csv',
    () => 'id,n\n1,"1,234"\n',
    '--key id --types n:number',
    /:2:3: "n" is "1,234", not a number .*decimal-comma/,
  ],
  ['point.csv', () => 'id;n\n1;1.234\n', '--key id --types n:decimal-comma', /"n" is "1.234", not a number/],
  [
    'no-type.csv',
    () => 'id,n\n',
    '--key id --types n:int',
    /one of string, optional, number, decimal-comma, .*boolean, date, json/,
  ],
  ['no-column.csv', () => 'id,n\n', '--key id --types m:number', /has no column m/],
  ['no-names.csv', () => '7,Ada\n', '--key id', /without a header, pass --columns/],
  ['backslashes.csv', () => 'id,n\n1,"a \\"b\\" c"\n', '--key id', /pass --backslash-escapes/],
  [
    'geo.json',
    () => '{"type":"x","features":[{"id":1},\n{"id":2}]}',
    '--key id',
    /not end on this line; pass --array features/,
  ],
  ['api.json', () => '{\n "data": {"items": [\n {"id":1}]}}', '--key id', /"id" is missing; pass --array data\.items/],
  ['other-path.json', () => '{"items":[{"id":1}]}', `${skipping} --array rows`, /there is no array at rows/],
  ['cut-nested.json', () => '{"items":[{"id":1}],"next":', `${skipping} --array items`, /ends inside a JSON value/],
  ['cut.csv.gz', () => gzipSync('id,name\n7,Ada\n').subarray(0, -6), '--key id', /invalid gzip data/],
  ['book.csv', () => 'PK\x03\x04\x14\0', '--key id', /is not UTF-8; save a workbook/],
  ['unmarked.csv', () => utf16.subarray(2), '--key {row}', /--encoding utf-16le/],
  ['unmarked.ndjson', () => Buffer.from(two[1], 'utf16le'), '--key id', /--encoding utf-16le/],
  ['no-header.csv', () => '6,Bob\n7,Ada\n', '--key {row}', /:1:1: the header has a number.*--columns/],
  ['titled.csv', () => 'Users,,\nid,name,city\n', '--key {row}', /:1:1: this line may be a title.*--header-line/],
  ['map-with-key.json', () => '{"1":{"id":1}}', '--key id', /leave out --key if the file is one object/],
  ['wrapper.json', () => '{"rows":[{"id":1}]}', '', /--array rows and --key .* or --array \./],
  ['objects.json', () => '{"id":1}\n{"id":2}\n', '', /:2:1: has a second object; name the key with --key/],
  ['empty.json', () => '', '--key id', /is empty/],
  ['cut.json', () => '[{"id":1},', skipping, /the JSON array is not closed/],
  [
    'long.csv',
    () => `id,v\n1,"${'a'.repeat(34e6)}\n99,inside\nend"\n2,b`,
    skipping,
    /:2:1: the record is larger than 32/,
  ],
  ['wide.csv', () => `id,v\n1${','.repeat(1e6)}x`, '--key id', /more than 65536 fields/],
  ['deep.ndjson', () => `{"id":1,"v":${'['.repeat(7e6)}${']'.repeat(7e6)}}`, '--key id', /nested more than/],
  ['wide.ndjson', () => `{"id":1,"v":[${'{},'.repeat(1e6)}1]}`, '--key id', /more than 600000 JSON values/],
] as const) {
  test(`${name} is refused`, async () => {
    const { code, stderr } = await load(name, content(), flags)
    assert.ok(code === 2 || code === 7, stderr)
    assert.match(stderr, message)
    assert.ok(!stderr.includes('\x1b'))
  })
}

test('an oversize NDJSON line is one rejected record', async () => {
  const { data, text } = await load('long.ndjson', `{"v":"${'a'.repeat(35e6)}"}\n{"id":2}\n`, skipping)
  assert.match(text, /imported 1 of 2 records/)
  assert.deepEqual(await stored(data), { 2: two[2] })
})

test('a compressed UTF-16 JSON array resumes after a corrected record', async () => {
  const file = (second: string) => gzipSync(Buffer.from(`\ufeff[{"id":1},\n${second}]`, 'utf16le'))
  const { data, stderr } = await load('resumed.json.gz', file('5'), '--key id')
  assert.match(stderr, /:2:1: is JSON but not an object/)
  const { text } = await orbit(`import resumed.json.gz --key id --data ${data}`, { 'resumed.json.gz': file(two[2]) })
  assert.match(text, /continuing resumed\.json\.gz after record 1/)
  assert.deepEqual(await stored(data), two)
})

test('a nested array and a file without a header resume after a corrected record', async () => {
  for (const [name, file, bad, good, flags] of [
    ['resumed.json', (second: string) => `{"d":{"i":[{"id":1},${second}]},"n":2}`, '5', two[2], '--array d.i'],
    ['resumed.csv', (second: string) => `1\n${second}\n`, 'x', '2', '--columns id --types id:number'],
  ] as const) {
    const { data } = await load(name, file(bad), `--key id ${flags}`)
    const { text } = await orbit(`import ${name} --key id ${flags} --data ${data}`, { [name]: file(good) })
    assert.match(text, /imported 2 of 2.*after record 1/s)
    assert.deepEqual(await stored(data), two)
  }
})

test('a comment above a JSON array is refused as what it is', async () => {
  const { text } = await load('comment.json', '// exported by hand on Monday\n[{"id":1}]', '--key id')
  assert.match(text, /comment\.json:1:1: is not JSON \(Unexpected token '\/'\); correct it/)
})

test('a CSV export has no formulas or control characters, and reads back exactly', async () => {
  const cells = ['=1+1', '+1+1', '-1+1', '@SUM(A1)', ' =1', '\t=1', "'=1", "'", '-5', 'a;=1', '\x1b[31m']
  const records = cells.flatMap((key, i) => [
    { key, value: cells.at(i - 1) },
    { key: `k${i}`, value: key },
  ])
  const { data } = await load('formulas.json', JSON.stringify(records), '')
  await orbit(`export safe.csv --data ${data}`)
  const text = readFileSync(join(folder, 'safe.csv'), 'utf8')
  assert.doesNotMatch(text, /(^|,)"?[ \t]*([=+@]|-1)/m)
  assert.ok(text.includes("k0,'=1+1,escaped") && text.includes('k8,-5,utf8') && text.includes(btoa('a;=1')))
  assert.ok(!text.includes('\x1b'))
  await orbit('import safe.csv --data safe')
  assert.deepEqual(await stored('safe'), Object.fromEntries(records.map(({ key, value }) => [key, value])))
})

const plan = (valueBytes: string) =>
  `[workload]\noperations_per_second = 20000\n[data]\nkeys = "1G"\nvalue_bytes = "${valueBytes}"\n`

test('plans and configurations are read with any line ends and in UTF-16', async () => {
  for (const [command, clean] of [
    ['plan saved.toml', plan('1.5KB')],
    ['config show --config saved.toml', '[redis]\nport = 7000\n'],
  ] as const) {
    const expected = await orbit(command, { 'saved.toml': clean })
    assert.equal(expected.code, 0)
    for (const saved of [
      `\ufeff${clean.replaceAll('\n', '\r\n')}`,
      clean.replaceAll('\n', '\r'),
      Buffer.from(`\ufeff${clean}`, 'utf16le'),
      Buffer.from(`${clean}# caf\xe9`, 'latin1'),
    ])
      assert.equal((await orbit(command, { 'saved.toml': saved })).text, expected.text)
  }
})

test('ambiguous, oversize and deeply nested plans and configurations are refused', async () => {
  writeFileSync(join(folder, 'huge.toml'), 'title = "a')
  truncateSync(join(folder, 'huge.toml'), 5e8)
  const files = {
    'comma.toml': plan('1,5KB'),
    'good.toml': plan('1KB'),
    'thousands.toml': plan('1KB').replace('1G', '250.000'),
    'growth.toml': `${plan('1KB')}[growth]\noperations_per_year = 30`,
    'tables.toml': '[[users]]\nname = "a"\n[redis]\nport = [{ a = 1 }]\n[store]\nhistory_ms = [{ a = 1 }]',
    'backslashes.toml': '[persistence.mmap]\ndata_dir = "D:\\new\\table"',
    'short.toml': '[backup]\nkeep = "30 seconds"',
    'ordering.toml': `[orders]\nfile = '${folder}/orders.toml'`,
    'orders.toml': Buffer.from('operators = ["Jos\xe9"]', 'latin1'),
    'deep.json': `${'{"a":'.repeat(2e4)}1${'}'.repeat(2e4)}`,
    'deep.toml': `${'a.'.repeat(2e4)}a = 1`,
    'arrays.toml': `a = ${'['.repeat(2e4)}${']'.repeat(2e4)}`,
    'legacy.toml': Buffer.from('[backup]\ntarget = "caf\xe9"', 'latin1'),
  }
  for (const [line, exit, message] of [
    ['plan thousands.toml', 7, /may separate thousands/],
    ['plan growth.toml', 7, /would be 3000%/],
    ['config check --config tables.toml', 3, /users/],
    ['config check --config backslashes.toml', 3, /control character.*single quotes/],
    ['config check --config short.toml', 3, /at least 1h 0m/],
    ['config check --config ordering.toml', 3, /a value is not UTF-8/],
    ['plan comma.toml', 7, /"1,5KB": has a comma/],
    ['plan good.toml --peak 2,5', 7, /"2,5": has a comma/],
    ['plan deep.json', 7, /nested more than 32/],
    ['plan arrays.toml', 7, /nested/],
    ['plan huge.toml', 7, /larger than 1\.0 MiB/],
    ['config check --config huge.toml', 3, /larger than 1\.0 MiB/],
    ['config check --config deep.toml', 3, /nested more than 32/],
    ['config check --config legacy.toml', 3, /not UTF-8/],
  ] as const) {
    const { code, text } = await orbit(line, files)
    assert.equal(code, exit, text)
    assert.match(text, message)
  }
})

test('a plan may spell out its units', async () => {
  const figures = async (size: string) => (await orbit('plan units.toml', { 'units.toml': plan(size) })).stdout
  for (const size of ['2048 bytes', '2Ki']) assert.equal(await figures(size), await figures('2KiB'))
})

test('markup and control characters from plans and configurations are escaped', async () => {
  const markup = '"<b>x</b> [a](b) \\u001b[31m"'
  const files = {
    'markup.toml': `title = ${markup}\n${plan('1')}[scenarios.${markup}]\nstorage.replicas = 5\n`,
    'escape.toml': `${markup} = 1\n[backup]\ntarget = ${markup}\n`,
  }
  const { stdout } = await orbit('plan markup.toml --markdown', files)
  assert.ok(stdout.startsWith('# &lt;b&gt;x&lt;/b&gt; \\[a\\](b) \\\\x1b\\[31m: '), stdout)
  assert.doesNotMatch(stdout, /<b>|\[a\]\(/)
  for (const line of ['plan markup.toml', 'plan escape.toml', 'config check --config escape.toml']) {
    const { text } = await orbit(line)
    assert.ok(text.includes('\\x1b[31m') && !text.includes('\x1b'), text)
  }
})

test('a bucket without a backup target gets a note', async () => {
  const bucket = '[persistence.s3]\nbucket = "example"\n'
  const check = (content: string) => orbit('config check --config s3.toml', { 's3.toml': content })
  assert.match((await check(bucket)).text, /note .*no backup\.target is set/)
  assert.doesNotMatch((await check(`${bucket}[backup]\ntarget = "s3://"\n`)).text, /no backup\.target/)
})

test('the headline of a plan with too few nodes gives the number needed', async () => {
  const { stdout } = await orbit('plan --preset orbit-1pb')
  assert.match(stdout, /^orbit-1pb: needs 1,848 nodes of i3en\.2xlarge, .*too low at 100 nodes/)
})
