/** A JavaScript program trades for one account on a server without a password. orders.proto makes the caller the default user. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { connectOrders } from 'orbitkv/orders'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'

test("a client that names no user places and lists the caller's orders", async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orders.toml'), '[instruments.ACME]\ntick = "1"\nlot = "1"\n')
  const server = await startServer(['--orders=orders.toml', '--orders-port=0', '--data=data'], { folder })
  t.after(() => server.run.kill())
  const orders = await connectOrders(JSON.parse((await server.run.says(/^.*\n/))[0]).orders.url)
  t.after(() => orders.close())
  const account = { instrument: 'ACME' } as { instrument: string; user: string }
  const terms = { ...account, side: 'buy', price: '5', quantity: '1' } as const
  const { id } = await orders.place({ ...terms, clientOrderId: 'a' })
  await orders.execute([{ type: 'place', ...terms, clientOrderId: 'b' }])
  await orders.cancel({ ...account, id })
  const lists = [
    await orders.active(account),
    (await orders.listOpen(account)).orders,
    (await orders.listFinished(account)).orders,
    (await orders.orderHistory(account)).orders,
  ]
  assert.deepEqual(
    lists.flat().map(({ user, clientOrderId }) => `${user} ${clientOrderId}`),
    ['default b', 'default b', 'default a', 'default a'],
  )
})
