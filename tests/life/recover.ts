/** The operator's recovery of a cluster that has lost its coordinator or too many replicas. */

import { OrbitError } from '@orbitkv/base'
import { type ClusterClient, clusterStatus, recoverCluster } from '@orbitkv/cluster'
import { FixedChoices } from './fixed-choices.ts'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { command } from './operator.ts'
import { oldestInBucket, restorableUpTo, Survivors } from './oracle.ts'
import { restore } from './restore.ts'
import { otherSecret, type Site } from './site.ts'

type Options = Parameters<typeof recoverCluster>[1]
type Plans = Parameters<NonNullable<Options['onForced']>>[0]
type LostShards = Parameters<NonNullable<Options['onLost']>>[0]

/** What the machines and the bucket show before the command runs. */
interface Evidence {
  readonly survivors: Survivors
  /** The time up to which each shard's backup must reach. */
  readonly due: ReadonlyMap<number, number>
  /** The same for the shards of keys that are restored together, since the backup that ends first holds the others back. */
  readonly dueTogether: number
  /** For each shard whose copies are all older than its oldest backup, their nodes. */
  readonly tooOld: ReadonlyMap<number, readonly string[]>
}

/** Runs `orbit cluster recover`. It accepts a loss only after the missing nodes have had their chance to start. */
export async function recover(life: Life, site: Site): Promise<void> {
  const { random } = life
  const sources = new Map<number, 'backup' | 'nothing'>()
  let acceptDataLoss = false
  let hasWaited = false
  let lost: LostShards = []
  let shown: Plans = []
  const run = async (client: ClusterClient): Promise<void> => {
    let plans: Plans = []
    const survivors = new Survivors(life, site)
    const due = new Map(site.shards.map((shard) => [shard, restorableUpTo(life, site, [shard])]))
    const tooOld = new Map(site.shards.map((id) => [id, survivors.endingBefore(id, oldestInBucket(life, site, id))]))
    const together = site.slots.shards.filter((shard) => sources.get(shard) === 'backup')
    const evidence = { survivors, due, dueTogether: restorableUpTo(life, site, together), tooOld }
    const onForced = (offered: Plans): void => {
      if (site !== life.primary) throw new Violation('second primary', `a recovery would elect leaders in ${site.name}`)
      assertNeeded(offered, survivors)
      if (acceptDataLoss) plans = offered
      else shown = offered
      for (const { id, source, node, revision } of plans) {
        life.tell(`    shard ${id} starts on ${node} from ${source} at revision ${revision}`)
        life.count(`recoveries from ${source}`)
      }
      announce(life, site, plans, evidence)
    }
    const onLost = (shards: LostShards): void => {
      lost = shards
      const held = shards.find(({ id }) => survivors.revisionOf(id) > 0)
      if (held !== undefined) throw new Violation('needless loss', `shard ${held.id} is called lost beside a copy`)
    }
    try {
      await recoverCluster(client, { peers: site.addresses, acceptDataLoss, sources, onForced, onLost })
    } finally {
      announce(life, site, plans, evidence)
    }
  }
  const unlessNodesStart = (otherwise: () => Promise<'again' | 'done'>) => async (): Promise<'again' | 'done'> => {
    if (hasWaited) return otherwise()
    await life.untilFaultEnds()
    await life.clock.sleep(200)
    hasWaited = true
    return 'again'
  }
  const accept = async (): Promise<'again'> => {
    // The operator takes a third of the better backups that the plans name. A drill always starts from the replica.
    for (const { id, backup } of random instanceof FixedChoices ? [] : shown) {
      if (acceptDataLoss || backup === undefined || backup.revision % 3 > 0) continue
      sources.set(id, 'backup')
      life.count('backups preferred to a replica')
    }
    acceptDataLoss = true
    return 'again'
  }
  const giveUp = async (): Promise<'again' | 'done'> => {
    // A restored cluster has no backup of its own yet, so the operator can only try again.
    if (site === life.primary && site.backups === undefined) return life.untilFaultEnds().then(() => 'again')
    if (site === life.primary) await restore(life)
    else life.scrapStandby()
    return 'done'
  }
  const chooseSources = async (): Promise<'again' | 'done'> => {
    if (acceptDataLoss) await assertOthersServe(life, site, lost)
    if (random.chance(6)) return giveUp()
    for (const { id, backup } of lost) sources.set(id, backup === undefined || random.chance(5) ? 'nothing' : 'backup')
    return accept()
  }
  const keepData = (): 'again' => {
    sources.clear()
    return 'again'
  }
  const flags = (): string =>
    [
      ...(acceptDataLoss ? ['--accept-data-loss'] : []),
      ...Array.from(sources, ([id, source]) => `--${source === 'backup' ? 'restore' : 'empty'} ${id}`),
    ].join(' ')
  await command(life, site, () => `cluster recover ${flags()}`, run, [
    [/start the missing nodes, or run orbit cluster recover --accept-data-loss/, unlessNodesStart(accept)],
    [/with --restore [\d,]+ to use its backup, or with --empty/, unlessNodesStart(chooseSources)],
    [/is not lost, so it keeps its data/, keepData],
    [/no node answered|start all nodes/, unlessNodesStart(giveUp)],
  ])
}

/** The operator's shell has a secret that only some nodes accept, and the operator accepts whatever loss is offered. */
export async function recoverWithOtherSecret(life: Life): Promise<void> {
  const site = life.primary
  const client = site.connect(otherSecret)
  const onForced = ([{ id }]: Plans): never => {
    throw new Violation('needless loss', `shard ${id} is forced, although its nodes only refuse the command`)
  }
  life.tell(`  ${site.name}$ orbit cluster recover --accept-data-loss, with another secret`)
  try {
    await recoverCluster(client, { peers: site.addresses, acceptDataLoss: true, onForced })
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    life.tell(`    ${error.message}`)
  } finally {
    void client.close()
  }
}

function assertNeeded(plans: Plans, survivors: Survivors): void {
  for (const { id, source, revision } of plans) {
    if (survivors.haveMajority(id)) throw new Violation('needless loss', `shard ${id} is forced beside its majority`)
    const best = survivors.revisionOf(id)
    if (source === 'replica' && revision < best)
      throw new Violation('needless loss', `shard ${id} starts at revision ${revision}, but a copy has ${best}`)
  }
}

function announce(life: Life, site: Site, plans: Plans, { survivors, due, dueTogether, tooOld }: Evidence): void {
  const { slots } = site
  if (plans.length > 0) site.recoveredAt = life.clock.now()
  if (plans.some(({ source }) => source === 'nothing')) site.emptiedAt = life.clock.now()
  const canReadBackups = survivors.areUndisturbed && site.withoutTarget === undefined
  for (const { id: shard, revision, source, node, backup } of plans) {
    if (source === 'replica' && tooOld.get(shard)?.includes(node)) {
      const { dueAt } = site.beforeBackups.get(shard) ?? site
      site.beforeBackups.set(shard, { recoveredAt: site.recoveredAt, dueAt, lackedBaseAt: 0 })
    } else if (source === 'backup') site.beforeBackups.delete(shard)
    // Archived writes may be lost only if the operator has declined a backup that the plan named.
    const keepsArchived = source === 'backup' || (source === 'replica' && backup === undefined && canReadBackups)
    const dueAt = source === 'backup' && slots.shards.includes(shard) ? dueTogether : due.get(shard)
    const coveredAt = keepsArchived ? dueAt : undefined
    life.clients.model.loseAfter({ shard, revision, slots, isAlone: true, coveredAt })
  }
}

/** A shard that is wholly lost must not keep the others down. */
async function assertOthersServe(life: Life, site: Site, lost: LostShards): Promise<void> {
  await life.untilFaultEnds()
  const client = site.connect()
  const areLed = async (): Promise<boolean> => {
    const status = await clusterStatus(client).catch(() => undefined)
    return status?.shards.every(({ id, leader }) => leader !== undefined || lost.some((one) => one.id === id)) === true
  }
  const doServe = await life.until(areLed)
  void client.close()
  if (!doServe) throw new Violation('no way back', `the loss of shard ${lost[0].id} keeps other shards down`)
}
