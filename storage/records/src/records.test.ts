/** Record tables, compared with a Map under random operations, and their errors. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { openLogEngine } from '@orbitkv/engine-log'
import { MemoryDisk, realClock } from '@orbitkv/runtime'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { decimal, defineTable, enumOf, openRecords, text, u16, u32, u53, u64 } from './index.ts'

const fields = { id: u64(), email: text(12), tier: enumOf('free', 'paid'), balance: decimal(2), points: u32() }
const accounts = defineTable('accounts', {
  fields,
  key: ['id'],
  indexes: {
    byEmail: { on: ['email'], unique: true, where: (account) => account.email !== '' },
    byTier: { on: ['tier', 'balance'], ordered: true, sum: 'points' },
    withPoints: { on: ['points'], where: (account) => account.tier === 'paid' },
  },
})
type Account = { id: bigint; email: string; tier: 'free' | 'paid'; balance: string; points: number }

async function memoryStore(t: TestContext, options = {}, disk = new MemoryDisk(), readOnly = false) {
  const config = { zeroAhead: false, reserveBytes: 0, ...options }
  const engine = await openLogEngine('records', { disk, clock: realClock, config, readOnly })
  const store = new EngineStore(engine, {
    path: 'records',
    clock: realClock,
    config: storeConfig.parse({}),
    ...options,
  })
  t.after(() => store.close())
  return store
}

const byId = (a: Account, b: Account) => Number(a.id - b.id)
const copies = (views: Iterable<{ toJSON(): Account }>) => Array.from(views, (view) => view.toJSON()).sort(byId)

for (const seed of seedsFor('records', { kept: [1], fresh: 1 })) {
  test(`tables, indexes and snapshots agree with a Map, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const store = await memoryStore(t)
    let records = await openRecords(store, { accounts })
    let model = new Map<bigint, Account>()
    let past = { at: records.snapshot(), model }
    const randomAccount = (): Account => ({
      id: 2n ** 63n + BigInt(random.below(1500)),
      email: random.chance(3) ? '' : `é${random.below(2000)}`,
      tier: random.pick(['free', 'paid'] as const),
      balance: String((random.below(1600) - 800) / 4),
      points: random.below(5),
    })
    for (let round = 0; round < 150; round++) {
      const next = new Map(model)
      const rollsBack = random.chance(5)
      const done = records.transact(({ accounts: table }) => {
        for (let count = random.below(120); count > 0; count--) {
          const account = randomAccount()
          const write = () => (next.has(account.id) ? table.update(account, account) : table.insert(account))
          if (random.chance(round < 100 ? 4 : 1)) assert.equal(table.delete(account), next.delete(account.id))
          else if (
            account.email &&
            [...next.values()].some(({ id, email }) => email === account.email && id !== account.id)
          ) {
            assert.throws(write, { code: 'records.duplicate' })
          } else next.set(account.id, write().toJSON())
        }
        if (rollsBack) throw new Error('changed my mind')
      })
      if (rollsBack) await assert.rejects(done, /changed my mind/)
      else model = await done.then(() => next)
      if (random.chance(25)) {
        records.close()
        records = await openRecords(store, { accounts })
        past = { at: records.snapshot(), model }
      }
      const table = records.tables.accounts
      const probe = randomAccount()
      const range = { min: probe.balance, max: String(Number(probe.balance) + 60) }
      const reverse = random.chance(2)
      const byTier = table.prepare('byTier', { match: ['tier'], reverse })
      for (const { at, model: state } of [{ at: undefined, model }, past]) {
        const where = (keep: (account: Account) => boolean) => [...state.values()].filter(keep).sort(byId)
        const inRange = where(
          ({ tier, balance }) => tier === probe.tier && +balance >= +range.min && +balance <= +range.max,
        )
        const balances = inRange.map(({ balance }) => +balance).sort((a, b) => (reverse ? b - a : a - b))
        assert.deepEqual(table.get(probe, at && { at })?.toJSON(), state.get(probe.id))
        assert.deepEqual(copies(byTier.all(probe, { ...range, at })), inRange)
        assert.deepEqual(
          byTier.all(probe, { ...range, at, limit: 7 }).map(({ balance }) => +balance),
          balances.slice(0, 7),
        )
        assert.deepEqual(
          copies(table.prepare('byEmail').all(probe, { at })),
          where(({ email }) => email !== '' && email === probe.email),
        )
        assert.deepEqual(
          copies(table.prepare('withPoints').all(probe, { at })),
          where(({ tier, points }) => tier === 'paid' && points === probe.points),
        )
        if (at !== undefined) continue
        const groups = byTier.groups(probe, range)
        assert.deepEqual(
          groups.map(({ key }) => Number(key.balance)),
          [...new Set(balances)],
        )
        assert.equal(
          groups.reduce((sum, group) => sum + group.sum, 0),
          inRange.reduce((sum, one) => sum + one.points, 0),
        )
      }
      if (random.chance(10)) {
        assert.deepEqual(copies(table), [...model.values()].sort(byId))
        past.at.close()
        past = { at: records.snapshot(), model }
      }
    }
  })
}

test('values are exact at their limits, and refused beyond them', async (t) => {
  const { tables, ...rest } = await openRecords(await memoryStore(t), { accounts }).then((records) => ({
    tables: records.tables,
    insert: (values: object) => records.transact(({ accounts: table }) => table.insert({ id: 1n, ...values })),
  }))
  const bad: object[] = [
    ...[-1n, 2n ** 64n, 1, undefined].map((id) => ({ id })),
    ...['0.001', '1e3', 1.5, '', '92233720368547758.08'].map((balance) => ({ balance })),
    ...['x'.repeat(13), 'é'.repeat(7), 'a\0', '\ud800', 7].map((email) => ({ email })),
    ...[{ tier: 'gold' }, { points: 1.5 }, { points: 2 ** 32 }, { pionts: 1 }],
    { constructor: 1 },
  ]
  for (const values of bad) await assert.rejects(rest.insert(values), { code: 'records.bad_value' })
  assert.equal(tables.accounts.size, 0)
  const extreme = {
    id: 2n ** 64n - 1n,
    email: 'é'.repeat(6),
    tier: 'paid',
    balance: '-92233720368547758.08',
    points: 2 ** 32 - 1,
  }
  assert.deepEqual((await rest.insert(extreme)).toJSON(), extreme)
  assert.equal(accounts.recordBytes, 64)
})

test('a reader may append a field before the writer does, but cannot create a table', async (t) => {
  const disk = new MemoryDisk()
  const writer = await memoryStore(t, {}, disk)
  await (await openRecords(writer, { accounts })).transact((tables) => tables.accounts.insert({ id: 1n, points: 5 }))
  await writer.close()
  const reader = await memoryStore(t, {}, disk, true)
  const wider = { fields: { ...fields, visits: u32() }, key: ['id'] } as const
  await assert.rejects(openRecords(reader, { other: defineTable('other', wider) }), { code: 'engine.read_only' })
  const [account] = (await openRecords(reader, { accounts: defineTable('accounts', wider) })).tables.accounts
  assert.deepEqual([account.points, account.visits], [5, 0])
})

test('a view reads in place, and fails once its record is deleted', async (t) => {
  const records = await openRecords(await memoryStore(t), { accounts })
  const copy = await records.transact((tables) => tables.accounts.insert({ id: 1n }))
  const view = records.tables.accounts.view(copy)!
  await records.transact((tables) => tables.accounts.update({ id: 1n }, { balance: '0.30' }))
  assert.deepEqual([view.balance, copy.balance, Object.isFrozen(copy)], ['0.3', '0', true])
  await records.transact((tables) => tables.accounts.delete({ id: 1n }))
  await records.transact((tables) => tables.accounts.insert({ id: 2n }))
  assert.throws(() => view.id, { code: 'records.stale_view' })
})

test('fields, enum values and indexes can be added; nothing else can change', async (t) => {
  const store = await memoryStore(t)
  const reopen = (changed: object, more = {}) =>
    openRecords(store, {
      accounts: defineTable('accounts', { fields: { ...fields, ...changed }, key: ['id'], ...more }),
    })
  const first = await reopen({})
  await first.transact((tables) => [1n, 2n].map((id) => tables.accounts.insert({ id, tier: 'paid' })))
  await assert.rejects(reopen({}), { code: 'records.already_open' })
  first.close()
  await assert.rejects(reopen({ points: u16() }), { code: 'records.incompatible' })
  await assert.rejects(reopen({ tier: enumOf('paid', 'free') }), { code: 'records.incompatible' })
  await assert.rejects(reopen({}, { indexes: { one: { on: ['tier'], unique: true } } }), { code: 'records.duplicate' })
  const second = await reopen({ tier: enumOf('free', 'paid', 'gold'), note: text(100) })
  assert.deepEqual(second.tables.accounts.get({ id: 2n })?.toJSON(), {
    id: 2n,
    email: '',
    tier: 'paid',
    balance: '0',
    points: 0,
    note: '',
  })
  second.close()
  await assert.rejects(reopen({}), { code: 'records.incompatible' })
})

test('a transaction that the store refuses leaves every table unchanged', async (t) => {
  const large = defineTable('large', {
    fields: { id: u32(), total: u53(), body: text(4096) },
    key: ['id'],
    indexes: { all: { on: ['body'], sum: 'total' } },
  })
  const records = await openRecords(await memoryStore(t, { valueBytesMax: 2048 }), { accounts, large })
  const both = records.transact((tables) => [
    tables.accounts.insert({ id: 1n }),
    tables.large.insert({ id: 1, body: 'x'.repeat(4000) }),
  ])
  await assert.rejects(both, { code: 'engine.value_too_large' })
  const sum = records.transact((tables) => [1, 2].map((id) => tables.large.insert({ id, total: 2 ** 52 })))
  await assert.rejects(sum, { code: 'records.overflow' })
  await assert.rejects(
    records.transact(async (tables) => tables.accounts.insert({ id: 1n })),
    { code: 'records.bad_transaction' },
  )
  assert.throws(() => records.tables.accounts.insert({ id: 1n }), { code: 'records.bad_transaction' })
  assert.deepEqual([records.tables.accounts.size, records.tables.large.size], [0, 0])
  assert.throws(() => records.tables.large.prepare('all', { match: [] }), { code: 'records.bad_query' })
  assert.throws(() => defineTable('t', { fields: { id: decimal(19) }, key: ['id'] }), {
    code: 'records.bad_definition',
  })
})

test('a copy of a record has its fields, and does not reflect later updates', async (t) => {
  const records = await openRecords(await memoryStore(t), { accounts })
  const account = { id: 1n, email: 'a', tier: 'paid', balance: '1.5', points: 2 } as const
  const view = await records.transact((tables) => tables.accounts.view(tables.accounts.insert(account))!)
  const copies = [{ ...view }, Object.assign({}, view), Object.fromEntries(Object.entries(view))]
  await records.transact((tables) => tables.accounts.insert({ ...view, id: 2n, email: 'b' }))
  await records.transact((tables) => tables.accounts.delete(view))
  assert.deepEqual(copies, [account, account, account])
  assert.equal(records.tables.accounts.get({ id: 2n })?.balance, '1.5')
  assert.throws(() => ({ ...view }), { code: 'records.stale_view' })
})

test('reads outside a transaction see the last commit, whatever is waiting to commit', async (t) => {
  const store = await memoryStore(t)
  const records = await openRecords(store, { accounts })
  const table = records.tables.accounts
  const byTier = table.prepare('byTier', { match: ['tier'] })
  const read = () => [
    table.size,
    [...table].sort((a, b) => Number(a.id - b.id)),
    Array.from({ length: 12 }, (_, id) => table.get({ id: BigInt(id) })),
    byTier.all({ tier: 'free' }).map(({ balance }) => balance),
    byTier.groups({ tier: 'free' }),
    byTier.groups({ tier: 'free' }, { min: '1', limit: 2 }),
  ]
  let step = 0
  const change = () => {
    for (let count = 0; count < 3; count++) {
      const id = BigInt((++step * 7) % 11)
      const values = { balance: String(step % 5), points: step }
      if (table.get({ id }) === undefined) table.insert({ id, ...values })
      else if (step % 3 === 0) table.delete({ id })
      else table.update({ id }, values)
    }
    return read()
  }
  for (let round = 0, committed = read(); round < 30; round++) {
    const writes = Array.from({ length: 1 + (round % 4) }, () => {
      let state = committed
      const written = records.transact(() => (state = change()))
      // The store commits at once after a number of writes.
      if (store.publishedRevision === store.owner.revision) committed = state
      records.transact(() => change() && assert.fail()).catch(() => {})
      assert.deepEqual(read(), committed)
      return written
    })
    const snapshot = records.snapshot()
    const before = table.get({ id: 3n })
    committed = (await Promise.all(writes)).at(-1)!
    assert.deepEqual([read(), table.get({ id: 3n }, { at: snapshot })], [committed, before])
    snapshot.close()
  }
})
