/** Generated tables that `psql` writes in each of its forms give the same records, and index ranges give the rows of the same `WHERE`. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { runInProcess } from '@orbitkv/node/in-process'
import { openDatabase, u32 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { mapAll } from '../support/iterables.ts'
import { noPostgres, startPostgres } from '../support/postgres.ts'

const texts = [
  'plain',
  '10115',
  'a,b;c',
  '24" wide',
  'one\ntwo',
  'a\tb',
  'C:\\new',
  ' é 🎉 ',
  '{x}',
  "it's",
  'NULL',
  'NA',
  '',
]
const definition = {
  key: u32,
  indexes: {
    byPlaced: { fields: ['placedAt'] },
    byDay: { fields: ['day'] },
    byTotal: { fields: ['total'] },
    byBig: { fields: ['big'] },
    byPaidZip: { fields: ['paid', 'zip'] },
    byInvoice: { fields: ['invoice'], unique: true },
    byColor: { fields: ['attrs.color'] },
    byTag: { fields: ['tags'], multiEntry: true },
  },
}
const stored = {
  ...{
    id: 0,
    placedAt: new Date(0),
    day: new Date(0),
    total: 1,
    big: 1n,
    paid: true,
    zip: 'D-1',
    note: 'first',
    invoice: 0,
  },
  ...{ attrs: { color: 'none' }, tags: ['none'], scores: [1] },
}
const columns = 'id,placed_at,day,total,big,paid,zip,note,invoice,attrs,tags,scores'

const copy = (options: string, select = columns) => `copy (select ${select} from t) to stdout (${options})`
const withTotal = (expression: string) => columns.replace('total', `${expression} as total`)
const grouped = "to_char(total, 'FM999,999,990.00')"
/** Each has a script, the flags of psql, and the flags that say what the file cannot. */
const forms: Record<string, [script: string, psql: string[], flags: string]> = {
  'plain.csv': [copy('format csv, header'), [], ''],
  'india.csv': [`set timezone = '-05:30'; ${copy("format csv, header, force_quote *, delimiter ';'")}`, [], ''],
  'null.csv': [copy("format csv, header, null 'NULL'"), [], '--null NULL'],
  'text.tsv': [copy('format text'), [], `--backslash-escapes --columns ${columns}`],
  'psql.csv': [
    `select ${columns} from t where note is distinct from '' and note is distinct from 'NULL' and note is distinct from 'NA'`,
    ['--csv'],
    '',
  ],
  'german.csv': [
    `set datestyle = 'German'; ${copy("format csv, header, delimiter ';', null 'NA'", withTotal(`translate(${grouped}, ',.', '.,')`))}`,
    [],
    '--null NA --date-order dmy --types total:grouped-decimal-comma',
  ],
  'local.csv': [
    `set timezone = 'America/New_York'; set datestyle = 'SQL, MDY'; ${copy('format csv, header', withTotal(grouped).replace('placed_at', 'placed_at::timestamp'))}`,
    [],
    '--time-zone America/New_York --date-order mdy --types total:grouped-number',
  ],
  'rows.ndjson': ['select row_to_json(t) from t', ['-A', '-t'], ''],
}

function tableOf(random: Random): string {
  const below = random.below.bind(random)
  const text = () => `'${random.pick(texts).replaceAll("'", "''")}'`
  const list = (item: () => string) => `array[${Array.from({ length: below(4) }, () => (below(9) ? item() : 'null'))}]`
  const rows = Array.from({ length: 60 }, (_, at) => {
    // No time is in an hour that New York has twice, which a time without a zone cannot tell apart.
    const time = new Date(Date.UTC(2025, 0, 1 + below(700), 8) + below(20 * 3_600_000)).toISOString()
    const cells = [
      `'${time.replace('Z', `${below(1000)}Z`)}'`,
      `date '1960-01-01' + ${below(30_000)}`,
      `${below(10 ** (1 + below(9))) - 500} / 100.0`,
      `${2n ** 62n / BigInt(1 + below(2 ** below(31)))}`,
      `${below(2) === 0}`,
      `'${String(below(9000)).padStart(5, '0')}'`,
      text(),
      `${1000 + at}`,
      `jsonb_build_object('color', ${text()}, 'n', ${below(9)})`,
      `${list(text)}::text[]`,
      `${list(() => `${below(99) - 9}`)}::int[]`,
    ]
    return `(${at + 1}, ${cells.map((cell) => (below(6) === 0 ? 'null' : cell))})`
  })
  return `drop table if exists t; create table t (id int, placed_at timestamptz, day date, total numeric(12, 2), big bigint, paid boolean,
    zip text, note text, invoice int unique, attrs jsonb, tags text[], scores int[]); insert into t values ${rows};`
}

test('the tables of PostgreSQL', { skip: noPostgres }, async (t) => {
  const psql = await startPostgres(t)
  const lines = (query: string) => psql(query, '-A', '-t').split('\n').slice(0, -1)
  for (const seed of seedsFor('import-postgres', { kept: [], fresh: 1 })) {
    const random = new Random(seed)
    psql(`set client_min_messages = warning; ${tableOf(random)}`)
    const day = new Date(Date.UTC(2025, 0, 1 + random.below(700))).toISOString().slice(0, 10)
    const ranges = [
      [`byPlaced --gte ${day}`, `placed_at >= '${day}'`],
      [`byPlaced --lt ${day}T12:00:00+02:00`, `date_trunc('milliseconds', placed_at) < '${day}T12:00:00+02:00'`],
      ['byDay --gt 1969-12-31 --lte 2010-06-30', "day > '1969-12-31' and day <= '2010-06-30'"],
      ['byTotal --gte -1.5 --lt 1000', 'total >= -1.5 and total < 1000'],
      ['byBig --gt 9007199254740993', 'big > 9007199254740993'],
      ['byPaidZip --prefix true --gte 04000', "paid and zip >= '04000'"],
      ['byInvoice --lt 1030', 'invoice < 1030'],
      ['byColor --prefix 10115', "attrs ->> 'color' = '10115'"],
      ['byTag --prefix 10115', "'10115' = any (tags)"],
    ]
    const rows =
      lines(`select json_build_array(to_jsonb(t) - 'placed_at', big::text, floor(1000 * extract(epoch from placed_at)),
      1000 * extract(epoch from day)) from t order by id`).map((line) => {
        const [row, big, placedAt, day] = JSON.parse(line)
        return {
          ...row,
          big: big && BigInt(big),
          placedAt: placedAt && new Date(placedAt),
          day: day === null ? day : new Date(day),
        }
      })
    const withoutNulls = (row: object) => Object.fromEntries(Object.entries(row).filter(([, value]) => value !== null))

    for (const [file, [script, psqlFlags, flags]] of Object.entries(forms))
      await t.test(`${file}, seed ${seed}`, async (t) => {
        const folder = temporaryFolder(t).path
        writeFileSync(join(folder, file), psql(script, ...psqlFlags))
        const run = (line: string) => runInProcess([...line.trim().split(/ +/), '--data', 'data'], { folder })
        let db = await openDatabase(join(folder, 'data'))
        await db.keyspace('orders', definition).put(0, stored)
        await db.close()
        const first = await run(`import ${file} --key id --keyspace orders ${flags}`)
        assert.equal(first.code, 0, first.stderr)
        await run('del --keyspace orders 0')

        // An empty keyspace gets the table at the second attempt. JSON has types of its own, so nothing is asked about its texts.
        const dialect = flags.replace(/--(null|types|date-order) \S+/g, '')
        if (!file.endsWith('json')) {
          const { stderr } = await run(`import ${file} --key id --keyspace empty ${dialect}`)
          const [, advised] =
            /pass (--types .*?), with the type string.*--key-codec/.exec(stderr) ?? assert.fail(stderr)
          const second = await run(
            `import ${file} --key id --keyspace empty --key-codec u32 ${dialect} ${advised.replaceAll("'", '')}`,
          )
          assert.equal(second.code, 0, second.stderr)
        }

        // The CSV of psql itself writes the empty text as it writes NULL.
        const isWritten = ({ note }: { note: string }) => file !== 'psql.csv' || !['', 'NULL', 'NA'].includes(note)
        const wanted = rows.filter(isWritten)
        db = await openDatabase(join(folder, 'data'))
        const [orders, empty] = await Promise.all(
          ['orders', 'empty'].map((name) =>
            mapAll(db.keyspace<object, number>(name, { key: u32 }).range(), ({ value }) => withoutNulls(value)),
          ),
        ).finally(() => db.close())
        assert.deepEqual(orders, wanted.map(withoutNulls))
        const asInFile = wanted.map(({ placedAt, ...row }) => withoutNulls({ ...row, placed_at: placedAt }))
        if (!file.endsWith('json')) assert.deepEqual(empty, asInFile)

        for (const [range, where] of ranges) {
          const { stdout, stderr } = await run(`scan --keyspace orders --keys-only --index ${range}`)
          const ids = lines(`select id from t where ${where} order by id`).map(Number)
          const found = stdout.split('\n').slice(0, -1).map(Number)
          assert.equal(stderr, '')
          assert.deepEqual(
            found.sort((a, b) => a - b),
            ids.filter((id) => isWritten(rows[id - 1])),
            range,
          )
        }
      })
  }

  await t.test(
    'a time without a zone is the moment that PostgreSQL makes of it, also when the clocks change',
    async (t) => {
      const folder = temporaryFolder(t).path
      const times =
        "generate_series(timestamp '2026-03-28', '2026-03-30', '30 min') union select generate_series(timestamp '2026-10-24', '2026-10-26', '30 min')"
      const table = `(select ${times}) t (at)`
      writeFileSync(join(folder, 'a.csv'), psql(`select at from ${table} order by at`, '--csv'))
      const run = (line: string) => runInProcess([...line.split(' '), '--data', 'data'], { folder })
      await run('import a.csv --key {row} --keyspace times --types at:date --time-zone Europe/Berlin')
      const found = (await run('scan --keyspace times')).stdout
        .match(/\d{4}-[^"]+/g)
        ?.map((time) => `${Date.parse(time) / 1000}`)
      assert.deepEqual(
        found,
        lines(`select extract(epoch from at at time zone 'Europe/Berlin')::bigint from ${table} order by at`),
      )
    },
  )
})
