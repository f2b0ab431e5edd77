/**
 * Compares a cluster's order store with the reference model, through the remote client, while leaders are killed. Its
 * Parquet archive loses its files, and its receipts are pruned.
 */

import assert from 'node:assert/strict'
import { readdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Random, seedsFor, snakeCase } from '@orbitkv/base'
import {
  changeRules,
  compareList,
  compareQueries,
  inText,
  Model,
  names,
  operate,
  removeArchived,
  rulesOf,
  runBatch,
  users,
} from '@orbitkv/orders/suite'
import { connectOrders, type Level } from 'orbitkv/orders'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { temporaryFolder } from '../support/files.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'

const [seed] = seedsFor('orders cluster', { kept: [], fresh: 1 })

test(`orders on a cluster agree with a plain model, seed ${seed}`, { skip: missingEtcd }, async (t) => {
  const folder = temporaryFolder(t).path
  const [file, archive] = [join(folder, 'orders.toml'), join(folder, 'archive')]
  const tables = names.flatMap((name) => [
    `[instruments."${name}"]`,
    ...Object.entries(rulesOf(name)).map(([rule, value]) => `${snakeCase(rule)} = "${value}"`),
  ])
  const configure = (top: string) =>
    writeFileSync(
      file,
      [top, ...tables, '[archive]', `parquet = "${archive}"`, 'interval = "1h"', 'kept = "1ms"'].join('\n'),
    )
  configure('')
  const ports = [await freePort(), await freePort(), await freePort()]
  const cluster = new TestCluster(t, { args: [`--orders=${file}`], env: { ORBIT_CLUSTER_SHARDS: '2' } })
  await cluster.start((index) => ({ args: [`--orders-port=${ports[index]}`] }))
  // The client starts on the node that is killed first.
  const first = cluster.nodes.indexOf(await cluster.leaderOf(0))
  const urls = [...ports.slice(first), ...ports.slice(0, first)].map((port) => `http://127.0.0.1:${port}`)
  const orders = await connectOrders(urls, { timeout: 120_000 })
  t.after(() => orders.close())
  // A new cluster may be healthy a moment before it has raised its version, which this list needs too.
  await eventually(() => orders.listFinished({ user: users[0] }))
  const [model, random] = [new Model(), new Random(seed!)]
  const trial = { orders, model, random }

  const stop = new AbortController()
  t.after(() => stop.abort())
  const [instrument] = names as [string]
  const [events, bids] = [[] as number[][], new Map<string, Level>()]
  const following = Promise.all([
    (async () => {
      for await (const { order } of orders.events({ instrument, after: 0 }, stop))
        events.push([order.id, order.version])
    })(),
    (async () => {
      for await (const depth of orders.depthChanges({ instrument, levels: 100 }, stop))
        for (const level of depth.bids) level.quantity === '0' ? bids.delete(level.price) : bids.set(level.price, level)
    })(),
  ])

  async function trade(rounds: number) {
    for (let round = 0; round < rounds; round++) {
      const [atomic, only] = [random.chance(4), random.pick(names)]
      await runBatch(
        trial,
        random.below(atomic ? 30 : 120),
        atomic,
        (command) => !atomic || command.instrument === only,
      )
      await operate(trial)
      if (round === 2) await orders.archiveNow()
      await compareQueries(trial)
    }
    for (const name of names) await changeRules(trial, name)
    for (const list of ['listOpen', 'listFinished', 'listTrades'] as const)
      await compareList(trial, random.pick(users), list)
  }

  /** Placements are repeatable, so a batch of them has one right result even if its node dies meanwhile. */
  async function killLeader(shard: number) {
    const leader = await cluster.leaderOf(shard)
    const placing = runBatch(trial, 300, false, ({ type }) => type === 'place')
    await Promise.all([placing, leader.kill()])
    // Every shard has a leader again before commands are sent that cannot be repeated.
    await orders.instruments()
    await trade(5)
    return leader
  }

  await trade(5)
  await (await killLeader(0)).start()
  await cluster.untilHealthy()
  await removeArchived(trial, () => {
    for (const entry of readdirSync(archive).filter((one) => one !== 'executions'))
      rmSync(join(archive, entry), { recursive: true })
  })
  await trade(5)

  if (model.halted.delete(instrument)) await orders.resume(instrument)
  const expiring = { type: 'place', instrument, user: users[0], clientOrderId: 'e', side: 'buy', price: 0, quantity: 6 }
  model.rules.set(instrument, new Model().rules.get(instrument)!)
  await orders.configure(instrument, undefined)
  const ref = { instrument, id: model.run(expiring) as number }
  await eventually(() => orders.executeOne({ ...inText(expiring), expiresAt: Date.now() + 500 } as never))
  await eventually(async () => (await orders.get(ref))?.state === 'expired')
  model.record(Object.assign(model.orders.at(-1)!, { state: 'expired', expires: true }))
  await killLeader(1)

  await orders.archiveNow()
  configure('receipts_kept = "1ms"')
  await Promise.all(cluster.nodes.map((node) => node.kill()))
  await Promise.all(cluster.nodes.map((node) => node.start()))
  await cluster.untilHealthy()
  for (const user of users)
    await eventually(async () => {
      const [finished, trades] = [await orders.listFinished({ user }), await orders.listTrades({ user })]
      return finished.orders.length + trades.executions.length === 0
    })
  model.prune()
  await trade(2)

  const byPrice = (a: Level, b: Level) => Number(b.price) - Number(a.price)
  const caughtUp = eventually(() => {
    assert.deepEqual(events, model.events.get(instrument))
    assert.deepEqual([...bids.values()].sort(byPrice), model.levels(instrument, 'buy'))
    return true
  })
  await Promise.race([following, caughtUp])
  stop.abort()
  await following
})
