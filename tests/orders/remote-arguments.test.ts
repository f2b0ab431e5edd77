/** `connectOrders` accepts and refuses what the embedded calls do, whatever value stands in any field of any call. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from 'orbitkv'
import { type ConnectedOrders, connectOrders, openOrders } from 'orbitkv/orders'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { Embedded, placement } from './harness.ts'

type Call = Exclude<keyof ConnectedOrders, 'close' | symbol>

const expiresAt = 2 ** 44
const rules = { tick: '1', lot: '1' }
const values = [undefined, null, 0, 1, -1, 1.5, 2 ** 32, '', '1', '\ud800', true, {}]

/** The valid arguments of every call, in a book with the orders 1 and 2 of one user. */
function samples(instrument: string, user: string): Record<Call, unknown[]> {
  const target = { instrument, id: 1, user, clientOrderId: 'buy', version: 1 }
  const terms = { side: 'buy', price: '100', quantity: '2', expiresAt, data: undefined }
  const named = { instrument, user, clientOrderId: 'buy' }
  const read = { consistency: 'strong' }
  const list = [{ instrument, user, from: 0, to: expiresAt, cursor: undefined, limit: 5 }]
  const events = [{ instrument, user, after: 0 }]
  const trade = { instrument, tradeId: 't', buyId: 1, sellId: 2, buyVersion: 1, price: '100', quantity: '1' }
  return {
    place: [{ ...named, ...terms, clientOrderId: 'new', id: undefined }],
    amend: [{ ...target, ...terms }],
    reduce: [{ ...named, quantity: '1', reportId: 'r' }],
    fill: [{ instrument, id: 1, quantity: '1', price: '100', reportId: 'r' }],
    trade: [{ ...trade, user: undefined, expiresAt: undefined }],
    cancel: [{ instrument, id: 1, user, ...terms }],
    expire: [named],
    executeOne: [{ type: 'cancel', instrument, id: 1 }],
    execute: [[{ type: 'cancel', ...named }], { atomic: true }],
    cancelAll: [{ instrument, user, side: 'buy' }],
    configure: [instrument, { ...rules, priceMin: '1', openOrdersMax: 5, priceScale: 0 }],
    halt: [instrument],
    resume: [instrument],
    archiveNow: [],
    get: [target, read],
    active: [{ instrument, user, after: { instrument, id: 1 }, limit: 5 }],
    snapshot: [{ instrument, cursor: undefined, limit: 5 }],
    orderHistory: [{ instrument, user, before: 9, limit: 5 }],
    listOpen: list,
    listFinished: list,
    listTrades: list,
    executions: [{ ...named, after: 0, limit: 5 }],
    depth: [instrument, 5],
    top: [instrument, read],
    depthChanges: [{ instrument, levels: 5 }],
    rules: [instrument],
    instruments: [],
    history: events,
    pages: events,
    // It would wait for ever where no event matches, and it only flattens `pages`.
    events: [],
    retire: [instrument],
  }
}

/** Yields copies of `whole` in which one part, at any depth, is replaced by one of `values`. */
function* variantsOf(whole: unknown): Generator<unknown> {
  if (typeof whole !== 'object' || whole === null) return
  for (const [key, part] of Object.entries(whole))
    for (const other of [...values, ...variantsOf(part)])
      yield Object.assign(Array.isArray(whole) ? [...whole] : { ...whole }, { [key]: other })
}

/** Copies a value, with `name` in place of each `@`. */
function withName(value: unknown, name: string): unknown {
  if (typeof value !== 'object' || value === null) return value === '@' ? name : value
  if (Array.isArray(value)) return value.map((part) => withName(part, name))
  return Object.fromEntries(Object.entries(value).map(([key, part]) => [key, withName(part, name)]))
}

/** A server looks for a client order id without a user among the caller's orders, unless an operator gives the id too. */
function withCaller(value: unknown, owner: string): unknown {
  if (Array.isArray(value)) return value.map((part) => withCaller(part, owner))
  const { id, clientOrderId } = Object(value)
  if (clientOrderId !== 'buy' || 'user' in Object(value)) return value
  return { ...value!, user: id === undefined ? 'default' : owner }
}

/** A server also takes the caller for the user of a placement or a list. */
function embeddedArguments(call: Call, args: unknown[], owner: string): unknown[] {
  const [first] = args
  const isOfCaller = /^(place|active|orderHistory|list)/.test(call) && !('user' in Object(first))
  const mayHaveFields = first === undefined || typeof first === 'object'
  return isOfCaller && mayHaveFields ? [{ ...first, user: 'default' }] : args.map((value) => withCaller(value, owner))
}

/** The result without its times, or the error's code. */
async function outcomeOf(orders: ConnectedOrders, call: Call, args: unknown[]): Promise<unknown> {
  try {
    const result = await Reflect.apply(orders[call], orders, args)
    const value = result?.[Symbol.asyncIterator] ? await result.next().finally(() => result.return()) : result
    return JSON.stringify(value, (field, inner) => {
      if (/^(created|updated|executed)At$|^next$/.test(field)) return typeof inner
      if (field === 'error') return inner?.code
      return inner?.constructor === Object ? Object.fromEntries(Object.entries(inner).sort()) : inner
    })
  } catch (error) {
    return `refused: ${(error as { code?: string }).code}`
  }
}

test('every call has the same outcome embedded and remote', async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orders.toml'), '[instruments."*"]\ntick = "1"\nlot = "1"\n')
  const server = await startServer(['--orders=orders.toml', '--orders-port=0', '--data=data'], { folder })
  const { port } = JSON.parse((await server.run.says(/^.*\n/))[0]).orders
  const remote = (await connectOrders(`http://127.0.0.1:${port}`)) as ConnectedOrders
  t.after(() => remote.close())
  t.after(() => server.run.kill())
  const { orders: embedded } = await Embedded.open(t, { instruments: { '*': rules } })
  await t.test('a batch has its results although the caller has emptied its array', async () => {
    for (const orders of [embedded, remote]) {
      const batch = [placement('a'), placement('b')]
      const results = orders.execute(batch)
      batch.length = 0
      assert.equal((await results).length, 2)
    }
  })
  await t.test('an abort ends a feed in the middle of a page', async () => {
    const stop = new AbortController()
    const feed = remote.events({ instrument: 'BTC', after: 0 }, { signal: stop.signal })
    await feed.next()
    stop.abort()
    assert.equal((await feed.next()).done, true)
  })
  const differences: string[] = []
  for (const [call, sample] of Object.entries(samples('@', '@')) as [Call, unknown[]][]) {
    // Each trial has an instrument and a user of its own.
    const variants = [sample, ...variantsOf(sample)]
    const names = variants.map((_, index) => `${call}-${index}`)
    const trials = variants.map((args, index) => withName(args, names[index]!) as unknown[])
    const run = async (orders: ConnectedOrders) => {
      const sides = ['buy', 'sell'] as const
      await orders.execute(
        names.flatMap((name) =>
          sides.map((side) => placement(side, { instrument: name, user: name, side, expiresAt })),
        ),
      )
      return Promise.all(
        trials.map((args, index) =>
          outcomeOf(orders, call, orders === remote ? args : embeddedArguments(call, args, names[index]!)),
        ),
      )
    }
    const [expected, actual] = await Promise.all([run(embedded), run(remote)])
    if (call !== 'events' && call !== 'retire') assert.doesNotMatch(String(expected[0]), /^refused/, call)
    for (const [index, args] of trials.entries()) {
      if (actual[index] === expected[index]) continue
      differences.push(
        `${call} ${JSON.stringify(args)}: ${String(actual[index]).slice(0, 40)}, not ${String(expected[index]).slice(0, 40)}`,
      )
    }
  }
  assert.ok(differences.length === 0, differences.join('\n'))
  await t.test('a client refuses the options and report fields that a store refuses', async (t) => {
    const url = `http://127.0.0.1:${port}`
    await assert.rejects(connectOrders(url, Object({ retries: 1 })), { code: 'store.unknown_option' })
    const store = await open(join(folder, 'strict'))
    const oracle = await openOrders(store, { instruments: { '*': rules } })
    t.after(() => oracle.close().then(() => store.close()))
    const order = { instrument: 'STRICT', id: 1 }
    const fill = { type: 'fill', ...order, quantity: '1' }
    const unknown = { colour: 'red' }
    for (const orders of [oracle, remote]) await orders.place(placement('a', { instrument: 'STRICT', quantity: '99' }))
    const trials: [Call, ...unknown[]][] = [
      ['fill', { ...fill, reportId: 90412 }],
      ['fill', { ...fill, allowLate: 'yes' }],
      ['reduce', { ...order, quantity: '1', reportID: 'r' }],
      ['execute', [{ ...fill, reportId: '' }]],
      ['execute', [{ ...fill, allow_late: true }], { atomic: true }],
      ['execute', [], unknown],
      ['get', order, unknown],
      ['rules', 'STRICT', unknown],
      ['instruments', unknown],
      ['pages', { instrument: 'STRICT', after: 0 }, unknown],
      ['depthChanges', { instrument: 'STRICT' }, unknown],
    ]
    for (const [call, ...args] of trials) {
      const expected = await outcomeOf(oracle, call, args)
      assert.match(String(expected), /bad_request|unknown_option/)
      assert.equal(await outcomeOf(remote, call, args), expected, call)
    }
  })
})
