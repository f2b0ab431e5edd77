/**
 * Generates the slips of a JavaScript program: each argument and each option of each method is replaced in turn. In every
 * place, the call must do what a Map does, or be refused, as the Map's rules say, and write nothing.
 */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { inspect, isDeepStrictEqual } from 'node:util'
import { realClock, realDisk } from '@orbitkv/runtime'
import {
  type OpenDatabaseOptions,
  type OpenOptions,
  type OrbitDatabase,
  type OrbitKeyspace,
  open,
  openConfig,
  openDatabase,
} from 'orbitkv'
import { connect } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { all, places } from './places.ts'

/** Any member of such a value can be called, as in a JavaScript program. */
type Loose = { readonly [name: string]: Loose } & ((...args: unknown[]) => Loose)
type State = Map<string, unknown>
type Options = Record<string, unknown>

const slips = [undefined, null, Number.NaN, 'text', Promise.resolve('a'), { misspelt: true }]
const initial: [string, unknown][] = Object.entries({ a: 1, b: 2, c: 3 })
const by = (value: unknown) => (Number.isInteger(value) ? (value as number) : undefined)

// ---- the model

function need<Value>(value: unknown, isValid: boolean): Value {
  if (!isValid) throw new TypeError('the model refuses this')
  return value as Value
}
const isText = (value: unknown) => typeof value === 'string'
const isFlag = (value: unknown) => typeof value === 'boolean'
const isIndexKey = (value: unknown) => value === null || isText(value) || Number.isFinite(value)
const optional = (isValid: (value: unknown) => boolean) => (value: unknown) => value === undefined || isValid(value)
const keyOf = (key: unknown) => need<string>(key, isText(key))
const valueOf = (value: unknown) => need(value, value !== undefined && !(value instanceof Promise))

function optionsOf(given: unknown = {}, rules: Record<string, (value: unknown) => boolean> = {}): Options {
  const isPlain = Object(given).constructor === Object && given !== null
  return need(given, isPlain && Object.entries(given as object).every(([name, value]) => rules[name]?.(value)))
}
const lifetime = { ttl: optional(Number.isInteger), lease: optional(Number.isInteger) }
const buffered = { ...lifetime, keepExpiry: optional(isFlag) }

function put(state: State, key: unknown, value: unknown, options: unknown): void {
  const { ifAbsent } = optionsOf(options, { ...buffered, ifAbsent: isFlag })
  state.set(need(key, isText(key) && !(ifAbsent && state.has(key as string))), valueOf(value))
}

function merge(state: State, key: unknown, change: unknown, options: unknown): unknown {
  optionsOf(options, { ...lifetime, ttl: (ttl) => ttl === null || lifetime.ttl(ttl) })
  const value = need<(value: unknown) => unknown>(change, typeof change === 'function')(state.get(keyOf(key)))
  return state.set(keyOf(key), value) && value
}

/** Null sorts before texts and numbers, and numbers sort before texts. */
function rangeOf(state: State, given: unknown, isIndex = false, more = {}): [string, unknown][] {
  const isBound = isIndex ? isIndexKey : isText
  const rules = {
    gte: isBound,
    lt: isBound,
    prefix: isBound,
    reverse: optional(isFlag),
    limit: optional(Number.isInteger),
  }
  const { gte, lt, prefix, reverse, limit } = optionsOf(given, { ...rules, ...more })
  const rank = (bound: unknown) =>
    (!isIndex ? bound : bound === null ? -Infinity : isText(bound) ? Infinity : bound) as number
  const found = [...state].sort().filter(([key, value]) => {
    const place = (isIndex ? value : key) as number
    if (prefix !== undefined) return isIndex ? place === prefix : key.startsWith(prefix as string)
    return (gte === undefined || place >= rank(gte)) && (lt === undefined || place < rank(lt))
  })
  return (reverse ? found.reverse() : found).slice(0, limit as number)
}

interface Method {
  /** Lists of valid arguments. */
  readonly calls: unknown[][]
  model(state: State, ...args: unknown[]): unknown
}

function listings(isIndex: boolean, [low, high]: unknown[]) {
  const calls = [[{ gte: low, lt: high, reverse: true, limit: 5 }], [{ prefix: low }]]
  const cursor = (value: unknown) => value === undefined || value === null
  return {
    range: { calls, model: (state, range) => rangeOf(state, range, isIndex) },
    count: { calls, model: (state, range) => rangeOf(state, range, isIndex).length },
    page: {
      calls: [...calls, [{ cursor: undefined }]],
      model: (state, range) => rangeOf(state, range, isIndex, { cursor }),
    },
  } satisfies Record<string, Method>
}

const reads = {
  ...listings(false, ['a', 'c']),
  get: { calls: [['a']], model: (state, key) => state.get(keyOf(key)) },
  getEntry: { calls: [['a']], model: (state, key) => [...state].find(([one]) => one === keyOf(key)) },
  has: { calls: [['a']], model: (state, key) => state.has(keyOf(key)) },
  getMany: {
    calls: [[['a', 'b']]],
    model: (state, keys) => need<unknown[]>(keys, Array.isArray(keys)).map((key) => state.get(keyOf(key))),
  },
} satisfies Record<string, Method>

const indexReads = {
  ...listings(true, [1, 3]),
  get: { calls: [[1]], model: (state, key) => rangeOf(state, { prefix: need(key, key !== null) }, true)[0] },
} satisfies Record<string, Method>

const bufferedWrites = {
  put: {
    calls: [['a', 7, { ttl: 1e6, keepExpiry: true }]],
    model: (state, key, value, options) => put(state, key, value, optionsOf(options, buffered)),
  },
  delete: { calls: [['a']], model: (state, key) => void state.delete(keyOf(key)) },
} satisfies Record<string, Method>

const keyspaceMethods = {
  ...reads,
  put: {
    calls: [
      ['a', 7, { ttl: 1e6, lease: undefined, keepExpiry: true }],
      ['d', 7, { ifAbsent: true }],
    ],
    model: put,
  },
  delete: { calls: [['a', {}]], model: (state, key, options) => optionsOf(options) && state.delete(keyOf(key)) },
  merge: {
    calls: [['a', (value = 0) => value + 1, { ttl: 1e6, lease: undefined }]],
    model: merge,
  },
  increment: {
    calls: [['a', 5, { ttl: 1e6, lease: undefined }]],
    model: (state, key, step = 1, options) =>
      merge(state, key, (value = 0) => value + need<number>(step, Number.isFinite(step)), options),
  },
  migrate: {
    calls: [[(value: number) => value + 1, { signal: undefined }]],
    model(state, change, options) {
      optionsOf(options, { signal: (one) => one === undefined })
      return [...state.keys()].map((key) => merge(state, key, change, {})).length
    },
  },
  clear: {
    calls: reads.range.calls,
    model: (state, range) => rangeOf(state, range).filter(([key]) => state.delete(key)).length,
  },
  watch: {
    calls: [[{ key: 'a' }], [{ prefix: 'a', from: undefined, signal: undefined }], [{ range: { gte: 'a' } }]],
    model(_, options) {
      const range = (bounds: unknown) => bounds !== undefined && Boolean(optionsOf(bounds, { gte: isText }))
      const absent = (value: unknown) => value === undefined
      optionsOf(options, { key: isText, prefix: isText, range, from: absent, signal: absent })
    },
  },
  index: { calls: [['byValue']], model: (_, name) => need(undefined, name === 'byValue') },
  dropIndex: { calls: [['other']], model: () => need(undefined, false) },
  at: { calls: [[undefined]], model: () => need(undefined, false) },
  in: { calls: [[undefined]], model: () => need(undefined, false) },
  batch: { calls: [[undefined]], model: (_, shared) => need(undefined, shared === undefined) },
} satisfies Record<Exclude<keyof OrbitKeyspace<unknown>, 'name' | '~sealed'>, Method>

const databaseMethods = {
  keyspace: {
    calls: [['other', { key: undefined, value: undefined, schema: undefined, indexes: undefined }]],
    model(_, name, options) {
      const absent = (value: unknown) => value === undefined
      keyOf(name) && optionsOf(options, { key: absent, value: absent, schema: absent, indexes: absent })
    },
  },
  transact: {
    calls: [[() => {}, { attempts: 3, readOnly: true, signal: undefined }]],
    model(_, run, options) {
      optionsOf(options, {
        attempts: optional(Number.isInteger),
        readOnly: optional(isFlag),
        signal: (one) => one === undefined,
      })
      need(run, typeof run === 'function')
    },
  },
  snapshot: { calls: [[{}]], model: (_, options) => void optionsOf(options) },
} satisfies Record<Exclude<keyof OrbitDatabase, 'batch' | 'leases' | 'close' | '~sealed' | symbol>, Method>

// ---- the comparison

/** The values that differ from a valid one by one slip, at any depth. */
function* variantsOf(valid: unknown): Generator<unknown> {
  if (Array.isArray(valid)) {
    for (const [at, item] of valid.entries())
      for (const slip of [...slips, ...variantsOf(item)]) yield valid.with(at, slip)
  } else if (valid?.constructor === Object) {
    for (const [name, item] of Object.entries(valid))
      for (const slip of [...slips, ...variantsOf(item)]) yield { ...valid, [name]: slip }
    yield { ...valid, misspelt: true }
  }
}

/** Completes a call, and keeps what the model can tell of its result. */
async function settle(method: string, pending: unknown): Promise<unknown> {
  const result = Object(await pending)
  const pair = ({ key, value }: Options) => [key, value]
  if ('close' in result) return void (await Promise.resolve(result.ready).finally(() => result.close()))
  if ('commit' in result) return void (result.size > 0 && (await result.commit()))
  if (method === 'range') return (await all<Options>(result)).map(pair)
  if (method === 'page') return result.entries.map(pair)
  if ('revision' in result) return pair(result)
  return ['put', 'index', 'keyspace'].includes(method) ? undefined : pending
}

async function compare(db: Loose): Promise<void> {
  const numbers = db.keyspace('numbers', { indexes: { byValue: { by } } })
  const stateOf = async () => (await settle('range', numbers.range())) as [string, unknown][]
  async function reset(): Promise<void> {
    await numbers.clear()
    await initial.reduce((batch, entry) => batch.put(...entry), numbers.batch()).commit()
  }
  await reset()
  const snapshot = await db.snapshot()
  type Within = (use: (target: Loose) => unknown) => unknown
  const targets: [string, Record<string, Method>, Within][] = [
    ['database', databaseMethods, (use) => use(db)],
    ['keyspace', keyspaceMethods, (use) => use(numbers)],
    ['index', indexReads, (use) => use(numbers.index('byValue'))],
    ['snapshot', reads, (use) => use(numbers.at(snapshot))],
    ['batch', bufferedWrites, (use) => use(numbers.batch())],
    ['transaction', { ...reads, ...bufferedWrites }, (use) => db.transact(async (tx: Loose) => use(numbers.in(tx)))],
    [
      'index in a transaction',
      indexReads,
      (use) => db.transact(async (tx: Loose) => use(numbers.in(tx).index('byValue'))),
    ],
  ]
  const differences: string[] = []
  for (const [targetName, methods, within] of targets) {
    for (const [name, { calls, model }] of Object.entries(methods)) {
      for (const args of calls.flatMap((valid) => [valid, ...variantsOf(valid)]) as unknown[][]) {
        const state = new Map(initial)
        const expected = await (async () => model(state, ...args))().catch(() => 'refused')
        const actual = await (async () => within((target) => settle(name, target[name](...args))))().catch((error) =>
          /^[a-z]+\.[a-z_]+$/.test(error.code) ? 'refused' : `${error}`,
        )
        const stored = await stateOf()
        if (!isDeepStrictEqual([actual, stored], [expected, [...state].sort()]))
          differences.push(
            `${targetName}.${name}(${shown(args)}) gave ${shown([actual, stored])}, not ${shown(expected)}`,
          )
        if (!isDeepStrictEqual(stored, initial)) await reset()
      }
    }
  }
  assert.ok(differences.length === 0, differences.join('\n'))
}

const shown = (value: unknown): string => inspect(value, { depth: 4, breakLength: Infinity, compact: 9 })

const small = { durability: 'none', reserveBytes: 0 } as const
const handles = {
  ...places,
  open: (t: TestContext) => open(temporaryFolder(t).path, small),
  async connect(t: TestContext) {
    const store = await open(temporaryFolder(t).path, { ...small, share: true })
    t.after(() => store.close())
    return connect(store.path, { timeout: 120_000, attemptTimeout: 60_000 })
  },
}

for (const [place, start] of Object.entries(handles)) {
  test(`slips: ${place}`, async (t) => {
    const db = await start(t)
    await compare(db as unknown as Loose).finally(() => db.close())
  })
}

test('openDatabase works with each of its options, and refuses a slip in any', async (t) => {
  const { path } = temporaryFolder(t)
  const defaults = openConfig.parse({})
  const others = {
    strict: true,
    createIfMissing: false,
    readOnly: true,
    share: true,
    waitForLock: 1,
    syncOnLoop: false,
    deferUnsyncedWrites: true,
    memoryShares: 2,
    tiering: undefined,
    progress() {},
    disk: realDisk(),
    clock: realClock,
    randomUint32: () => 4,
    table: undefined as never,
    // A replica has no writer here, and so comes last.
    replica: true,
  } satisfies Required<Omit<OpenOptions, keyof typeof defaults>>
  const ofClients = {
    ...{ username: 'app', password: 'secret', token: 'secret', tls: {}, transport: 'http', timeout: 9000 },
    ...{ attemptTimeout: 9000, connections: 2, consistency: 'strong', ack: 'one', discover: false },
    ...{ retryWrites: false, reconnect: 'always', traceparent: () => undefined },
  } as const satisfies Required<Omit<OpenDatabaseOptions, keyof OpenOptions>>
  const first = await openDatabase(path, small)
  await first.keyspace('users').put('ada', 1)
  await first.close()
  for (const [name, value] of Object.entries({ ...defaults, ...ofClients, ...others })) {
    const db = await openDatabase(path, { ...small, [name]: value })
    assert.equal(await db.keyspace('users').get('ada'), 1, name)
    if (name === 'readOnly') await assert.rejects(db.keyspace('users').put('ada', 2), { code: 'engine.read_only' })
    await db.close()
    if (name in ofClients || !['boolean', 'number'].includes(typeof value)) continue
    for (const slip of [Number.NaN, 'text'])
      await assert.rejects(openDatabase(path, { ...small, [name]: slip }), { code: /^[a-z]+\.[a-z_]+$/ }, name)
  }
})
