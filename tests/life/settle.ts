/** The operator's way back to a healthy cluster, by `orbit cluster status` and the runbook. */

import { messageOf, OrbitError, second } from '@orbitkv/base'
import { type ClusterStatus, clusterStatus, removeNode } from '@orbitkv/cluster'
import { backUp } from './backups.ts'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { addNode, command } from './operator.ts'
import { recover } from './recover.ts'
import type { Site } from './site.ts'

const remediesMax = 6
const auditsMax = 4
const pollMs = 400
/** How long the operator watches a cluster that does not serve, and one that does, before acting. */
const outageMs = 7 * second
const patienceMs = 20 * second

/** Follows the advice of the status and of the runbook until every shard serves with all its replicas, and audits. */
export async function settle(life: Life, { isFinal = false } = {}): Promise<void> {
  for (let attempt = 1; ; attempt++) {
    // The remedy may be a restore, which replaces the primary.
    for (let mended: Site | undefined; mended !== life.primary; await mend(life, mended, isFinal)) mended = life.primary
    try {
      // New writes would take the positions of the lost ones.
      if (await life.clients.audit(life.primary)) await life.clients.write(12)
      break
    } catch (error) {
      // The status misses a failure for an election timeout, and a transaction may still be applying its parts.
      const mayPass = !(error instanceof Violation) || error.message.endsWith('half applied')
      if (!mayPass || attempt === auditsMax) {
        throw error instanceof Violation ? error : new Violation('no way back', `reading: ${messageOf(error)}`)
      }
      life.tell(`  a read fails: ${messageOf(error)}`)
      await life.clock.sleep(second)
    }
  }
  if (life.primary.backups === undefined) await backUp(life)
  if (life.standby !== undefined) await mend(life, life.standby, isFinal)
  if (life.standby !== undefined) await life.clients.assertRefused(life.standby)
  life.check()
}

export async function mend(life: Life, site: Site, isFinal = false): Promise<void> {
  for (let remedies = 0; site === life.primary || site === life.standby; remedies++) {
    await life.untilFaultEnds()
    // A node notices a recovery only once its pending request to the coordinator has timed out.
    if (remedies === remediesMax) await life.clock.sleep(outageMs)
    const status = await watch(life, site, isFinal)
    if (status !== undefined && isSettled(status, isFinal)) {
      site.servingRevision ??= site.cluster.coordinator.revision
      return
    }
    const summary = status === undefined ? 'the coordinator holds no cluster' : summaryOf(status)
    life.tell(`  status of ${site.name}: ${summary}`)
    if (site === life.standby) await life.clients.assertRefused(site)
    if (remedies === remediesMax) throw new Violation('no way back', summary)
    if (status === undefined || asksForRecovery(status) || isDown(status)) await recover(life, site)
    else if (lacksNodes(site, status)) await replaceNodes(life, site, status)
  }
}

/** Polls the status until it is settled or calls for action. Resolves to undefined if the coordinator has no cluster. */
async function watch(life: Life, site: Site, isFinal: boolean): Promise<ClusterStatus | undefined> {
  const { clock } = life
  const client = site.connect()
  try {
    for (const startMs = clock.monotonic(); ; await clock.sleep(pollMs)) {
      life.check()
      const status = await clusterStatus(client).catch((error: unknown) => {
        if (!(error instanceof OrbitError)) throw error
      })
      const waitedMs = clock.monotonic() - startMs
      if (status === undefined) {
        if (waitedMs > (site.servingRevision === undefined ? patienceMs : second)) return undefined
        continue
      }
      if (isSettled(status, isFinal) || asksForRecovery(status)) return status
      if (isDown(status) ? waitedMs > outageMs : lacksNodes(site, status) || waitedMs > patienceMs) return status
    }
  } finally {
    void client.close()
  }
}

/** A node may still be on probation for the faults that have ended. Only the end of a life waits for moves. */
function isSettled({ nodes, shards, splitting }: ClusterStatus, isFinal: boolean): boolean {
  const accepted = isFinal ? ['healthy', 'standby'] : ['healthy', 'standby', 'moving']
  const kinds = nodes.flatMap(({ problems }) => problems.map(({ kind }) => kind))
  const areNodesSound = kinds.every((kind) => kind === 'unstable' || kind === 'crash-loop')
  return (
    areNodesSound && !(isFinal && splitting !== undefined) && shards.every(({ health }) => accepted.includes(health))
  )
}

function isDown({ health }: ClusterStatus): boolean {
  return health === 'unavailable' || health === 'forming'
}

function asksForRecovery(status: ClusterStatus): boolean {
  return summaryOf(status).includes('run orbit cluster recover')
}

/** Whether a machine is gone for good, and its node is still listed or leaves too few for the replicas. */
function lacksNodes(site: Site, { nodes, replicas }: ClusterStatus): boolean {
  const names = site.machines.map(({ name }) => name)
  const draining = nodes.filter(({ state }) => state === 'draining')
  return nodes.some(({ id }) => !names.includes(id)) || names.length - draining.length < replicas
}

async function replaceNodes(life: Life, site: Site, { nodes, replicas }: ClusterStatus): Promise<void> {
  const draining = nodes.filter(({ state }) => state === 'draining')
  while (site.machines.length - draining.length < replicas && addNode(life, site));
  for (const { id } of nodes.filter((node) => !site.machines.some(({ name }) => name === node.id))) {
    await command(life, site, `cluster remove ${id}`, (client) => removeNode(client, id), [
      [/no reachable majority/, () => recover(life, site).then(() => 'done')],
    ])
  }
}

function summaryOf({ health, nodes, shards }: ClusterStatus): string {
  const unwell = shards.filter((shard) => shard.health !== 'healthy' && shard.health !== 'standby')
  return [
    health,
    ...unwell.map(({ id, health, problem }) => `shard ${id} is ${health}${problem ? `: ${problem}` : ''}`),
    ...nodes.flatMap(({ id, problems }) => problems.map(({ text }) => `${id}: ${text}`)),
  ].join('; ')
}
