/** Runs the library and the client of the checkout that its argument names. Each step returns how many operations it made. */

import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import type * as Library from 'orbitkv'
import type * as ActorsLibrary from 'orbitkv/actors'
import type * as ClientLibrary from 'orbitkv/client'
import { serveSteps } from '../harness/steps.ts'

const load = <Module>(name: string): Promise<Module> => import(join(process.argv[2], 'apps/orbitkv/src', name))

const keys = Array.from({ length: 100_000 }, (_, index) => `key:${String((index * 7919) % 100_000).padStart(12, '0')}`)
const value = Buffer.alloc(100, 'x')
const batchKeys = 1000
const scanKeys = 100
const shortScanKeys = 10
const actorCount = 32
const user = { name: 'Ada', visits: 7, tags: ['admin', 'early'] }

let store: Library.Store
let client: Awaited<ReturnType<typeof ClientLibrary.connect>>
let users: Library.TypedKeyspace<string, Library.Json, 'byKey'>
let actors: ActorsLibrary.EmbeddedActors
let position = 0
const longSteps = Promise.withResolvers<void>()

function nextKey(): string {
  position = (position + 1) % keys.length
  return keys[position]
}

/** Makes `count` calls from `callers` concurrent loops. */
async function repeat(count: number, callers: number, call: () => Promise<unknown>): Promise<number> {
  let started = 0
  const loop = async (): Promise<void> => {
    while (started++ < count) await call()
  }
  await Promise.all(Array.from({ length: callers }, loop))
  return count
}

async function putBatches(count: number): Promise<number> {
  for (let done = 0; done < count; done += batchKeys) {
    const batch = store.batch()
    for (let index = 0; index < batchKeys; index++) batch.put(nextKey(), value)
    await batch.commit()
  }
  return count
}

async function openActors(path: string): Promise<void> {
  const library = await load<typeof ActorsLibrary>('actors.ts')
  const { version } = JSON.parse(readFileSync(join(process.argv[2], 'package.json'), 'utf8'))
  const methods: Record<string, (ctx: ActorsLibrary.RunContext & { state: { n: number } }) => unknown> = {
    add: (ctx) => ++ctx.state.n,
    async work(ctx) {
      for (const name of ['reserve', 'charge', 'ship']) ctx.state.n += await ctx.step(name, () => 1)
    },
    begin: (ctx) => ctx.start('render'),
    render: async (ctx) => ctx.step('render', () => longSteps.promise),
    status: (ctx) => ctx.state.n,
  }
  const definition = { state: () => ({ n: 0 }), timeout: 600_000, methods }
  // In 0.10.0, only a listed method runs during a step.
  const lists = version === '0.10.0' ? { strict: true as const, shared: ['status'] } : {}
  const types = [{ name: 'counter' }, { name: 'video', ...lists }].map((own) =>
    library.defineActor({ ...definition, ...own }),
  )
  actors = await library.openActors(path, { actors: types, store: { durability: 'none' } })
  await callActors(actorCount, 'video', 'begin')
}

/** Each actor has one caller, so that no call waits for another. */
async function callActors(count: number, type: string, method: string): Promise<number> {
  const each = Math.ceil(count / actorCount)
  const callAll = (id: number): Promise<number> => repeat(each, 1, () => actors.call(type, `${id}`, method))
  await Promise.all(Array.from({ length: actorCount }, (_, id) => callAll(id)))
  return each * actorCount
}

serveSteps({
  async open({ path, durability }: { path: string; durability: Library.Durability }) {
    store = await (await load<typeof Library>('index.ts')).open(path, { durability })
    await putBatches(keys.length)
  },
  get(count: number) {
    for (let done = 0; done < count; done++) store.get(nextKey())
    return count
  },
  scan(count: number) {
    let done = 0
    while (done < count) for (const _ of store.range({ gte: nextKey(), limit: scanKeys })) done++
    return done
  },
  put: (count: number) => repeat(count, 1, () => store.put(nextKey(), value)),
  batch: putBatches,
  transact: (count: number) =>
    repeat(count, 1, () => store.transact((transaction) => transaction.put(nextKey(), transaction.get(nextKey())!))),
  async openKeyspace(path: string) {
    const { open, utf8, json } = await load<typeof Library>('index.ts')
    store = await open(path, { durability: 'none' })
    users = store.keyspace('users', { key: utf8, value: json, indexes: { byKey: { by: (_, key) => key } } })
    await repeat(keys.length, 128, () => users.put(nextKey(), user))
  },
  typedGet(count: number) {
    for (let done = 0; done < count; done++) users.get(nextKey())
    return count
  },
  typedScan(count: number) {
    let done = 0
    while (done < count) for (const _ of users.range({ gte: nextKey(), limit: shortScanKeys })) done++
    return done
  },
  indexScan(count: number) {
    let done = 0
    while (done < count) for (const _ of users.index('byKey').range({ gte: nextKey(), limit: shortScanKeys })) done++
    return done
  },
  typedPut: (count: number) => repeat(count, 1, () => users.put(nextKey(), user)),
  openActors,
  plainCall: (count: number) => callActors(count, 'counter', 'add'),
  runOfThreeSteps: (count: number) => callActors(count, 'counter', 'work'),
  statusBesideStep: (count: number) => callActors(count, 'video', 'status'),
  async connect(url: string) {
    client = await (await load<typeof ClientLibrary>('client.ts')).connect(url)
    await repeat(keys.length, 128, () => client.put(nextKey(), value))
  },
  clientGet: (count: number) => repeat(count, 128, () => client.get(nextKey())),
  clientPut: (count: number) => repeat(count, 128, () => client.put(nextKey(), value)),
  async clientScan(count: number) {
    let done = 0
    while (done < count) for await (const _ of client.range({ gte: nextKey(), limit: scanKeys })) done++
    return done
  },
  async close() {
    longSteps.resolve()
    await Promise.all([store?.close(), client?.close(), actors?.close()])
  },
})
