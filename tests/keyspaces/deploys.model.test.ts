/**
 * Generated histories in which two releases of a schema write side by side. The oracle is SQLite: the deploy is `ADD COLUMN`
 * with a default, a merge or a put of a record that was read is an `UPDATE`, and the total is a generated column.
 */

import assert from 'node:assert/strict'
import { DatabaseSync } from 'node:sqlite'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { type OrbitDatabase, openDatabase } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { releasesOf, type Untyped } from './releases.ts'

type Releases = ReturnType<typeof releasesOf>

type Edit = [change: (record: Untyped) => Untyped, statements: string, applies?: boolean]

const ids = ['a', 'b', 'c']
const at = '2026-03-01T00:00:00.000Z'

function modelOf({ defaults, parsesDate, hasTotal }: Releases) {
  const sql = new DatabaseSync(':memory:')
  sql.exec(`
    CREATE TABLE bookings (id PRIMARY KEY, name, status, quantity, price, theme, total AS (quantity * price));
    CREATE TABLE pay (id PRIMARY KEY, kind, account);
    CREATE TABLE items (id, place, sku);
    CREATE TABLE limits (id, name, max, PRIMARY KEY (id, name))`)
  const tables = { refunded: 'bookings', size: 'bookings', fee: 'pay', count: 'items', min: 'limits' }
  return {
    /** Runs statements in which `$id` is the record's key. */
    run: (id: string, statements: string) => sql.exec(statements.replaceAll('$id', `'${id}'`)),
    deploy() {
      for (const [column, table] of Object.entries(tables))
        sql.exec(`ALTER TABLE ${table} ADD COLUMN ${column} DEFAULT ${defaults[column]}`)
      sql.exec(`ALTER TABLE bookings ADD COLUMN tags DEFAULT '[]'`)
    },
    /** The record as the new release reads it. */
    get(id: string) {
      const rows = (from: string, order = 'id') =>
        sql.prepare(`SELECT * FROM ${from} WHERE id = ? ORDER BY ${order}`).all(id)
      const [{ name, status, quantity, price, theme, size, refunded, tags, total }] = rows('bookings')
      const [{ kind, account, fee }] = rows('pay')
      return {
        ...{ name, status, quantity, price, refunded, at: parsesDate ? new Date(at) : at },
        ...(hasTotal && { total }),
        prefs: { theme, size },
        extra: { tags: JSON.parse(String(tags)) },
        pay: kind === 'card' ? { kind, number: account, fee } : { kind, iban: account },
        items: rows('items', 'place').map(({ sku, count }) => ({ sku, count })),
        limits: Object.fromEntries(rows('limits').map((row) => [row.name, { max: row.max, min: row.min }])),
      }
    },
  }
}

/** Each edit is a function of a record, and the same change in SQL. `n` is different in every step. */
function editsOf(n: number, isNew: boolean) {
  const set = (column: string) => `UPDATE bookings SET ${column} WHERE id = $id`
  const first = 'id = $id AND place = (SELECT min(place) FROM items WHERE id = $id)'
  const old: Edit[] = [
    [(one) => one, ''],
    [(one) => ({ ...one, name: ` n${n} ` }), set(`name = 'n${n}'`)],
    [(one) => ({ ...one, status: 'paid' }), set(`status = 'paid'`)],
    [(one) => Object.assign(one, { quantity: one.quantity + 1 }), set('quantity = quantity + 1')],
    [(one) => ({ ...one, prefs: { ...one.prefs, theme: `t${n}` } }), set(`theme = 't${n}'`)],
    [
      (one) => ({ ...one, pay: { ...one.pay, [one.pay.kind === 'card' ? 'number' : 'iban']: `p${n}` } }),
      `UPDATE pay SET account = 'p${n}' WHERE id = $id`,
    ],
    [
      (one) => (one.pay.kind === 'card' ? { ...one, pay: { ...one.pay, kind: 'bank', iban: `p${n}` } } : one),
      `UPDATE pay SET kind = 'bank', account = 'p${n}' WHERE id = $id AND kind = 'card'`,
      // An old release would pass on the card's new field.
      isNew,
    ],
    [
      (one) => ({ ...one, items: [{ sku: `s${n}` }, ...one.items] }),
      `INSERT INTO items (id, place, sku) SELECT $id, coalesce(min(place), 0) - 1, 's${n}' FROM items WHERE id = $id`,
    ],
    [(one) => ({ ...one, items: one.items.slice(1) }), `DELETE FROM items WHERE ${first}`],
    [(one) => ({ ...one, items: one.items.toReversed() }), `UPDATE items SET place = -place WHERE id = $id`],
    [
      (one) => ({ ...one, items: one.items.map((item: Untyped) => ({ ...item, sku: `${item.sku}!` })) }),
      `UPDATE items SET sku = sku || '!' WHERE id = $id`,
    ],
    [
      (one) => ({ ...one, limits: { ...one.limits, [`l${n % 2}`]: { ...one.limits[`l${n % 2}`], max: n } } }),
      `INSERT INTO limits (id, name, max) VALUES ($id, 'l${n % 2}', ${n}) ON CONFLICT DO UPDATE SET max = ${n}`,
    ],
  ]
  const added: Edit[] = [
    [(one) => ({ ...one, refunded: n }), set(`refunded = ${n}`)],
    [(one) => ({ ...one, status: 'refunded' }), set(`status = 'refunded'`)],
    [(one) => ({ ...one, prefs: { ...one.prefs, size: n } }), set(`size = ${n}`)],
    [(one) => one.extra.tags.push(`g${n}`) && one, set(`tags = json_insert(tags, '$[#]', 'g${n}')`)],
    [
      (one) => ({
        ...one,
        items: one.items.map((item: object, place: number) => (place ? item : { ...item, count: n })),
      }),
      `UPDATE items SET count = ${n} WHERE ${first}`,
    ],
    [
      (one) => (one.pay.kind === 'card' ? { ...one, pay: { ...one.pay, fee: n } } : one),
      `UPDATE pay SET fee = ${n} WHERE id = $id`,
    ],
  ]
  return (isNew ? [...old, ...added, ...added] : old).filter(([, , applies = true]) => applies)
}

async function runHistory(seed: number, dbs: OrbitDatabase[]) {
  const random = new Random(seed)
  const releases = releasesOf(random)
  const { schemas, inCents, isRefined } = releases
  const model = modelOf(releases)
  const parse = (release: number, input: unknown) => schemas[release]['~standard'].validate(structuredClone(input))
  const spaces = schemas.map((schema, release) => dbs[release].keyspace<Untyped>(`bookings ${seed}`, { schema }))
  const story = [releases.library]
  const invalid = { code: 'store.invalid_value' }

  async function create(release: number, id: string, n: number) {
    const pay = { kind: 'card', number: `p${n}` }
    const items = [{ sku: 'x' }, { sku: 'y' }]
    const input = {
      name: ' new ',
      status: 'open',
      quantity: 1,
      price: n,
      at,
      prefs: { theme: 't' },
      pay,
      items,
      limits: { l0: { max: 1 } },
    }
    await spaces[release].put(id, { ...input, unknown: n })
    assert.deepEqual(await spaces[release].get(id), parse(release, input).value, story.join())
    model.run(
      id,
      `REPLACE INTO bookings (id, name, status, quantity, price, theme) VALUES ($id, 'new', 'open', 1, ${n * (inCents ? 100 : 1)}, 't');
      REPLACE INTO pay (id, kind, account) VALUES ($id, 'card', 'p${n}');
      DELETE FROM items WHERE id = $id; INSERT INTO items (id, place, sku) VALUES ($id, 1, 'x'), ($id, 2, 'y');
      DELETE FROM limits WHERE id = $id; INSERT INTO limits (id, name, max) VALUES ($id, 'l0', 1)`,
    )
  }

  for (const id of ids) await create(0, id, 1)
  model.deploy()
  for (let n = 2; n < 32; n++) {
    const [release, id] = [random.below(2), random.pick(ids)]
    const [db, space] = [dbs[release], spaces[release]]
    const edits = editsOf(n, release === 1)
    const [edit, statements] = random.pick(edits)
    // A put takes the schema's input.
    const inputOf = (one: Untyped) => ({ ...edit(one), at, price: one.price / (inCents ? 100 : 1) })
    const writes: Record<string, () => Promise<unknown>> = {
      merge: () => space.merge(id, edit),
      'merge in a transaction': () => db.transact((tx) => space.in(tx).merge(id, edit)),
      migrate: () => space.migrate(edit),
      put: async () => space.put(id, inputOf(await space.get(id))),
      'put in a batch': async () =>
        space
          .batch()
          .put(id, inputOf(await space.get(id)))
          .commit(),
      'put in a transaction': () =>
        db.transact(async (tx) => space.in(tx).put(id, inputOf(await space.in(tx).get(id)))),
    }
    const kind = random.pick([...Object.keys(writes), 'create', 'mistake'])
    story.push(`\n${kind} of ${id} by release ${release}: ${statements}`)
    if (kind === 'create') await create(release, id, n)
    else if (kind === 'mistake') {
      const wrong = random.pick([
        { quantty: 1 },
        { quantity: isRefined ? 100 : '1' },
        { prefs: {} },
        { pay: { kind: 'bank' } },
      ])
      await assert.rejects(
        space.merge(id, (one) => ({ ...one, ...wrong })),
        invalid,
        story.join(),
      )
    } else if (kind.startsWith('put') && parse(release, inputOf(await space.get(id))).issues) {
      await assert.rejects(writes[kind](), invalid, story.join())
    } else {
      await writes[kind]().catch((error) => assert.fail(`${error.message} after ${story.join()}`))
      for (const one of kind === 'migrate' ? ids : [id]) model.run(one, statements)
    }
    assert.deepEqual(await spaces[1].getMany(ids), ids.map(model.get), story.join())
  }
  await spaces[1].migrate((record) => record)
  assert.deepEqual(await dbs[0].keyspace(`bookings ${seed}`).getMany(ids), ids.map(model.get), story.join())
}

const seeds = seedsFor('deploys', { kept: [], fresh: 8 })

test('embedded, two releases keep what SQLite keeps', async (t) => {
  const db = await openDatabase(':memory:')
  t.after(() => db.close())
  for (const seed of seeds) await t.test(`seed ${seed}`, () => runHistory(seed, [db, db]))
})

test('on two workers, two releases keep what SQLite keeps', { concurrency: 8 }, async (t) => {
  const server = await startServer(['--http-port', '0', '--workers', '2'], { folder: temporaryFolder(t).path })
  const dbs = await Promise.all([0, 1].map(() => openDatabase(server.listeners.http.url, { timeout: 60_000 })))
  try {
    await Promise.all(seeds.map((seed) => t.test(`seed ${seed}`, () => runHistory(seed, dbs))))
  } finally {
    await Promise.all(dbs.map((db) => db.close()))
    await server.stop()
  }
})
