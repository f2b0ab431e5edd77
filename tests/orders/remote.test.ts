/** The remote client against the embedded order store: the same calls give the same results and errors. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { connectOrders, type RemoteOrders } from 'orbitkv/orders'
import { root, temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { call, Embedded, placement } from './harness.ts'

const BTC = { instrument: 'BTC' }
const user = 'ann'

/** Calls of every kind, right and wrong. Times, and cursors that hold them, are left out of the results. */
async function transcript(orders: RemoteOrders): Promise<unknown[]> {
  const loose = orders as unknown as Record<string, (...args: unknown[]) => Promise<unknown>>
  const target = { ...BTC, id: 1 }
  const first = async (stream: AsyncIterable<unknown>) => {
    for await (const value of stream) return value
    return undefined
  }
  const steps: ([string, ...unknown[]] | (() => Promise<unknown>))[] = [
    ['place', { ...placement('a', { data: 'GTC', expiresAt: 2 ** 44 }), type: 'limit' }],
    ['place', { ...placement('x'), tif: 'IOC' }],
    ['cancel', { ...target, version: undefined }],
    [
      'execute',
      [placement('b', { side: 'sell' }), placement('x', { price: 1 as never }), null, placement('x', { price: '0.5' })],
    ],
    ['execute', [placement('c'), placement('x', { price: '0.5' })], { atomic: true }],
    ['execute', [placement('c'), { ...placement('x'), prcie: 1, price: undefined }], { atomic: true }],
    ['execute', []],
    ['execute', 'nothing'],
    ['amend', { ...target, quantity: '5' }],
    ['reduce', { ...target, quantity: '1', version: 1 }],
    ['trade', { ...BTC, tradeId: 't', buyId: 1, sellId: 2, price: '100', quantity: '2' }],
    ['fill', { ...target, quantity: '1' }],
    ['fill', { ...target, quantity: '1', reportId: 'r' }],
    async () => orders.place({ ...(await orders.get(target))!, clientOrderId: 'again' }),
    ...[
      { id: 1.5 },
      { id: '1' },
      { version: -1 },
      { side: 'long' },
      { user: '\ud800' },
      { verison: 1 },
      { id: 99 },
    ].map((slip): [string, object] => ['cancel', { ...target, ...slip }]),
    ['get', target],
    ['get', { ...BTC, id: 99 }],
    ['get', { instrument: 'NONE', id: 1 }],
    async () => orders.active({ user, after: await orders.get(target) }),
    ['snapshot', { ...BTC, limit: 1 }],
    ['executions', target],
    ['history', { ...BTC, after: 0 }],
    ['depth', 'BTC'],
    ['top', 'BTC', { consistency: 'eventual' }],
    () => first(orders.depthChanges(BTC)),
    () => first(orders.events({ ...BTC, after: 2 })),
    ['configure', 'BTC', { tick: '2', lot: '1', openOrdersMax: 1 }],
    ['configure', 'BTC', { tick: '2', lot: '1', pricemax: '1' }],
    ['place', placement('d')],
    ['rules', 'BTC'],
    ['halt', 'BTC'],
    ['instruments'],
    ['rules', 'NONE'],
    ['configure', 'ADDED', { tick: '1', lot: '1' }],
    ['configure', 'ADDED', undefined],
    ['rules', 'ADDED'],
    ['retire', 'ADDED'],
    ['halt', 'ADDED'],
    ['resume', 'BTC'],
    ['listOpen', { user, limit: 1 }],
    ['listOpen', { user, instrument: undefined, cursor: null }],
    ['snapshot', { ...BTC, cursor: '' }],
    ['expire', target],
    ['cancelAll', {}],
    ['cancelAll', BTC],
    ['archiveNow'],
    ['orderHistory', { ...BTC, user }],
    ['listFinished', { user, from: 1 }],
    ['listTrades', { user }],
    ['listTrades', { user, cursor: 'x' }],
    ['close'],
    ['top', 'BTC'],
    ['place', placement('e')],
  ]
  const timeless = (value: unknown, field = ''): unknown => {
    if (/^(created|updated|executed)At$|^next$/.test(field)) return typeof value
    if (field === 'error') return (value as { code: string }).code
    if (typeof value !== 'object' || value === null) return value
    return Object.fromEntries(Object.entries(value).map(([name, inner]) => [name, timeless(inner, name)]))
  }
  const results = []
  for (const step of steps) {
    const result = typeof step === 'function' ? step() : loose[step[0]]!(...step.slice(1))
    results.push([step, await result.then(timeless, ({ code, retry, details }) => [code, retry, details.index])])
  }
  return results.map(([step, result]) => [typeof step === 'function' ? 'function' : JSON.stringify(step), result])
}

test('a remote client', async (t) => {
  const folder = temporaryFolder(t).path
  const rules = 'tick = "1"\nlot = "1"\n'
  writeFileSync(join(folder, 'orders.toml'), `[instruments.BTC]\n${rules}[instruments.ACME]\n${rules}`)
  writeFileSync(join(folder, 'users.acl'), 'user default on nopass ~* +@all\nuser bob on >bob-password ~* +@all\n')
  const flags = ['--orders=orders.toml', '--orders-port=0', '--http-port=0', '--data=data']
  const server = await startServer(flags, { folder, env: { ORBIT_REDIS_ACL_FILE: 'users.acl' } })
  const listeners = JSON.parse((await server.run.says(/^.*\n/))[0])
  const url = `http://127.0.0.1:${listeners.orders.port}`
  const dead = `http://127.0.0.1:${await freePort()}`

  await t.test('gives the results and errors of the embedded store', async () => {
    const instruments = { BTC: { tick: '1', lot: '1' }, ACME: { tick: '1', lot: '1' } }
    const { orders } = await Embedded.open(t, { instruments })
    assert.deepEqual(await transcript(await connectOrders([dead, url])), await transcript(orders))
  })

  await t.test("lists only the caller's orders, and a forbidden command fails alone", async () => {
    const orders = await connectOrders(url, { username: 'bob', password: 'bob-password' })
    t.after(() => orders.close())
    const [own, foreign] = ['bob', 'ann'].map((name) => orders.place(placement('f', { user: name })))
    await assert.rejects(foreign, { code: 'orders.forbidden' })
    assert.equal((await own).state, 'open')
    assert.equal((await orders.get({ ...BTC, clientOrderId: 'f' }))?.user, 'bob')
    for (const list of ['listOpen', 'listFinished', 'listTrades'] as const)
      await assert.rejects(orders[list]({ user }), { code: 'orders.forbidden' })
    await assert.rejects(orders.archiveNow(), { code: 'orders.forbidden' })
    assert.equal((await orders.history({ ...BTC, after: 0 })).events.length, 1)
    const http = (path: string, name?: string) => call(`${listeners.http.url}/v1/${path}`, undefined, name)
    assert.deepEqual((await http('orders/open', 'bob')).json, {
      orders: (await orders.listOpen({ user: 'bob' })).orders,
    })
    assert.equal((await http('orders/finished?user=ann', 'bob')).status, 403)
    const { next } = (await http('trades?user=ann&limit=2&from=1')).json
    assert.equal((await http(`trades?user=ann&cursor=${next}`)).json.executions.length, 1)
  })

  await t.test('the default user may leave out its name, also after a login and beside a client order id', async () => {
    const unnamed = placement('own')
    Reflect.deleteProperty(unnamed, 'user')
    const anonymous = await connectOrders(url)
    const loggedIn = await connectOrders(url, { password: 'any' })
    t.after(() => Promise.all([anonymous.close(), loggedIn.close()]))
    await anonymous.place({ ...unnamed, clientOrderId: 'anonymous' })
    assert.equal((await anonymous.get({ ...BTC, clientOrderId: 'anonymous' }))?.user, 'default')
    await anonymous.cancel({ ...BTC, clientOrderId: 'anonymous' })
    await loggedIn.place(unnamed)
    const ref = { ...BTC, clientOrderId: 'own' }
    assert.equal((await anonymous.get(ref))?.user, 'default')
    assert.equal((await anonymous.cancel(ref)).state, 'cancelled')
  })

  await t.test('names a wrong address or password', async () => {
    for (const wrong of [dead, listeners.http.url])
      await assert.rejects(connectOrders(wrong), { code: 'orders.unreachable', message: new RegExp(wrong) })
    for (const wrong of [[], '127.0.0.1:1', 'http://bob:secret@127.0.0.1:1'])
      await assert.rejects(connectOrders(wrong), { code: 'orders.bad_request' })
    const orders = await connectOrders(url, { username: 'bob', password: 'wrong' })
    t.after(() => orders.close())
    await assert.rejects(orders.top('BTC'), { code: /^http\./, retry: 'no' })
  })

  await t.test('runs the example matcher', async () => {
    const matcher = new TestProcess([process.execPath, ...nodeFlags, join(root, 'examples/orders/matcher.ts'), url])
    await matcher.says(/(?:^.* buys .*\n){3}/m)
    await matcher.kill()
  })

  await t.test('ends a stream with its signal, and gives up on a server that is gone', async () => {
    const orders = await connectOrders(url, { timeout: 200 })
    t.after(() => orders.close())
    const stop = new AbortController()
    const [stopped, cut] = [orders.pages(BTC, { signal: stop.signal }), orders.pages(BTC)]
    await Promise.all([stopped.next(), cut.next()])
    const last = stopped.next()
    stop.abort()
    assert.equal((await last).done, true)
    await server.run.kill()
    await assert.rejects(
      async () => {
        for await (const _ of cut);
      },
      { code: 'orders.unreachable' },
    )
    await assert.rejects(orders.cancel({ ...BTC, id: 1 }), { code: 'orders.unreachable' })
  })
})
