/**
 * Gives a misspelt option to every call that has options, in its own process. The calls are compared with the declarations
 * of the public entry points, so a new call fails here until it has been added.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { realDisk } from '@orbitkv/runtime'
import {
  convert,
  divideStore,
  exportStore,
  open,
  openDatabase,
  repairStore,
  restore,
  u64,
  utf8,
  verifyStore,
} from 'orbitkv'
import { defineActor, openActors } from 'orbitkv/actors'
import { actorsOf, connect, connectDatabase, createClient } from 'orbitkv/client'
import { defineTable, openRecords, u32 } from 'orbitkv/records'
import { root, temporaryFolder } from '../support/files.ts'
import { declarationsOf, lineOf } from '../upgrade/declarations.ts'
import { entriesOf, quick } from './places.ts'

/** Any member of such a value can be called, as in a JavaScript program. */
type Loose = { readonly [name: string]: Loose } & ((...args: unknown[]) => Loose)
type Calls = Record<string, (options: object) => unknown>

const definition = { key: utf8, value: utf8, indexes: { byValue: { by: (value: string) => value } } }
const table = {
  fields: { id: u32(), rank: u32() },
  key: ['id'],
  indexes: { byRank: { on: ['rank'], ordered: true } },
} as const

/** The arguments that come before the options, by the name of the method. */
const reads = { get: ['a'], getAsync: ['a'], range: [], rangeAsync: [] }
const clientReads = { getEntry: ['a'], getMany: [['a']], getManyAsync: [['a']], has: ['a'], hasAsync: ['a'] }
const writes = { put: ['a', 'changed'], delete: ['a'] }
const listings = { count: [], page: [] }

/** Calls each method of the object that `within` provides. */
function callsOf(
  name: string,
  methods: Record<string, unknown[]>,
  within: (use: (target: Loose) => unknown) => unknown,
): Calls {
  const entries = Object.entries(methods).map(([method, args]) => [
    `${name}.${method}`,
    (options: object) => within((target) => finish(target[method](...args, options))),
  ])
  return Object.fromEntries(entries)
}

/** Starts a range, ends a stream or a snapshot, and commits a batch. */
async function finish(pending: unknown): Promise<void> {
  const result = Object(await pending)
  if ('close' in result) await result.close()
  else if ('commit' in result) await result.commit()
  else if (Symbol.iterator in result || Symbol.asyncIterator in result) await entriesOf(result)
}

async function callsOfHandle(db: Loose, isClient: boolean): Promise<Calls> {
  const names = db.keyspace('names', definition)
  const plain = db.keyspace('plain', { key: utf8, value: utf8 })
  await Promise.all([
    db.put('a', 'first'),
    names.put('a', 'first'),
    plain.put('a', 'first'),
    names.index('byValue').ready(),
  ])
  const snapshot = await db.snapshot()
  const lease = await db.leases.grant(60_000)
  const raw = { ...reads, ...(isClient && clientReads) }
  const typed = { ...raw, getEntry: ['a'] }
  const of = (name: string, methods: Record<string, unknown[]>, target: Loose): Calls =>
    callsOf(name, methods, (use) => use(target))
  const inTransaction = (name: string, methods: Record<string, unknown[]>, targetOf: (tx: Loose) => Loose): Calls =>
    callsOf(name, methods, (use) => db.transact(async (tx: Loose) => use(targetOf(tx))))
  const updates = { merge: ['a', () => 'changed'], migrate: [() => 'changed'], clear: [], watch: [] }
  return {
    ...of('db', { ...raw, ...writes, snapshot: [], watch: [], transact: [() => {}] }, db),
    ...of('snapshot', { ...raw, ...(isClient && { page: [] }) }, snapshot),
    ...of(
      'leases',
      { grant: [1000], ...(isClient && { keepAlive: [lease], timeLeft: [lease], revoke: [lease] }) },
      db.leases,
    ),
    ...of('keyspace', { ...typed, ...writes, ...listings, ...updates }, plain),
    ...of('indexed keyspace', writes, names),
    ...of('keyspace at a snapshot', typed, names.at(snapshot)),
    ...of('index', { ...reads, ...listings, ready: [] }, names.index('byValue')),
    ...of('index at a snapshot', reads, names.at(snapshot).index('byValue')),
    ...callsOf('batch', { ...writes, commit: [] }, (use) => use(db.batch())),
    ...callsOf('typed batch', { ...writes, commit: [] }, (use) => use(plain.batch())),
    ...inTransaction('tx', { ...raw, ...writes }, (tx) => tx),
    ...inTransaction('keyspace in tx', { ...typed, ...writes, merge: updates.merge }, (tx) => names.in(tx)),
    ...inTransaction('index in tx', reads, (tx) => names.in(tx).index('byValue')),
    'keyspace.increment': (options) => db.keyspace('counts', { key: utf8, value: u64 }).increment('a', 1, options),
    'db.keyspace': (options) => db.keyspace('names', { ...definition, ...options }),
    'the definition of an index': (options) =>
      db.keyspace('names', { ...definition, indexes: { byValue: { ...definition.indexes.byValue, ...options } } }),
    'the range of a watch': (range) => finish(db.watch({ range })),
    'the range of a typed watch': (range) => finish(plain.watch({ range })),
  }
}

async function embeddedCalls(t: TestContext): Promise<[Loose, Calls]> {
  const store = await open(temporaryFolder(t).path, quick)
  t.after(() => store.close())
  const db = store as unknown as Loose
  const withTable = async (use: (table: Loose) => unknown, given: object = table): Promise<void> => {
    const records = await openRecords(store, { ranks: defineTable('ranks', given as typeof table) })
    try {
      await use(records.tables.ranks as unknown as Loose)
    } finally {
      records.close()
    }
  }
  const calls: Calls = {
    ...(await callsOfHandle(db, false)),
    ...callsOf('db', { compact: [], backup: [temporaryFolder(t).path] }, (use) => use(db)),
    ...callsOf('table', { get: [{ id: 1 }], prepare: ['byRank'] }, withTable),
    ...callsOf('query', { all: [{}], first: [{}], groups: [{}] }, (use) =>
      withTable((ranks) => use(ranks.prepare('byRank', { match: [] }))),
    ),
    'db.changeCache': (options) => db.changeCache({ bytesMax: 0, policy: 'lru', keys: 'all', ...options }),
    defineTable: (options) => withTable(() => {}, { ...table, ...options }),
    'the index of a table': (options) =>
      withTable(() => {}, { ...table, indexes: { byRank: { ...table.indexes.byRank, ...options } } }),
  }
  return [db, calls]
}

async function clientCalls(t: TestContext): Promise<[Loose, Calls]> {
  const { url } = await serve(t, await openShards(t, 2), { access: { password: 'secret' } })
  const settings = { password: 'secret' }
  const client = await connect(url, settings)
  t.after(() => client.close())
  const db = client as unknown as Loose
  const calls: Calls = {
    ...(await callsOfHandle(db, true)),
    ...callsOf('db', { page: [], history: ['a'] }, (use) => use(db)),
    ...callsOf('tokens', { issue: [['+@read']], revoke: [await client.tokens.issue(['+@read'])] }, (use) =>
      use(db.tokens),
    ),
    connect: (options) => finish(connect(url, { ...settings, ...options })),
    createClient: (options) => finish(createClient(url, { ...settings, ...options })),
  }
  return [db, calls]
}

const codeOf = async (call: () => unknown): Promise<unknown> => {
  try {
    await call()
    return 'accepted'
  } catch (error) {
    return Object(error).code ?? error
  }
}
const methodOf = (name: string): string => name.split('.').at(-1)!

for (const [kind, prepare] of [
  ['a store', embeddedCalls],
  ['a client', clientCalls],
] as const) {
  test(`every call of ${kind} refuses a misspelt option, and writes nothing`, async (t) => {
    const [db, calls] = await prepare(t)
    for (const [name, call] of Object.entries(calls)) {
      assert.equal(await codeOf(() => call({ misspelt: 1 })), 'store.unknown_option', name)
      assert.equal(await codeOf(() => call({ misspelt: undefined })), 'store.unknown_option', name)
    }
    assert.equal(Buffer.from((await db.get('a')) as never).toString(), 'first')
    for (const name of ['names', 'plain'])
      assert.equal(await db.keyspace(name, { key: utf8, value: utf8 }).get('a'), 'first')
  })

  test(`${kind} refuses undefined as a prefix, a bound or a condition, but not as a limit`, async (t) => {
    const [, calls] = await prepare(t)
    const bounds = ['gt', 'gte', 'lt', 'lte']
    const refusedBy = (name: string): string[] => {
      if (/\.(range|rangeAsync|count|page|clear)$/.test(name)) return [...bounds, 'prefix']
      if (name.startsWith('the range')) return bounds
      if (name.startsWith('query')) return ['min', 'max']
      if (name.endsWith('.watch')) return ['key', 'prefix', 'range']
      if (/^(db|(indexed )?keyspace)\.put$/.test(name)) return ['ifRevision', 'ifAbsent']
      return /^(db|(indexed )?keyspace)\.delete$/.test(name) ? ['ifRevision'] : []
    }
    for (const [name, call] of Object.entries(calls)) {
      for (const option of refusedBy(name))
        assert.equal(
          await codeOf(() => call({ [option]: undefined })),
          'store.undefined_option',
          `${option} of ${name}`,
        )
      if (/\.(range|rangeAsync|count)$/.test(name)) await call({ limit: undefined })
      if (name.endsWith('.page')) await call({ limit: undefined, cursor: undefined })
    }
  })
}

function actorCalls(client: Awaited<ReturnType<typeof connect>>): Calls {
  return { actorsOf: (options) => actorsOf(client, options), ...callsOfActors(actorsOf(client) as unknown as Loose) }
}

function callsOfActors(actors: Loose): Calls {
  const actor = ['counter', 'a']
  const methods = { call: [...actor, 'add', []], delete: actor, inspect: actor, subscribe: actor, connect: actor }
  return {
    'actors.get': (options) => actors.get(...actor, options).add(),
    ...callsOf('actors', { ...methods, list: ['counter'], query: ['counter'] }, (use) => use(actors)),
    ...callsOf('runs', { list: [], count: [] }, (use) => use(actors.runs)),
    ...callsOf('deadLetters', { list: [] }, (use) => use(actors.deadLetters)),
  }
}

test("a client's calls of actors check their options before they send anything", async (t) => {
  const { url } = await serve(t, await openShards(t, 1))
  const client = await connect(url)
  t.after(() => client.close())
  for (const [name, call] of Object.entries(actorCalls(client)))
    assert.equal(await codeOf(() => call({ misspelt: 1 })), 'store.unknown_option', name)
})

test("embedded actors refuse a misspelt option, and not those that a client's calls bring", async (t) => {
  const Counter = defineActor({
    name: 'counter',
    state: () => ({ count: 0 }),
    methods: { add: ({ state }) => ++state.count },
  })
  const { path } = temporaryFolder(t)
  const actors = await openActors(path, { actors: [Counter], store: { ...quick, share: true } })
  t.after(() => actors.close())
  const client = await connect(path)
  assert.equal(await actorsOf(client).get(Counter, 'a').add(), 1)
  await actorsOf(client).query('counter', { ids: ['a'], args: [new Uint8Array(1)] })
  await client.close()
  for (const [name, call] of Object.entries(callsOfActors(actors as unknown as Loose)))
    assert.equal(await codeOf(() => call({ misspelt: 1 })), 'store.unknown_option', name)
})

const withoutHandle: Record<string, (path: string, options: object) => unknown> = {
  open: (path, options) => open(path, options),
  openDatabase: (path, options) => openDatabase(path, options),
  connectDatabase: (path, options) => connectDatabase(path, options),
  verifyStore: (path, options) => verifyStore(path, options),
  convert: (path, options) => convert(path, { backend: 'lsm_tree', ...options }),
  divideStore: (path, options) => divideStore(path, [`${path}-0`], options),
  restore: (path, options) => restore(`${path}-backups`, `${path}-restored`, options),
  repairStore: (path, options) => repairStore(path, { target: `${path}-repaired`, dryRun: true, ...options }),
  exportStore: (path, options) => finish(exportStore(path, { disk: realDisk(), ...options })),
}

test('the functions on directories refuse a misspelt option', async (t) => {
  const path = `${temporaryFolder(t).path}/data`
  const store = await open(path, quick)
  await store.backup(`${path}-backups`)
  await store.close()
  for (const [name, call] of Object.entries(withoutHandle)) {
    const code = await codeOf(() => call(path, { misspelt: 1 }))
    assert.ok(code === 'config.invalid' || code === 'store.unknown_option', `${name}: ${code}`)
  }
  assert.deepEqual((await verifyStore(path, { strict: true })).faults, [])
  assert.equal(await codeOf(() => open(path, { strict: false as never })), 'store.bad_argument')
  assert.equal(await codeOf(() => connect(path, { strict: false as never })), 'client.bad_argument')
})

const exempt = [
  // Other features pass their own options through these.
  /^Api\.|\.watcher$|^Clock\.after$|^Table\.(cursor|warm)$/,
  // These are tested under other names, or take no options themselves.
  /^(Connect|CreateClient|records Query|DatabaseKeyspace\.batch)$/,
]

test('these tests have every declared call that takes options', async (t) => {
  const handles = await Promise.all([embeddedCalls(t), clientCalls(t)])
  const tested = new Set(
    [
      ...handles.flatMap(([, calls]) => Object.keys(calls)),
      ...Object.keys({ ...withoutHandle, ...actorCalls(handles[1][0] as never) }),
    ].map(methodOf),
  )
  const entries = new Map(['index', 'client', 'records'].map((name) => [name, `${root}/apps/orbitkv/src/${name}.ts`]))
  const untested = declarationsOf(root, entries)
    .map(lineOf)
    .flatMap((line) => {
      const [, path, method] = /^(.*?(\w+))\(\d\): .*(?:Options|Range|Definition|Lifetime|Settings)\b/.exec(line) ?? []
      return path === undefined || tested.has(method) ? [] : path
    })
  assert.deepEqual(
    [...new Set(untested)].filter((path) => !exempt.some((pattern) => pattern.test(path))),
    [],
  )
})
