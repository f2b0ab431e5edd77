/**
 * The steps of a life. A routine step only starts its work, so the next step overlaps it. A disaster ends when the
 * operator has brought the cluster back.
 */

import { OrbitError } from '@orbitkv/base'
import {
  type ClusterClient,
  checkCoordinator,
  clusterStatus,
  drainNode,
  removeNode,
  requestSplit,
  shardsLeftOn,
  verifyCluster,
} from '@orbitkv/cluster'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { faults, type Machine } from '@orbitkv/simulation'
import { backUp, backUpAndVerify, prune } from './backups.ts'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { putBackCopies } from './old-copies.ts'
import { addNode, command } from './operator.ts'
import { archiveDelayMs } from './oracle.ts'
import { recover, recoverWithOtherSecret } from './recover.ts'
import { loseRegion, startStandby, switchOver } from './regions.ts'
import { restore, restoreAgain } from './restore.ts'
import { mend, settle } from './settle.ts'
import type { Site } from './site.ts'

const shardsMax = 3
const checksMax = 5

/** These are never drawn, but each ends a third of the lives. Another step to draw from would change the lives of the kept seeds. */
export const closingSteps = ['lose all after a recovery', 'lose all after a split and a recovery', 'put back copies']

export const steps: Readonly<Record<string, (life: Life) => Promise<unknown>>> = {
  'back up': backUpAndVerify,
  prune,
  restore: async (life) => {
    if (!life.random.chance(3)) await backUp(life)
    await life.clients.write(4)
    await restore(life)
    await settle(life)
  },
  'restore twice': restoreTwice,
  'lose all after a failover': (life) => loseAllAfter(life, failOver),
  'lose all after a split': (life) => loseAllAfter(life, split),
  'lose all after a recovery': (life) => loseAllAfter(life, life.random.pick([loseMajority, loseShard])),
  'lose all after a split and a recovery': (life) => loseAllAfter(life, loseAfterSplit),
  'put back copies': (life) =>
    life.random.chance(2) ? putBackCopies(life, split) : loseAllAfter(life, () => putBackCopies(life, split)),
  'start a node without a target': forgetTarget,
  'recover with another secret': (life) => settle(life).then(() => recoverWithOtherSecret(life)),
  split,
  'add a node': async (life) => addNode(life, anySite(life)),
  'remove a node': remove,
  repair,
  'lose a majority': loseMajority,
  'lose a shard': loseShard,
  'lose the coordinator': loseCoordinator,
  'start a standby': startStandby,
  'switch over': switchOver,
  'lose the region': loseRegion,
}

function anySite({ primary, standby, random }: Life): Site {
  return standby !== undefined && random.chance(2) ? standby : primary
}

async function restoreTwice(life: Life): Promise<void> {
  const source = life.primary
  const { writes } = life.clients.model
  const abandoned = writes.filter(({ state }) => state === 'gone')
  await restore(life)
  const lostAt = life.clock.now()
  await settle(life)
  await life.clients.write(12)
  // The first restore may have been to an earlier time.
  for (const write of writes) if (write.state === 'gone' && !abandoned.includes(write)) write.state = 'doubtful'
  await restoreAgain(life, source, lostAt)
  await settle(life)
}

/** The cluster is lost either during the first full backup after a change, or just after that backup. */
async function loseAllAfter(life: Life, change: (life: Life) => Promise<void>): Promise<void> {
  const { clock, clients, random } = life
  await settle(life)
  const site = life.primary
  if (site.emptiedAt > site.backups!.lastAt) await backUp(life)
  const isSlow = !random.chance(3)
  if (isSlow) site.slowShards = [...site.shards, site.slots.shards.length]
  await clients.write(8)
  await change(life)
  if (isSlow) {
    await clock.sleep(2000)
    await clients.write(8)
  }
  await clock.sleep(isSlow ? archiveDelayMs + 1000 : random.between(200, 2000))
  await restore(life)
  await settle(life)
}

async function failOver(life: Life): Promise<void> {
  const site = life.primary
  const leader = site.cluster.leaderOf(life.random.pick(site.shards))
  if (leader === undefined) return
  life.tell(`  ${leader.name} is stopped`)
  try {
    await faults.compact(site.cluster, leader)
  } catch (error) {
    // A compaction rightly fails on a disk that a fault has struck.
    if (!life.hasFault || !(error instanceof OrbitError)) throw error
  }
  await leader.stop()
  site.switchOff(leader)
  if (site.cluster.initial.replicas < 3) site.switchOn(leader)
}

/** The status must name each shard that a node without `backup.target` leads. */
async function forgetTarget(life: Life): Promise<void> {
  await settle(life)
  const site = life.primary
  const machine = site.anyNode()
  const restart = async (withoutTarget: Machine | undefined): Promise<void> => {
    await machine.stop()
    site.withoutTarget = withoutTarget
    site.switchOn(machine)
  }
  life.tell(`  ${machine.name} starts without a backup target`)
  await restart(machine)
  await life.clock.sleep(3000)
  const client = site.connect()
  const { shards, nodes, restorableUpTo } = await clusterStatus(client).finally(() => void client.close())
  const unnoticed = shards.find(({ leader, problem }) => leader === machine.name && !(problem && restorableUpTo === 0))
  if (unnoticed !== undefined && nodes.filter(({ live }) => live).length > 1)
    throw new Violation('wrong backup', `nothing says that shard ${unnoticed.id} has none`)
  await restart(undefined)
  await settle(life)
}

async function split(life: Life): Promise<void> {
  const { random, primary } = life
  const slots = primary.slots
  if (slots.shards.length >= shardsMax) return
  const { shard: parent, first, last } = random.pick(slots.ranges)
  const run = async (client: ClusterClient): Promise<void> => {
    await checkCoordinator(client)
    await requestSplit(client, { parent, first: Math.ceil((first + last) / 2) })
  }
  await command(life, primary, `cluster split ${parent}`, run, [[/^cannot split|is being split/, () => 'done']])
}

async function remove(life: Life): Promise<void> {
  const site = anySite(life)
  await mend(life, site)
  if (site.machines.length === 0) return
  const machine = life.random.pick(site.machines)
  const { name } = machine
  const run = async (client: ClusterClient): Promise<boolean> => {
    await checkCoordinator(client)
    const drains = client.isLive(name) && client.metadata.get('nodes', name)?.state !== 'removed'
    if (drains) await drainNode(client, name)
    for (let polls = 0; drains && (await shardsLeftOn(client, name)).length > 0; polls++) {
      if (polls === 100) throw nodeErrors.still_moving({ node: name, shards: 'some' })
      await life.clock.sleep(250)
      await client.metadata.refresh()
    }
    await removeNode(client, name)
    return true
  }
  const isRemoved = await command(life, site, `cluster remove ${name}`, run, [
    [/has no node|no reachable majority/, () => 'done'],
    [/see orbit cluster status/, () => mend(life, site).then(() => 'again')],
  ])
  if (isRemoved) site.switchOff(machine)
}

/** Damages the replicas of one node, and verifies the cluster until their peers have repaired them. */
async function repair(life: Life): Promise<void> {
  await settle(life, { isFinal: true })
  const site = anySite(life)
  if (site.cluster.initial.replicas > 1 && life.backend === 'mmap') {
    const machine = life.random.pick(site.machines)
    for (const place of site.cluster.flips.flipAtRandom(machine)) life.tell(`  ${machine.name} has damage in ${place}`)
  }
  for (let checks = 1; ; checks++) {
    const run = async (client: ClusterClient) => client.metadata.refresh().then(() => verifyCluster(client, () => {}))
    const { shards } = (await command(life, site, 'cluster verify', run))!
    const unsound = shards.find(({ result }) => result !== 'ok')
    if (unsound === undefined) break
    life.tell(`    shard ${unsound.id} is ${unsound.result}`)
    if (checks === checksMax || unsound.result === 'diverged')
      throw new Violation('no way back', JSON.stringify(unsound))
    await mend(life, site, true)
  }
  await settle(life)
}

/** One replica of a shard falls behind, and the machines of all others are lost. */
async function loseMajority(life: Life): Promise<void> {
  const { random, clients } = life
  const site = anySite(life)
  await life.untilFaultEnds()
  const holders = await holdersOfAShard(life, site)
  const survivor = random.pick(holders)
  if (holders.length > 2 && site.cluster.initial.replicas > 2 && !random.chance(4)) {
    life.tell(`  ${survivor.name} is cut off`)
    site.switchOff(survivor)
    await clients.write(random.pick([4, 40]))
    // The backups then hold writes that the survivor lacks.
    if (site === life.primary && site.backups !== undefined && site.slowShards.length === 0 && random.chance(2))
      await backUp(life)
    await clients.write(8)
  }
  const lost = holders.filter((machine) => machine !== survivor)
  for (const machine of lost) site.switchOff(machine)
  site.switchOn(survivor)
  await outlive(life, site, lost)
}

async function loseShard(life: Life): Promise<void> {
  const site = anySite(life)
  await outlive(life, site, await holdersOfAShard(life, site))
}

/** Machines are lost while the archives may still lack the split. */
async function loseAfterSplit(life: Life): Promise<void> {
  const { clock, random } = life
  await settle(life)
  const { version } = life.primary.slots
  await split(life)
  for (let polls = 0; polls < 500 && life.primary.slots.version === version; polls++) await clock.sleep(5)
  await clock.sleep(random.pick([0, 10, 30, 60, 120, 300]))
  await random.pick([loseShard, loseShard, loseMajority])(life)
}

async function holdersOfAShard(life: Life, site: Site): Promise<Machine[]> {
  const shard = life.random.pick([...site.slots.shards, ...site.serviceShards])
  const holders = site.machines.filter(({ disk, path }) => disk.exists(`${path}/replicas/${shard}/replica.json`))
  return holders.length > 0 ? holders : site.machines.slice(0, 1)
}

/** Each lost machine is replaced at once, stays away, or comes back with its disk when the operator has given it up. */
async function outlive(life: Life, site: Site, lost: readonly Machine[]): Promise<void> {
  const late: Machine[] = []
  for (const machine of lost) {
    const fate = life.random.pick(['is replaced', 'is lost', 'is lost for a while'])
    life.tell(`  ${machine.name} ${fate}`)
    site.switchOff(machine)
    if (fate === 'is lost for a while') late.push(machine)
    else machine.wipe()
    if (fate === 'is replaced') site.switchOn(machine)
  }
  await life.clock.sleep(life.random.between(200, 1500))
  await recover(life, site)
  for (const machine of site === life.primary || site === life.standby ? late : []) site.switchOn(machine)
  await settle(life)
}

async function loseCoordinator(life: Life): Promise<void> {
  const { random } = life
  const site = anySite(life)
  const { coordinator } = site.cluster
  const revision = random.chance(2) ? 0 : Math.max(site.servingRevision!, coordinator.revision - random.between(1, 40))
  life.tell(`  the coordinator of ${site.name} goes back from revision ${coordinator.revision} to ${revision}`)
  const { id } = site
  coordinator.restore(revision)
  try {
    await life.clients.write(2)
    await recover(life, site)
    await settle(life)
  } catch (error) {
    if (!/stop and empty that node, empty the coordinator again/.test(String(error))) throw error
    await removeStrayCluster(life, site, id)
  }
}

/** A new node that finds the coordinator empty and no peer up cannot know of the cluster `id`, and creates another. */
async function removeStrayCluster(life: Life, site: Site, id: string): Promise<void> {
  life.tell('  a new node has created another cluster, so it and the coordinator are emptied')
  const strays = site.machines.filter(
    ({ running }) => running !== undefined && running.node.client.metadata.clusterId !== id,
  )
  for (const machine of strays) {
    site.switchOff(machine)
    machine.wipe()
  }
  site.cluster.coordinator.restore(0)
  site.id = id
  for (const machine of site.machines.filter(({ failure }) => failure !== undefined)) {
    machine.failure = undefined
    site.switchOn(machine)
  }
  await recover(life, site)
  await settle(life)
}
