/**
 * Part of `npm run test:upgrade`: a cluster of each release opens on this code with all that it was doing when it stopped,
 * and nodes of an older release than the last never run beside this one.
 */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { clusterVersionMax, clusterVersionMin } from '@orbitkv/routing'
import * as client from 'orbitkv/client'
import { TestCluster } from '../cluster/harness.ts'
import { root } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { checkoutOf, lastRelease } from './checkouts.ts'
import { Installation } from './installation.ts'
import { Workload } from './workload.ts'

const releases = [
  { name: '0.2.0', commit: '6bd625e', version: 1, hasRuns: false },
  { name: '0.3.0', commit: '91957502', version: 2, hasRuns: false },
  { name: '0.4.0', commit: 'f4e4ee6d', version: 3, hasRuns: false },
  { name: '0.5.0', commit: 'b22ca691', version: 4, hasRuns: true },
  { name: '0.6.0', commit: '52040444', version: 5, hasRuns: true },
  { name: '0.7.0', commit: 'b07fa102', version: 5, hasRuns: true },
  { name: '0.8.0', commit: 'c77eeec1', version: 6, hasRuns: true },
  { name: '0.9.0', commit: '6f0ed8a7', version: 7, hasRuns: true },
  { name: '0.10.0', commit: '9d09244f', version: 8, hasRuns: true },
  { name: '0.11.0', commit: '0f485627', version: 9, hasRuns: true },
]

/** Each step adds its name to a file, so that a repetition shows even if the actor's state forgets it. */
const jobModule = `
import { appendFileSync, readFileSync } from 'node:fs'

export const Job = defineActor({
  name: 'job',
  state: () => ({ stage: 'new' }),
  methods: {
    begin: (ctx) => void ctx.start('work'),
    stage: (ctx) => ctx.state.stage,
    steps: () => readFileSync(process.env.STEPS_FILE, 'utf8'),
    approve: (ctx) => void ctx.notify('work', 'approval'),
    async work(ctx) {
      await ctx.step('pay', () => appendFileSync(process.env.STEPS_FILE, 'pay '))
      ctx.state.stage = 'waiting'
      await ctx.waitFor('approval')
      await ctx.step('ship', () => appendFileSync(process.env.STEPS_FILE, 'ship'))
      ctx.state.stage = 'done'
    },
  },
})
`

/** Preloaded into a node. It stalls two transactions whose parts are prepared: one before its decision, and one after it. */
const stallModule = `
import { serialize } from 'node:v8'
import { Router } from './current/cluster/routing/src/router.ts'

const { call } = Router.prototype
const toCommit = new Set()
const stall = (name) => new Promise(() => console.error('stalled the transaction', name))
Router.prototype.call = function (shard, service, message, options) {
  const kind = service === 'transactions' && message.kind
  if (kind === 'commit' && toCommit.has(message.id)) return stall('committed')
  const reply = call.call(this, shard, service, message, options)
  if (kind !== 'prepare') return reply
  const work = serialize(message.work)
  if (work.includes('committed:')) toCommit.add(message.id)
  return work.includes('aborted:') ? reply.then(() => stall('aborted')) : reply
}
`

/** Enough keys that each shard has some. */
const keysOf = (prefix: string): string[] => Array.from({ length: 16 }, (_, index) => `${prefix}:${index}`)
const text = (bytes: Uint8Array | undefined): string | undefined => bytes && Buffer.from(bytes).toString()

for (const { name, commit, version, hasRuns } of releases) {
  const waiting = hasRuns ? 'a waiting run' : 'a reminder'
  test(`a cluster of ${name} that stopped with prepared transactions and ${waiting} opens whole`, async (context) => {
    const { cluster, installations, urls, workload, connect } = await clusterOf(context, commit, hasRuns)
    for (const [index, { path }] of installations.entries()) {
      writeFileSync(join(path, 'stall.mjs'), stallModule)
      cluster.nodes[index].env.NODE_OPTIONS = `--import=${join(path, 'stall.mjs')}`
    }
    await Promise.all(cluster.nodes.map((node) => node.start()))
    const old = await connect(checkoutOf(commit))
    await eventually(async () => (await cluster.status()).version === version)
    for (let round = 0; round < 10; round++) await workload.round(old)
    await workload.settleOrders()
    if (hasRuns) {
      await callJob(old, 'begin')
      await eventually(async () => (await callJob(old, 'stage')) === 'waiting')
    }
    for (const outcome of ['committed', 'aborted']) {
      const operations = keysOf(outcome).map((key) => ({ op: 'put', key, value: 'old' }))
      // It gets no answer before its node is killed.
      fetch(`${urls[0]}/v1/txn`, { method: 'POST', body: JSON.stringify({ operations }) }).catch(() => {})
      await eventually(() => cluster.nodes.some(({ output }) => output.includes(`stalled the transaction ${outcome}`)))
    }
    await Promise.all(cluster.nodes.map((node) => node.kill()))
    await old.close()

    for (const installation of installations) installation.install(root)
    for (const { env } of cluster.nodes) delete env.NODE_OPTIONS
    await Promise.all(cluster.nodes.map((node) => node.start()))
    await cluster.untilHealthy()
    await eventually(async () => (await cluster.status()).version === clusterVersionMax)
    const db = await connect(root)
    const read = async (prefix: string) => new Set((await db.getMany(keysOf(prefix))).map(text))
    assert.deepEqual(await read('committed'), new Set(['old']))
    assert.deepEqual(await read('aborted'), new Set([undefined]))
    // The parts hold no locks any more.
    await db.transact(async (transaction) => {
      for (const key of [...keysOf('committed'), ...keysOf('aborted')]) transaction.put(key, 'new')
    })
    assert.deepEqual([await read('committed'), await read('aborted')], [new Set(['new']), new Set(['new'])])
    if (hasRuns) {
      await callJob(db, 'approve')
      await eventually(async () => (await callJob(db, 'stage')) === 'done')
      assert.equal(await callJob(db, 'steps'), 'pay ship')
    }
    await workload.check(db)
    for (let round = 0; round < 5; round++) await workload.round(db)
    await workload.check(db)
    const verified = await cluster.command('verify')
    assert.equal(verified.code, 0, verified.stdout + verified.stderr)
  })
}

test('a node refuses to start beside nodes of 0.10.0, and those refuse the cluster once it has been opened', async (context) => {
  const { cluster, installations, workload, connect } = await clusterOf(context, '9d09244f')
  const [first, second, third] = cluster.nodes
  await Promise.all(cluster.nodes.map((node) => node.start()))
  const old = await connect(checkoutOf('9d09244f'))
  await workload.round(old)

  await first.kill('SIGTERM')
  installations[0].install(root)
  await assert.rejects(first.start(), /"error".*cluster\.older_node_running.*node n2 runs a release before 0\.11\.0/)
  installations[0].install(checkoutOf('9d09244f'))
  await first.start()
  assert.equal((await cluster.untilHealthy()).version, 8)
  await workload.round(old)

  await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')))
  for (const installation of installations.slice(0, 2)) installation.install(root)
  await Promise.all([first.start(), second.start()])
  assert.equal((await cluster.status()).version, clusterVersionMin)
  await assert.rejects(third.start(), /cluster\.node_too_old.*upgrade this node/)
  installations[2].install(root)
  await third.start()
  await cluster.untilHealthy()
  await workload.check(await connect(root))
})

test('a cluster of the last release whose version has never risen upgrades node by node', async (context) => {
  const { cluster, installations, workload, connect } = await clusterOf(context, lastRelease)
  const [first, ...others] = cluster.nodes
  // The version rises only while all founders are live.
  await first.start()
  await first.kill('SIGTERM')
  await Promise.all(others.map((node) => node.start()))
  assert.equal((await cluster.status()).version, 1)

  let old: client.Client | undefined
  for (const [index, node] of cluster.nodes.entries()) {
    await node.kill('SIGTERM')
    installations[index].install(root)
    await node.start()
    assert.equal((await cluster.untilHealthy()).version, index < 2 ? clusterVersionMin : clusterVersionMax)
    old ??= await connect(checkoutOf(lastRelease))
    for (let round = 0; round < 5; round++) await workload.round(old)
  }
  await workload.check(await connect(root))
})

/** Three nodes of a release with every product. The caller starts them. */
async function clusterOf(context: TestContext, commit: string, hasRuns = false) {
  const cluster = new TestCluster(context)
  const installations = [0, 1, 2].map(() => new Installation(checkoutOf(commit)))
  await cluster.startCoordinator()
  for (const installation of installations) {
    context.after(() => installation.remove())
    const { path, launcher, productFlags } = installation
    if (hasRuns) writeFileSync(join(path, 'actors.mjs'), jobModule, { flag: 'a' })
    const env = { STEPS_FILE: join(cluster.directory, 'steps') }
    await cluster.addNode({ launcher, env, args: ['--orders-port=0', ...productFlags] })
  }
  const urls = cluster.nodes.map(({ url }) => url)
  const workload = Object.assign(new Workload(), { urls })
  /** Connects with the client of a checkout, once every shard serves. */
  const connect = async (checkout: string): Promise<client.Client> => {
    const library: typeof client =
      checkout === root ? client : await import(join(checkout, 'apps/orbitkv/src/client.ts'))
    const body = JSON.stringify({ operations: keysOf('ready').map((key) => ({ op: 'put', key, value: '' })) })
    await eventually(async () => (await fetch(`${urls[0]}/v1/txn`, { method: 'POST', body })).ok)
    const db = await library.connect(urls)
    context.after(() => db.close())
    return db
  }
  return { cluster, installations, urls, workload, connect }
}

async function callJob(db: client.Client, method: string): Promise<unknown> {
  const path = `/v1/actors/job/1/${method}`
  return (await db.api.write<{ result: unknown }>({ method: 'POST', path, body: { args: [] } })).result
}
