/** Each kind of packed operation meets the guards of its JSON route. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import type { RequestRecord } from '@orbitkv/access'
import { MiB } from '@orbitkv/base'
import { collect, openShards, serve, until } from '@orbitkv/http/suite'
import { Intake } from '@orbitkv/routing'
import { asDatabase, type ConnectOptions, connect, u64, utf8 } from 'orbitkv/client'

const password = 'secret'
const traceparent = `00-${'1'.repeat(32)}-${'2'.repeat(16)}-01`

async function start(t: TestContext, settings: Parameters<typeof serve>[2] = {}) {
  const shards = await openShards(t)
  const server = await serve(t, shards, { ...settings, access: { password, ...settings.access } })
  async function callsOf(options: ConnectOptions, value = 'v') {
    const db = asDatabase(await connect(server.url, options))
    t.after(() => db.close())
    const texts = db.keyspace('texts', { key: utf8, value: utf8, indexes: { all: { by: (text) => text[0] } } })
    const counts = db.keyspace('counts', { key: utf8, value: u64 })
    const calls: Record<string, () => Promise<unknown>> = {
      range: () => db.page({ prefix: 'a' }),
      'look-up': () => texts.index('all').get('v'),
      batch: () => db.batch().put('a1', value).delete('a2').commit(),
      'batch with a key': () =>
        db
          .batch()
          .put('a1', value)
          .delete('a2')
          .commit({ idempotencyKey: `k${value.length}` }),
      'put with a key': () => db.put('a1', value, { idempotencyKey: `p${value.length}` }),
      'put with keepExpiry': () => counts.put('a', 1, { keepExpiry: true }),
      insert: () => texts.put('new', value),
      'indexed delete': () => texts.delete('old'),
      increment: () => counts.increment('a'),
      merge: () => texts.merge('old', () => value),
      transaction: () => db.transact(async (tx) => tx.put('a3', `${await tx.get('a1')}${await tx.get('a2')}${value}`)),
      'transaction with a range': () => db.transact((tx) => collect(counts.in(tx).range())),
    }
    return { db, texts, calls }
  }
  const admin = await callsOf({ password })
  await admin.texts.put('old', 'v')
  await admin.texts.index('all').ready()
  return { ...shards, server, admin, callsOf }
}

async function outcomesOf(calls: Record<string, () => Promise<unknown>>): Promise<Record<string, string>> {
  const outcomes: Record<string, string> = {}
  for (const [name, call] of Object.entries(calls))
    outcomes[name] = await call().then(
      () => 'ok',
      (error) => `${error.status} ${error.code}`,
    )
  return outcomes
}

test('rights bind users and tokens', async (t) => {
  const allRules = {
    all: ['~*', '+@all'],
    reading: ['%R~*', '+@all'],
    writing: ['%W~*', '+@all'],
    'two keys': ['~a1', '~keyspace:texts:new', '+@all'],
    ...Object.fromEntries(
      ['get', 'set', 'del', 'orbit.range', 'orbit.at'].map((command) => [
        `-${command}`,
        ['~*', '+@all', `-${command}`],
      ]),
    ),
  }
  const { server, admin, callsOf } = await start(t)
  const refused: Record<string, string> = {}
  for (const [at, [title, rules]] of Object.entries(allRules).entries()) {
    await server.access.update((users) => users.set(`u${at}`, ['on', '>pw', ...rules]))
    const ofUser = await outcomesOf((await callsOf({ username: `u${at}`, password: 'pw' })).calls)
    assert.deepEqual(await outcomesOf((await callsOf({ token: await admin.db.tokens.issue(rules) })).calls), ofUser)
    for (const [name, outcome] of Object.entries(ofUser)) {
      if (outcome === 'ok') continue
      assert.equal(outcome, '403 http.forbidden')
      refused[name] = name in refused ? `${refused[name]}, ${title}` : title
    }
  }
  assert.deepEqual(refused, {
    batch: 'reading, two keys, -set, -del',
    'batch with a key': 'reading, two keys, -set, -del',
    'put with a key': 'reading, -set',
    'put with keepExpiry': 'reading, two keys, -set',
    insert: 'reading, writing, -get, -set',
    'indexed delete': 'reading, writing, two keys, -get, -del',
    increment: 'reading, writing, two keys, -get, -set',
    merge: 'reading, writing, two keys, -get, -set',
    transaction: 'reading, writing, two keys, -get, -set, -orbit.at',
    range: 'writing, two keys, -orbit.range',
    'look-up': 'writing, two keys, -orbit.range',
    'transaction with a range': 'writing, two keys, -orbit.range, -orbit.at',
  })
})

test('the limits on values and bodies hold', async (t) => {
  const { callsOf } = await start(t, { limits: { bodyBytesMax: 4 * MiB } })
  const writesValue = /^(batch|put with a key|insert|merge|transaction$)/
  for (const [bytes, refusal] of [
    [MiB + 1, '413 engine.value_too_large'],
    [5 * MiB, '413 http.body_too_large'],
  ] as const) {
    for (const [name, outcome] of Object.entries(
      await outcomesOf((await callsOf({ password }, 'v'.repeat(bytes))).calls),
    ))
      assert.equal(outcome, writesValue.test(name) ? refusal : 'ok', name)
  }
})

test('each operation counts against the rate limit, also in a shared request', async (t) => {
  const { server, admin } = await start(t)
  for (const [name, call] of Object.entries(admin.calls)) {
    await call()
    const admitted = t.mock.method(server.access.rates, 'admit', () => undefined).mock
    const isOn = t.mock.getter(server.access.rates, 'isOn', () => true).mock
    await Promise.all(Array.from({ length: 20 }, call))
    assert.ok(admitted.callCount() >= 20, `${name}: ${admitted.callCount()}`)
    admitted.restore()
    isOn.restore()
  }
  const limited = await start(t)
  const revision = limited.stores[0].owner.revision
  t.mock.getter(limited.server.access.rates, 'isOn', () => true)
  t.mock.method(limited.server.access.rates, 'admit', () => ({ what: 'commands', metered: 'user', waitMs: 600_000 }))
  assert.deepEqual(new Set(Object.values(await outcomesOf(limited.admin.calls))), new Set(['429 http.rate_limited']))
  assert.equal(limited.stores[0].owner.revision, revision)
})

test('scans and writes pass an intake, and scans reserve memory for their entries', async (t) => {
  const { server, admin } = await start(t)
  const entered = t.mock.method(Intake.prototype, 'enter').mock
  for (const [name, call] of Object.entries(admin.calls)) {
    entered.resetCalls()
    await call()
    assert.ok(entered.callCount() > 0, name)
  }
  const reserved = t.mock.method(server.access.clients.room, 'reserve').mock
  await Promise.all([admin.db.page({ limit: 7 }), admin.calls['look-up']()])
  assert.deepEqual(
    reserved.calls.map((call) => call.arguments[1]),
    [8],
  )
})

test('the records of requests, which feed the metrics and traces, and the audit log describe each call', async (t) => {
  const { server, callsOf } = await start(t, { access: { limits: { auditDeletes: true } } })
  const { calls } = await callsOf({ password, traceparent: () => traceparent })
  const all: Record<string, unknown> = {}
  for (const [name, call] of Object.entries(calls)) {
    const records: RequestRecord[] = []
    const deleted: unknown[] = []
    server.access.requests.onEnd = (record) => void (/cluster|keyspace/.test(record.operation) || records.push(record))
    server.access.audit.write = ({ keys = [] }) => void deleted.push(...keys)
    await call()
    await until(() => records.length > 0)
    assert.ok(
      records.every((record) => record.traceparent === traceparent && record.user === 'default'),
      name,
    )
    const { isWrite, keys, operationCount, status } = records.at(-1)!
    assert.deepEqual([operationCount, status], [1, 200], name)
    const named = `${keys?.key}${keys?.isPrefix ? '*' : ''}`
    all[name] = [isWrite ? 'writes' : 'reads', named, ...deleted.map((key) => `deletes ${key}`)].join(' ')
  }
  assert.deepEqual(all, {
    range: 'reads a*',
    'look-up': 'reads keyspace:texts:*',
    batch: 'writes a1 deletes a2',
    'batch with a key': 'writes a1 deletes a2',
    'put with a key': 'writes a1',
    'put with keepExpiry': 'writes keyspace:counts:a',
    insert: 'writes keyspace:texts:new',
    'indexed delete': 'writes keyspace:texts:old deletes keyspace:texts:old',
    increment: 'writes keyspace:counts:a',
    merge: 'writes keyspace:texts:old',
    transaction: 'writes a1',
    'transaction with a range': 'reads keyspace:counts:*',
  })
})

test('writes that each fit a low limit on bodies succeed together, beside one that does not fit', async (t) => {
  const { db } = (await start(t, { limits: { bodyBytesMax: 65_536 } })).admin
  const write = (length: number, at: number) => db.batch().put(`k${at}`, 'x'.repeat(length)).commit()
  const outcomes = await Promise.allSettled([100_000, ...new Array(10).fill(10_000)].map(write))
  assert.deepEqual(
    outcomes.map((outcome) => (outcome.status === 'rejected' ? outcome.reason.code : outcome.status)),
    ['http.body_too_large', ...new Array(10).fill('fulfilled')],
  )
})
