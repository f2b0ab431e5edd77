/** Causes each condition of a cluster that has an alert, on real nodes and etcd. Only run.ts runs it. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdirSync, renameSync, rmdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { hour } from '@orbitkv/base'
import { missingEtcd, TestCluster, type TestNode } from '../cluster/harness.ts'
import { startRegions } from '../cluster/region-drill.ts'
import { orbitOk } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { assertFires, firingAlerts, highest, noPromtool, type Scrape, scrape } from './prometheus.ts'
import { noSickDisk, type SickDisk, sickDisk } from './sick-disk.ts'

test('the alerts of a cluster', { skip: missingEtcd || noPromtool || noSickDisk }, async (t) => {
  const cluster = new TestCluster(t, { env: { ORBIT_CLUSTER_SHARDS: '1' } })
  const clockFile = join(cluster.directory, 'clock')
  const setClocks = (offsetMs: number): void => {
    writeFileSync(`${clockFile}.new`, String(offsetMs))
    renameSync(`${clockFile}.new`, clockFile)
  }
  setClocks(0)
  const disks: SickDisk[] = []
  await cluster.start((index) => {
    const directory = join(cluster.directory, `disk-${index}`)
    mkdirSync(directory)
    disks.push(sickDisk(directory))
    const NODE_OPTIONS = `--import=${import.meta.resolve('../cluster/shifted-clock.mjs')}`
    return { env: { ...disks[index].env, NODE_OPTIONS, CLOCK_OFFSET_FILE: clockFile } }
  })
  const [etcd] = cluster.etcd.members
  const metrics = () =>
    scrape(Object.fromEntries(cluster.nodes.map(({ id, ports }) => [id, `http://127.0.0.1:${ports.metrics}/metrics`])))
  /** Writes through a node, without waiting for the result, until a scrape shows a condition. */
  const until = (isMet: (series: Scrape) => boolean, writer: TestNode = cluster.nodes[0]) =>
    eventually(async () => {
      fetch(`${writer.url}/v1/kv/key`, { method: 'PUT', body: 'v' }).then(
        (reply) => reply.text(),
        () => undefined,
      )
      const series = await metrics()
      return isMet(series) ? series : undefined
    })
  const above =
    (pattern: RegExp, value = 0) =>
    (series: Scrape) =>
      highest(series, pattern) > value
  const follower = async (): Promise<[leader: TestNode, follower: TestNode, disk: SickDisk]> => {
    await cluster.untilHealthy()
    const leader = await cluster.leaderOf(0)
    const index = cluster.nodes.findIndex((node) => node !== leader)
    return [leader, cluster.nodes[index], disks[index]]
  }

  await t.test('a sound cluster raises no alert', async () => {
    const ofMachine = ['OrbitDiskHigh', 'OrbitWriteLatencyHigh']
    assert.deepEqual(
      firingAlerts(await metrics()).filter((alert) => !ofMachine.includes(alert)),
      [],
    )
  })

  await t.test('shards that followed wrong clocks', async () => {
    setClocks(8 * hour)
    await eventually(async () => {
      const { url } = await cluster.leaderOf(0)
      await (await fetch(`${url}/v1/kv/key`, { method: 'PUT', body: 'v' })).text()
      const { nodes } = JSON.parse(await (await fetch(`${url}/v1/status`)).text())
      return nodes.every((node: { activity: { time: number } }) => node.activity.time > Date.now() + hour)
    })
    await until((series) => !above(/^orbit_node_problem.*"clock"/)(series))
    await (await fetch(`${(await cluster.leaderOf(0)).url}/v1/kv/key`, { method: 'PUT', body: 'v' })).text()
    setClocks(0)
    assertFires(['OrbitShardTimeAhead'], await until(above(/^orbit_shard_time_ahead_seconds/, 300)))
    await eventually(async () => (await cluster.command('reset-time', '0')).code === 0)
  })

  await t.test('a coordinator that refuses writes, until its alarm is disarmed', async () => {
    const call = (action: string) =>
      fetch(`${cluster.etcd.urls[0]}/v3/maintenance/alarm`, {
        method: 'POST',
        body: JSON.stringify({ action, alarm: 'NOSPACE', memberID: '1' }),
      })
    assert.ok((await call('ACTIVATE')).ok)
    const isReadOnly = above(/^orbit_node_problem.*coordinator-read-only/)
    assertFires(['OrbitNodeProblem/coordinator-read-only'], await until(isReadOnly))
    const env = { ...process.env, ETCDCTL_API: '3' }
    execFileSync('etcdctl', ['--endpoints', cluster.etcd.urls[0], 'alarm', 'disarm'], { env })
    await until((series) => !isReadOnly(series))
  })

  await t.test('a follower whose disk is slow, then hangs, then fails', async () => {
    const [leader, { id }, disk] = await follower()
    const has = (kind: string) => above(new RegExp(`^orbit_node_problem.*instance="${id}",kind="${kind}"`))
    disk.set({ delayMs: 1500 })
    assertFires(['OrbitReplicationLagHigh'], await until(above(/^orbit_replication_lag_seconds/, 1), leader))
    assertFires(['OrbitNodeProblem/disk-slow'], await until(has('disk-slow'), leader))
    disk.set({ hangs: true })
    assertFires(['OrbitDiskFailing/disk-hung'], await until(has('disk-hung'), leader))
    disk.set({ fails: true })
    assertFires(['OrbitDiskFailing/disk-failed'], await until(has('disk-failed'), leader))
    disk.set()
  })

  await t.test('a node with a hung disk ends on SIGTERM, and its shard lacks a replica', async () => {
    const [leader, node, disk] = await follower()
    disk.set({ hangs: true })
    await until(above(/^orbit_disk_sync_pending_seconds/, 1), leader)
    await node.kill('SIGTERM')
    assert.match(node.output, /cannot stop cleanly: the disk hangs/)
    const series = await until(above(/^orbit_cluster_under_replicated_shards/), leader)
    assertFires(['OrbitNodeDown', 'OrbitUnderReplicated'], series)
  })

  await t.test('no majority and no coordinator', async () => {
    await (await cluster.leaderOf(0)).kill()
    await etcd.kill()
    const isLost = (series: Scrape): boolean =>
      above(/^orbit_cluster_leaderless_shards/)(series) && highest(series, /^orbit_cluster_coordinator_up/) === 0
    assertFires(['OrbitQuorumLost', 'OrbitCoordinatorDown'], await until(isLost))
  })
})

const metricsOf = ({ id, ports }: TestNode) => scrape({ [id]: `http://127.0.0.1:${ports.metrics}/metrics` })

test('a cluster that has grown, and a replica that was set aside', { skip: missingEtcd || noPromtool }, async (t) => {
  const cluster = await new TestCluster(t, { size: 1, env: { ORBIT_CLUSTER_SHARDS: '1' } }).start()
  const [node] = cluster.nodes
  const untilWarning = (kind: string, value: number) =>
    eventually(async () => {
      const series = await metricsOf(node)
      return highest(series, new RegExp(`^orbit_node_warning.*"${kind}"`)) === value ? series : undefined
    })
  await (await cluster.addNode()).start()
  assertFires(['OrbitNodeWarning/few-replicas'], await untilWarning('few-replicas', 1))
  const [, ...remedy] = /orbit cluster (rebalance) (--replicas) (\d)/.exec(node.output)!
  assert.equal((await cluster.command(...remedy)).code, 0)
  await untilWarning('few-replicas', 0)

  // The drills of recovery show that a node leaves such a directory.
  const kept = join(node.data, 'cluster/replicas/0.kept-0123456789abcdef')
  mkdirSync(kept)
  assertFires(['OrbitNodeWarning/replica-kept'], await untilWarning('replica-kept', 1))
  rmdirSync(kept)
  await untilWarning('replica-kept', 0)
})

test('a standby that follows nothing', { skip: missingEtcd || noPromtool }, async (t) => {
  const { primary, standby } = await startRegions(t, 1, 0)
  const [node] = standby.nodes
  const status = async () => (await standby.command('status')).stdout
  await eventually(async () => /^cluster .* is a read-only standby(?!.*the primary)/s.test(await status()))
  assert.ok(!firingAlerts(await metricsOf(node)).includes('OrbitStandbyBehind'))
  await primary.nodes[0].kill()
  await eventually(async () => /is a read-only standby.*^shard \d: on .* behind the primary/ms.test(await status()))
  assertFires(['OrbitStandbyBehind'], await metricsOf(node))
})

test('a closed etcd port and a shard that did not exist yet are no trouble', {
  skip: missingEtcd || noPromtool,
}, async (t) => {
  const cluster = new TestCluster(t, { size: 1, env: { ORBIT_CLUSTER_SHARDS: '1', ORBIT_CLUSTER_REPLICAS: '1' } })
  const backups = join(cluster.directory, 'backups')
  const env = {
    ORBIT_BACKUP_TARGET: backups,
    ORBIT_BACKUP_ARCHIVE_EVERY: '1s',
    ORBIT_ETCD_PORT: String(await freePort()),
  }
  await cluster.start(() => ({ env }))
  const [node] = cluster.nodes
  await node.kill('SIGTERM')
  delete node.env.ORBIT_ETCD_PORT
  await node.start()
  await eventually(async () => (await fetch(`${node.url}/v1/kv/key`, { method: 'PUT', body: 'v' })).ok)
  await eventually(async () => /^restorable up to.*^etcd /ms.test((await cluster.command('status')).stdout))
  assert.ok(!firingAlerts(await metricsOf(node)).includes('OrbitBackupStale'))

  const beforeSplit = new Date().toISOString()
  assert.equal((await cluster.command('split', '0')).code, 0)
  await orbitOk(['backup', '--url', `redis://127.0.0.1:${node.ports.redis}`])
  const restored = await orbitOk(['restore', '--from', backups, '--at', beforeSplit, '--data', `${backups}-restored`])
  assert.doesNotMatch(restored.stderr + restored.stdout, /without its writes/)
  assert.equal((await orbitOk(['get', 'key', '--data', `${backups}-restored`])).stdout.trim(), 'v')
})
