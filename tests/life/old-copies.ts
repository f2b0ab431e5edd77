/** The operator copies the disks of a running cluster one after another, and later puts all of them back. */

import { type ClusterClient, recoverCluster } from '@orbitkv/cluster'
import { snapshotDisk } from '@orbitkv/simulation'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { command } from './operator.ts'
import { settle } from './settle.ts'
import type { Site } from './site.ts'

/** `change` runs between two of the copies or after the last, or not at all. */
export async function putBackCopies(life: Life, change: (life: Life) => Promise<void>): Promise<void> {
  const { clients, clock, random } = life
  await settle(life, { isFinal: true })
  const site = life.primary
  const { machines, slots: before } = site
  const changeAt = random.below(machines.length + 1)
  const first = revisionsOn(machines)
  const copied = new Map<number, number>()
  // A shard that was split off before its parent was copied needs a copy of its own.
  const splitOff = new Set<number>()
  const putBacks: (() => void)[] = []
  for (const [index, machine] of machines.entries()) {
    life.tell(`  the disk of ${machine.name} is copied`)
    const own = revisionsOn([machine])
    for (const [shard, revision] of own) copied.set(shard, Math.max(revision, copied.get(shard) ?? 0))
    for (const { shard, first: slot } of site.slots.ranges) if (own.has(before.shardOfSlot(slot))) splitOff.add(shard)
    putBacks.push(snapshotDisk(machine))
    await clients.write(random.pick([1, 4, 12]))
    if (index === changeAt) await change(life)
    await life.untilFaultEnds()
    await clock.sleep(random.pick([0, 50, 400, 3000]))
  }
  await clients.write(8)
  await settle(life, { isFinal: true })
  // A fault may have called for another cluster or other machines, of which there are no copies.
  if (life.primary !== site || site.machines.some((machine) => !machines.includes(machine))) return
  // A shard that has moved between two copies may be in neither, which calls for a recovery.
  if ([...first.keys(), ...splitOff].some((shard) => !copied.has(shard))) return
  await clients.stop()
  for (const machine of machines) await machine.stop()
  life.tell('  all copies are put back')
  life.count('copies put back')
  const { slots } = site
  for (const shard of site.shards) {
    const revision = copied.get(shard) ?? first.get(before.shardOfSlot(slots.rangesOf(shard)[0].first))!
    clients.model.loseAfter({ shard, revision, slots, isAlone: true })
  }
  for (const putBack of putBacks) putBack()
  for (const machine of machines) site.switchOn(machine)
  site.recoveredAt = clock.now()
  await life.untilFaultEnds()
  await clock.sleep(8000)
  if (site.shards.some((shard) => site.cluster.leaderOf(shard) !== undefined))
    throw new Violation('lost write', 'the copies serve before an operator has accepted the loss')
  const recover = (client: ClusterClient) => recoverCluster(client, { peers: site.addresses, acceptDataLoss: true })
  await command(life, site, 'cluster recover --accept-data-loss', recover)
  if (!(await life.until(() => site.shards.every((shard) => site.cluster.leaderOf(shard) !== undefined))))
    throw new Violation('no way back', 'the copies do not serve after the recovery')
  site.recoveredAt = clock.now()
  await settle(life)
}

/** The highest committed revision of each shard on these machines. */
function revisionsOn(machines: Site['machines']): Map<number, number> {
  const replicas = machines.flatMap(({ workers }) => workers.flatMap(({ node }) => [...node.replicas]))
  const revisions = replicas
    .filter(([, { epoch }]) => epoch > 0)
    .map(([shard, { store }]) => [shard, store.publishedRevision] as const)
  return new Map(revisions.sort((a, b) => a[1] - b[1]))
}
