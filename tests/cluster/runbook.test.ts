/** The runbook's remedies for a cluster, run with the real commands on real nodes and etcd. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { cpSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { hour } from '@orbitkv/base'
import { connect } from '@orbitkv/client'
import { type Fields, schemas } from '@orbitkv/node'
import { Redis } from 'ioredis'
import { root } from '../support/files.ts'
import { parseDocument, preferThisProcess } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { missingEtcd, secret, TestCluster, type TestNode } from './harness.ts'

preferThisProcess()

const keys = Array.from({ length: 20 }, (_, index) => `key:${index}`)
const metrics = async ({ ports }: TestNode) => (await fetch(`http://127.0.0.1:${ports.metrics}/metrics`)).text()
const readiness = async ({ url }: TestNode) => (await fetch(`${url}/readyz`)).status

async function ask({ ports }: TestNode, command: string, ...args: (string | number)[]): Promise<unknown> {
  const redis = new Redis(ports.redis, '127.0.0.1', { retryStrategy: null, enableReadyCheck: false })
  return redis.call(command, ...args).finally(() => redis.disconnect())
}

test('the runbook', { skip: missingEtcd }, async (t) => {
  const cluster = new TestCluster(t, { env: { ORBIT_CLUSTER_SHARDS: '1' } })
  const setClock = (node: string, offsetMs: number): string => {
    const path = join(cluster.directory, `${node}.clock`)
    writeFileSync(`${path}.new`, String(offsetMs))
    renameSync(`${path}.new`, path)
    return path
  }
  const NODE_OPTIONS = `--import=${join(import.meta.dirname, 'shifted-clock.mjs')}`
  await cluster.start((index) => ({ env: { NODE_OPTIONS, CLOCK_OFFSET_FILE: setClock(`n${index + 1}`, 0) } }))
  const [n1, n2, n3] = cluster.nodes
  const ran: string[] = []
  const run = async (exitCode: number, ...args: string[]): Promise<string> => {
    const { code, stdout, stderr } = await cluster.command(...args)
    assert.equal(code, exitCode, stdout + stderr)
    if (code === 0) ran.push(args.join(' '))
    return stdout + stderr
  }
  const runJson = async ({ fields }: { fields: Fields }, ...args: string[]) =>
    parseDocument(await run(0, ...args, '--json'), fields)
  const statusShows = (text: RegExp) => eventually(async () => text.test((await cluster.command('status')).stdout))
  // A node is still ready during a short failover, so only a reply shows that the shard is back. A wrong reply is not retried.
  const assertKeys = async (node: TestNode) =>
    assert.deepEqual(await eventually(() => ask(node, 'MGET', ...keys)), keys)
  await ask(n1, 'MSET', ...keys.flatMap((key) => [key, key]))

  await t.test('transfer moves a leader', async () => {
    const { id } = (await cluster.leaderOf(0)) === n1 ? n2 : n1
    assert.deepEqual(await runJson(schemas.clusterTransfer, 'transfer', '0', id), { shard: 0, leader: id })
    assert.match((await cluster.command('transfer', '0')).stderr, /needs a shard and the id of a node/)
  })

  await t.test('scans continue after a transfer, and after their leader has been stopped', async (t) => {
    const scan = async (cursor: string) =>
      (await eventually(() => ask(n1, 'SCAN', cursor, 'COUNT', 1))) as [string, string[]]
    const client = await connect(n1.url)
    t.after(() => client.close())
    const snapshot = await client.snapshot()
    const firstPage = await snapshot.page({ limit: 1 })
    await run(0, 'transfer', '0', n3.id)
    const [afterFirst, first] = await scan('0')
    await run(0, 'transfer', '0', n2.id)
    const [afterSecond, second] = await scan(afterFirst)
    assert.equal(await n2.kill('SIGTERM'), 0)
    await n2.start()
    const [, third] = await scan(afterSecond)
    const sorted = keys.toSorted()
    assert.deepEqual([...first, ...second, ...third], sorted.slice(0, 3))
    const { entries } = await snapshot.page({ limit: 1, cursor: firstPage.cursor })
    assert.equal(Buffer.from(entries[0].key).toString(), sorted[1])
    await cluster.untilHealthy()
  })

  await t.test('nodes that are put back to old copies serve them only after a recovery', async () => {
    const restart = async (change: (data: string) => void): Promise<void> => {
      await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')))
      for (const { id } of cluster.nodes) change(join(cluster.directory, id))
      await Promise.all(cluster.nodes.map((node) => node.start()))
    }
    await restart((data) => cpSync(data, `${data}.copy`, { recursive: true }))
    await assertKeys(n1)
    await eventually(() => ask(n1, 'SET', 'later', 'x'))
    await restart((data) => {
      rmSync(data, { recursive: true })
      renameSync(`${data}.copy`, data)
    })
    await eventually(async () => (await cluster.command('recover')).stderr.includes('cluster.majority_lost'))
    await run(0, 'recover', '--accept-data-loss')
    await assertKeys(n1)
    assert.equal(await eventually(() => ask(n1, 'MGET', 'later')).then(String), '')
    await cluster.untilHealthy()
  })

  await t.test('a leader with a wrong clock gives way until the clock is corrected', async () => {
    const leader = await cluster.leaderOf(0)
    await ask(leader, 'SET', 'session', 'x', 'EX', 3600)
    setClock(leader.id, 8 * hour)
    await statusShows(new RegExp(`is degraded.*node ${leader.id}: its clock is 28800 s ahead`, 's'))
    // A status examines the node at once, while the metric changes at the node's next health check.
    await eventually(async () => /^orbit_cluster_node_problem\{kind="clock"\} 1$/m.test(await metrics(leader)))
    // A status leaves out the nodes that take more than a second to report.
    await eventually(async () =>
      /"problems":\[\{"kind":"clock"/.test(await (await fetch(`${n3.url}/v1/status`)).text()),
    )
    await eventually(async () => (await cluster.leaderOf(0)) !== leader)
    assert.equal(await ask(leader, 'GET', 'session'), 'x')
    setClock(leader.id, 0)
    await run(0, 'status', '--wait', '2m')
  })

  await t.test('reset-time brings back a shard that followed wrong clocks', async () => {
    const isAhead = async () =>
      Number.parseInt(String(await ask(n1, 'XADD', `s${Math.random()}`, '*', 'a', 'b')), 10) > Date.now() + hour
    for (const { id } of cluster.nodes) setClock(id, 8 * hour)
    await eventually(isAhead)
    for (const { id } of cluster.nodes) setClock(id, 0)
    await statusShows(/^shard 0: its time is \d+ s ahead; run orbit cluster reset-time 0\n$/m)
    await eventually(() => runJson(schemas.clusterResetTime, 'reset-time', '0'))
    await cluster.untilHealthy()
    await ask(n1, 'SET', 'token', 'x', 'EXAT', Math.floor((Date.now() + hour) / 1000))
    assert.equal(await ask(n2, 'GET', 'token'), 'x')
    await run(0, 'status', '--wait', '2m')
  })

  await t.test('recover updates an etcd that was restored to before a split and a new user', async () => {
    const [etcd] = cluster.etcd.members
    const snapshot = join(cluster.directory, 'snapshot.db')
    const etcdctl = (...args: string[]) =>
      execFileSync('etcdctl', args, { stdio: 'ignore', env: { ...process.env, ETCDCTL_API: '3' } })
    etcdctl('--endpoints', cluster.etcd.urls[0], 'snapshot', 'save', snapshot)
    await run(0, 'split', '0')
    // An election that loses its coordinator leaves the shard without a leader until the recovery.
    await cluster.untilHealthy()
    await ask(n1, 'ACL', 'SETUSER', 'ada')
    await etcd.wipe()
    etcdctl('snapshot', 'restore', snapshot, '--data-dir', etcd.data)
    await etcd.start()
    await statusShows(/slots that no shard serves: 8192-16383.*node n1: .* run orbit cluster recover/s)
    assert.notEqual((await cluster.command('verify')).code, 0)
    assert.match((await cluster.command('split', '0')).stderr, /coordinator\.outdated/)
    await assertKeys(n2)
    await run(0, 'recover', '--peers', `127.0.0.1:${n1.ports.peer}`)
    await runJson(schemas.clusterStatus, 'status', '--wait', '2m')
    await runJson(schemas.clusterVerify, 'verify')
  })

  const rotating = { ORBIT_CLUSTER_SECRET: 'the next secret of the cluster', ORBIT_CLUSTER_PREVIOUS_SECRET: secret }
  const n4 = await cluster.addNode({ env: rotating })

  await t.test('a node with the next secret replaces one that is drained and removed', async () => {
    await n4.start()
    await run(0, 'drain', 'n3')
    await n3.wipe()
    await eventually(() => run(0, 'remove', 'n3'))
    await run(0, 'rebalance', '--replicas', '3')
    await run(0, 'status', '--wait', '2m')
    await assertKeys(n4)
    assert.deepEqual(await ask(n4, 'ACL', 'USERS'), ['ada', 'default'])
  })

  await t.test('a node without a majority is not ready and closes its clients, until the others return', async () => {
    const redis = new Redis(n1.ports.redis, '127.0.0.1', { retryStrategy: null })
    await redis.ping()
    assert.equal(await readiness(n1), 200)
    for (const node of [n2, n4]) node.signal('SIGSTOP')
    await eventually(() => redis.status === 'end')
    assert.equal(await readiness(n1), 503)
    await assert.rejects(ask(n1, 'SET', 'key', 'x'), /CLUSTERDOWN/)
    for (const node of [n2, n4]) node.signal('SIGCONT')
    await eventually(async () => (await readiness(n1)) === 200)
    await run(0, 'status', '--wait', '2m')
  })

  await t.test('a forced recovery restarts shards whose majority is gone', async () => {
    await Promise.all([n2.wipe(), n4.wipe()])
    assert.match(
      (await cluster.command('recover')).stderr,
      /starts shard 0 from the copy on n1.*actors of this shard may repeat.*cluster\.majority_lost/s,
    )
    await run(0, 'recover', '--accept-data-loss')
    await eventually(async () => (await readiness(n1)) === 200)
    await assertKeys(n1)
  })

  await t.test('no command of the runbook is left out', () => {
    const runbook = readFileSync(join(root, 'docs/operating/runbook.md'), 'utf8')
    for (const [, action, rest] of runbook.matchAll(/`orbit cluster ([a-z-]+)([^`]*)`/g)) {
      const words = [action, ...(rest.match(/--[a-z-]+/g) ?? [])]
      assert.ok(
        ran.some((line) => words.every((word) => line.split(' ').includes(word))),
        `not run: ${words.join(' ')}`,
      )
    }
  })
})
