/** The operator's restore of a whole cluster. */

import type { Moment } from '@orbitkv/backup'
import { OrbitError, second } from '@orbitkv/base'
import { clusterStatus } from '@orbitkv/cluster'
import { ClusterRestore } from '@orbitkv/restore'
import { type Machine, openLogStore, peerPort } from '@orbitkv/simulation'
import { verify } from './backups.ts'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { backupSettings, dataPath, type Site } from './site.ts'

const restoreAttemptsMax = 10
/** A new history starts with the shard's first election after its recovery. */
const outageMsMax = 5 * second

/** Gives up the primary and its standby, and restores the backup onto new machines, perhaps to an earlier time. */
export async function restore(life: Life): Promise<void> {
  const { primary: source, clock, random, clients } = life
  const { firstAt, lastAt } = source.backups!
  life.scrapStandby()
  for (const machine of source.machines) source.switchOff(machine)
  await clients.stop()
  await life.untilFaultEnds()
  for (const fault of await verify(life)) life.tell(`    ${fault}`)
  const oldestAt = Math.max(firstAt, clock.now() - backupSettings.keep)
  const time = oldestAt < lastAt && random.chance(3) ? oldestAt + random.below(lastAt - oldestAt) : undefined
  if (time !== undefined && (await restoreOntoNewSite(life, source, { time }))) {
    // The end of an abandoned history may never have been archived, and the restore must then say what that costs.
    clients.model.restore(
      time < source.recoveredAt + outageMsMax ? Math.min(time, life.primary.droppedFrom) : time,
      time,
    )
  } else if (await restoreOntoNewSite(life, source, undefined)) clients.model.restore(lastAt, Number.POSITIVE_INFINITY)
}

/** Resolves to false if the backups do not cover the moment, as when it falls into the outage of a shard. */
async function restoreOntoNewSite(life: Life, source: Site, moment: Moment): Promise<boolean> {
  const site = life.addSite({ isHeld: true })
  life.primary = site
  const restoreNode = (machine: Machine): Promise<void> => restoreAndServe(life, site, machine, source, moment)
  try {
    await Promise.all(site.cluster.machines.map(restoreNode))
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    if (moment === undefined || error.code !== 'backup.not_covered') throw new Violation('wrong backup', error.message)
    life.tell(`    ${error.message}`)
    life.count('times not covered')
    for (const machine of site.cluster.machines) site.switchOff(machine)
    return false
  }
  life.count(moment === undefined ? 'restores' : 'restores to a time')
  if (site.cluster.initial.replicas > 1 && life.random.chance(2)) await loseNodeWhileCopying(life, site, restoreNode)
  return true
}

async function loseNodeWhileCopying(
  life: Life,
  site: Site,
  restoreNode: (one: Machine) => Promise<void>,
): Promise<void> {
  const { clock, random } = life
  const leads = ({ running }: Machine): boolean =>
    [...(running?.node.replicas.values() ?? [])].some(({ leader }) => leader)
  for (const endMs = clock.monotonic() + 10 * second; !site.machines.some(leads) && clock.monotonic() < endMs; )
    await clock.sleep(20)
  const machine = site.machines.find(leads) ?? random.pick(site.machines)
  await clock.sleep(random.below(random.pick([50, 500])))
  life.tell(`  ${machine.name} loses its disk`)
  life.count('nodes lost in a restore')
  site.switchOff(machine)
  machine.wipe()
  await restoreNode(machine)
  // One of two replicas may have been a part of the majority, which calls for a recovery.
  if (site.cluster.initial.replicas < 3) return
  const client = site.connect()
  const hasFormed = await life.until(async () =>
    (await clusterStatus(client)).shards.every(({ health }) => health !== 'forming'),
  )
  void client.close()
  if (!hasFormed) throw new Violation('no way back', `a restored shard waits for ever for the lost ${machine.name}`)
}

/** `orbit restore --cluster && orbit serve`, again after each interruption. */
async function restoreAndServe(life: Life, site: Site, machine: Machine, source: Site, moment: Moment): Promise<void> {
  const { clock, random } = life
  for (let attempt = 1; ; attempt++) {
    const cutPower = (): void => {
      life.tell(`  fault on ${machine.name}: power cut`)
      if (random.chance(3)) machine.wipe()
      else machine.crash()
    }
    const fault = attempt <= 2 && random.chance(4) ? clock.after(random.below(500), cutPower) : undefined
    life.tell(
      `  ${machine.name}$ orbit restore --cluster${moment === undefined ? '' : ` --at ${JSON.stringify(moment)}`}`,
    )
    try {
      const { shards } = await runRestore(site, machine, source, moment)
      for (const { shard, revision } of shards)
        life.tell(`    ${machine.name} restored shard ${shard} at revision ${revision}`)
      break
    } catch (error) {
      const isPassing =
        error instanceof OrbitError && (error.retry !== 'no' || error.code === 'routing.outcome_unknown')
      if (!isPassing || attempt === restoreAttemptsMax || site !== life.primary) throw error
    } finally {
      fault?.cancel()
    }
  }
  site.switchOn(machine)
}

function runRestore(site: Site, machine: Machine, source: Site, moment: Moment): ReturnType<ClusterRestore['run']> {
  const { initial } = site.cluster
  const peer = { host: machine.name, port: peerPort }
  return machine.runProgram((clock, coordinator) => {
    const parts = site.restoreMachine(clock)
    return new ClusterRestore({
      ...parts,
      repository: site.backupTarget(clock),
      setId: source.id,
      moment,
      path: dataPath,
      coordinator,
      patienceMs: 60 * second,
      size: initial.size,
      replicas: initial.replicas,
      node: { id: machine.name, zone: '', endpoints: { peer }, serviceShards: site.serviceShards },
      open: ({ path }) => openLogStore(path, { ...parts, createIfMissing: false, replica: false }),
      warn: () => {},
      onDropped(_shard, since) {
        site.droppedFrom = Math.min(site.droppedFrom, since)
      },
      report: () => {},
    }).run()
  })
}
