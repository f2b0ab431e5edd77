/** The operator's steps with a standby region. */

import { hasCode } from '@orbitkv/base'
import { type ClusterClient, clusterStatus } from '@orbitkv/cluster'
import { lostWrites, promoteRegion, regionStatus } from '@orbitkv/regions'
import { readStateFile } from '@orbitkv/replication'
import type { Machine } from '@orbitkv/simulation'
import type { Life } from './life.ts'
import { describe, Violation } from './model.ts'
import { command } from './operator.ts'
import { Survivors } from './oracle.ts'
import { restore } from './restore.ts'
import { mend, settle } from './settle.ts'
import type { Site } from './site.ts'

export async function startStandby(life: Life): Promise<Site> {
  life.standby ??= life.addSite({ primary: life.primary })
  await settle(life)
  return life.standby ?? startStandby(life)
}

/** The manual's failover, which loses nothing: the clients stop, and the standby catches up. */
export async function switchOver(life: Life): Promise<void> {
  const standby = await startStandby(life)
  await life.clients.stop()
  await untilCaughtUp(life, standby)
  await promote(life, standby, { isPlanned: true })
}

/** The primary's region fails without warning, and comes back after the promotion. */
export async function loseRegion(life: Life): Promise<void> {
  const { random, clients } = life
  const standby = await startStandby(life)
  const former = life.primary
  const machines = former.machines
  await untilCaughtUp(life, standby)
  if (random.chance(2)) {
    life.tell('  the link between the regions fails')
    for (const from of machines) for (const to of standby.machines) standby.cluster.block(from, to)
  }
  await Promise.race([clients.write(8), life.clock.sleep(random.below(200))])
  life.tell(`  region ${former.name} loses power`)
  for (const machine of machines) former.switchOff(machine)
  await clients.stop()
  standby.cluster.heal()
  await promote(life, standby, { isPlanned: false })
  if (life.primary === standby && random.chance(2)) await assertDeposed(life, former, machines)
}

async function promote(life: Life, standby: Site, { isPlanned }: { readonly isPlanned: boolean }): Promise<void> {
  const { primary: former, clients } = life
  // Whatever a reader of the standby could see must survive.
  const survivors = new Survivors(life, standby)
  const machines = former.cluster.machines.filter(({ disk }) => disk.exists('/data/cluster/replicas'))
  const stopPrimary = async (): Promise<'again'> => {
    await life.untilFaultEnds()
    life.tell(`  the nodes of ${former.name} are stopped`)
    for (const machine of former.machines) {
      machine.isHeld = true
      await machine.stop()
      former.switchOff(machine)
    }
    return 'again'
  }
  const restoreUnlessCopied = async (): Promise<'again' | 'done'> => {
    await life.untilFaultEnds()
    await life.clock.sleep(1000)
    const now = new Survivors(life, standby)
    if (former.shards.every((shard) => survivors.revisionOf(shard) + now.revisionOf(shard) > 0)) return 'again'
    await restore(life)
    return 'done'
  }
  const newHistory = !isPlanned && life.random.chance(2)
  const run = (client: ClusterClient) => promoteRegion(client, { newHistory })
  const record = await command(life, standby, `region promote${newHistory ? ' --new-history' : ''}`, run, [
    [/stop its nodes before promoting/, stopPrimary],
    [/if none has one, restore a backup/, restoreUnlessCopied],
    [/a snapshot has put it ahead|needs revision/, () => restore(life).then(() => 'done')],
  ])
  if (record === undefined) return settle(life)
  if (former.machines.length > 0)
    throw new Violation('second primary', `${standby.name} was promoted beside ${former.name}`)
  life.count('promotions')
  if (!record.startsHistory) life.count('promotions that continue the history')
  const cut = new Map(record.cut)
  life.tell(`    ${Array.from(cut, ([shard, revision]) => `shard ${shard} is cut at ${revision}`).join(', ')}`)
  const acknowledged = clients.model.writes.filter(({ state, workload }) => state === 'kept' && workload === 'key')
  const slots = former.slots
  for (const shard of isPlanned ? [] : [...slots.shards, ...former.serviceShards]) {
    const revision = Math.max(cut.get(shard) ?? 0, cut.has(shard) ? survivors.revisionOf(shard) : 0)
    clients.model.loseAfter({ shard, revision, slots, isAlone: false })
  }
  life.primary = standby
  life.standby = undefined
  await settle(life)
  const lost = acknowledged.filter(({ state }) => state === 'gone')
  if (lost.length === 0) return
  const listed = await failBack(life, machines, cut)
  const unlisted = listed && lost.find(({ id }) => !listed.has(id))
  if (unlisted) throw new Violation('lost write', `orbit region failback does not list ${describe(unlisted)}`)
}

/** `orbit region failback` on each node. Resolves to the ids of the listed keys, unless it says that it lacks some. */
async function failBack(
  life: Life,
  machines: readonly Machine[],
  cut: Map<number, number>,
): Promise<Set<string> | undefined> {
  const ids = new Set<string>()
  let isComplete = true
  life.count('failbacks')
  for (const machine of machines) {
    life.tell(`  ${machine.name}$ orbit region failback`)
    await machine.runProgram(async (clock) => {
      const { disk } = clock
      const randomUint32 = (): number => life.random.uint32()
      for (const name of disk.list(`${machine.path}/replicas`).filter((one) => /^\d+$/.test(one))) {
        const path = `${machine.path}/replicas/${name}`
        const state = readStateFile<{ store: string }>(disk, `${path}/replica.json`)
        if (state === undefined) continue
        const options = { disk, clock, randomUint32, createIfMissing: false, replica: true }
        const store = await life.primary.openStore(`${path}/${state.store}`, options)
        const writes = lostWrites(Number(name), store.log, cut)
        let next = writes.next()
        for (; !next.done; next = writes.next()) ids.add(Buffer.from(next.value.key).toString().split('}')[1])
        isComplete &&= next.value
        await store.close()
      }
    })
  }
  return isComplete ? ids : undefined
}

async function assertDeposed(life: Life, former: Site, machines: readonly Machine[]): Promise<void> {
  life.tell(`  region ${former.name} has power again`)
  former.cluster.heal()
  for (const machine of machines) former.switchOn(machine)
  const isDeposed = (): boolean => machines.every(({ failure }) => hasCode(failure, 'region.deposed'))
  if (!(await life.until(isDeposed))) throw new Violation('second primary', `${former.name} is not deposed`)
}

/** Waits until `orbit region status` on the standby shows the revisions of `orbit cluster status` on the primary. */
async function untilCaughtUp(life: Life, standby: Site): Promise<void> {
  await mend(life, life.primary, true)
  const clients: ClusterClient[] = [life.primary.connect(), standby.connect()]
  let seen = ''
  const isCaughtUp = async (): Promise<boolean> => {
    const { shards } = await clusterStatus(clients[0])
    const copies = (await regionStatus(clients[1])).shards
    seen = JSON.stringify(copies)
    return shards.every(({ id, revision }) => copies.some((copy) => copy.id === id && copy.revision >= revision!))
  }
  const hasCaughtUp = await life.until(isCaughtUp)
  for (const client of clients) void client.close()
  if (!hasCaughtUp) throw new Violation('no way back', `the standby does not catch up: ${seen}`)
}
