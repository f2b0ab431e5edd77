/** What happens to a fleet, in order. Each step leaves it healthy, and may return figures of its own. */

import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { shardsOn } from '@orbitkv/cluster'
import { clusterVersionMax } from '@orbitkv/routing'
import { root } from '../support/files.ts'
import { timeCalls } from './calls.ts'
import { Fleet, type FleetNode, say, zones } from './fleet.ts'
import { Meter, rounded } from './usage.ts'
import type { Writer } from './writer.ts'

export interface Run {
  /** A restore replaces it. */
  fleet: Fleet
  readonly writer: Writer
  /** The size of the cluster that a restore creates. */
  readonly restoredSize: number
  /** The pause before idle nodes are measured. V8 collects garbage and compiles for a while after a start. */
  readonly settleMs: number
  print(figures: object): void
}

type Step = (run: Run) => Promise<object | undefined>

const idleMs = 10_000

export const steps = {
  form,
  upgrade,
  idle,
  calls,
  'lose-node': loseNode,
  'lose-zone': loseZone,
  'restart-etcd': restartEtcd,
  grow,
  drain,
  restore,
} satisfies Record<string, Step>

export type StepName = keyof typeof steps

/** The writer runs during all others. */
export const quietSteps: readonly StepName[] = ['form', 'idle', 'calls']

function secondsSince(startedMs: number): number {
  return rounded((performance.now() - startedMs) / 1000)
}

async function form({ fleet }: Run): Promise<object> {
  await fleet.prepare()
  await fleet.start(fleet.nodes)
  await fleet.untilHealthy()
  return { shards: (await fleet.admin()).plan.size }
}

async function upgrade({ fleet }: Run): Promise<object> {
  const versionBefore = (await fleet.cluster.status()).version
  for (const node of fleet.running) {
    assert.equal(await fleet.stop(node, 'SIGTERM'), 0, `${node.id} did not stop cleanly: ${node.output.slice(-2000)}`)
    fleet.install(node, root)
    await fleet.start([node])
    await fleet.untilHealthy()
    say(`upgraded ${node.id}`)
  }
  await fleet.until(`cluster version ${clusterVersionMax}`, async () => {
    const { version } = await fleet.cluster.status()
    return version === clusterVersionMax ? [] : [`the version is ${version}`]
  })
  return { versionBefore, version: clusterVersionMax }
}

async function idle({ fleet, settleMs }: Run): Promise<object> {
  await fleet.cluster.closeAdmin()
  await sleep(settleMs)
  const meter = new Meter(fleet)
  await sleep(idleMs)
  return meter.read(fleet)
}

async function calls({ fleet, print }: Run): Promise<undefined> {
  await timeCalls(fleet, print)
}

/** The operator removes the dead node, which spares the run the minute of `cluster.replace_after`. */
async function loseNode({ fleet }: Run): Promise<object> {
  const [victim, ...others] = fleet.running
  const replicas = shardsOn(await fleet.admin(), victim.id).length
  const linesOf = ({ output }: FleetNode): number => output.split('\n').length
  const linesBefore = others.map(linesOf)
  const startedMs = performance.now()
  await fleet.stop(victim)
  await fleet.untilServed()
  const servedSeconds = secondsSince(startedMs)
  await fleet.until('its lease to expire', async () => ((await fleet.admin()).isLive(victim.id) ? [victim.id] : []))
  if (!others.some(({ zone }) => zone === victim.zone)) await fleet.start([await fleet.add(root, victim.zone)])
  await fleet.command(others[0], 'cluster', 'remove', victim.id)
  await fleet.untilHealthy()
  assert.deepEqual(shardsOn(await fleet.admin(), victim.id), [], `the shards that are still on ${victim.id}`)
  const lines = others.map((node, index) => linesOf(node) - linesBefore[index])
  const logLinesPerNode = rounded(lines.reduce((sum, count) => sum + count) / lines.length)
  return { replicas, servedSeconds, logLinesPerNode, logLinesMax: Math.max(...lines) }
}

async function loseZone({ fleet, writer }: Run): Promise<object> {
  const victims = fleet.running.filter(({ zone }) => zone === zones.at(-1))
  const startedMs = performance.now()
  await Promise.all(victims.map((node) => fleet.stop(node)))
  await fleet.untilServed()
  const servedSeconds = secondsSince(startedMs)
  await writer.progress()
  const whileDown = await writer.check()
  say(`every write was read without the zone's ${victims.length} nodes, which now return`)
  const returnedMs = performance.now()
  await fleet.start(victims)
  await fleet.untilHealthy()
  return { lost: victims.length, servedSeconds, whileDown, returnSeconds: secondsSince(returnedMs) }
}

/** etcd stays down until every node has noticed, so that all of them come back to it at once. */
async function restartEtcd({ fleet, writer }: Run): Promise<object> {
  const { running } = fleet
  const offsets = running.map(({ output }) => output.length)
  const startedMs = performance.now()
  await fleet.stop(fleet.etcd!)
  await fleet.until('the nodes to miss etcd', () =>
    running.flatMap(({ id, output }, index) => (output.includes('coordinator.unavailable', offsets[index]) ? [] : id)),
  )
  await writer.progress()
  const downSeconds = secondsSince(startedMs)
  await fleet.startEtcd()
  const away = new Set(running.map(({ id }) => id))
  await fleet.until('the nodes to reach etcd', async () => {
    const admin = await fleet.admin()
    for (const id of away) {
      const { hasCoordinator } = await admin.call<{ hasCoordinator: boolean }>(id, 'describe')
      if (hasCoordinator) away.delete(id)
    }
    return [...away]
  })
  await fleet.untilHealthy()
  return { downSeconds }
}

async function grow({ fleet }: Run): Promise<object> {
  const added: FleetNode[] = []
  while (added.length < fleet.options.size / 10) added.push(await fleet.add(root))
  await fleet.start(added)
  await fleet.untilHealthy()
  const admin = await fleet.admin()
  return { added: added.length, replicas: added.reduce((sum, { id }) => sum + shardsOn(admin, id).length, 0) }
}

/** The node is from the largest zone, so that no zone is left empty. */
async function drain({ fleet }: Run): Promise<object> {
  const byZone = zones.map((name) => fleet.running.filter(({ zone }) => zone === name))
  const [[node]] = byZone.sort((a, b) => b.length - a.length)
  const replicas = shardsOn(await fleet.admin(), node.id).length
  await fleet.command(node, 'cluster', 'drain', node.id, `--wait=${fleet.options.patienceMs}ms`)
  assert.deepEqual(shardsOn(await fleet.admin(), node.id), [], `the shards that are still on ${node.id}`)
  assert.equal(await fleet.stop(node, 'SIGTERM'), 0, `${node.id} did not stop cleanly: ${node.output.slice(-2000)}`)
  await fleet.untilHealthy()
  return { replicas }
}

/** The whole cluster is killed after its backup. The new one must have what was acknowledged before the backup began. */
async function restore(run: Run): Promise<object> {
  const { fleet: old, writer, restoredSize: size } = run
  const [asked] = old.running
  await writer.check()
  const startedMs = performance.now()
  await old.command(asked, 'backup', '--url', `redis://127.0.0.1:${asked.ports.redis}`)
  const backupSeconds = secondsSince(startedMs)
  await writer.stop()
  writer.doubtSince(startedMs)
  await old.close()
  say(`backed up; restoring onto ${size} nodes`)

  const { ORBIT_BACKUP_TARGET: backups, ...env } = old.options.env
  const restoredMs = performance.now()
  const fleet = new Fleet({ ...old.options, size, env, checkout: root, logPrefix: `${old.options.logPrefix}restored-` })
  run.fleet = fleet
  await fleet.prepare()
  // The commands wait for each other, so all of them run at once.
  await fleet.staggered(fleet.nodes, 'restored', size, (node) => {
    const flags = [`--data=${node.data}`, `--node-id=${node.id}`, `--cluster-port=${node.ports.peer}`]
    return fleet.command(node, 'restore', '--cluster', `--from=${backups}`, `--cluster-size=${size}`, ...flags)
  })
  const restoreSeconds = secondsSince(restoredMs)
  await fleet.start(fleet.nodes)
  await fleet.untilHealthy()
  await writer.start(fleet)
  return { backupSeconds, onto: size, restoreSeconds }
}
