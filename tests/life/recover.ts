/** The operator's recovery of a cluster that has lost its coordinator or too many replicas. */

import { type ClusterClient, clusterStatus, recoverCluster } from '@orbitkv/cluster'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { command } from './operator.ts'
import { restore } from './restore.ts'
import type { Site } from './site.ts'

type Options = Parameters<typeof recoverCluster>[1]
type Plans = Parameters<NonNullable<Options['onForced']>>[0]
type LostShards = Parameters<NonNullable<Options['onLost']>>[0]

/** Runs `orbit cluster recover`. It accepts a loss only after the missing nodes have had their chance to start. */
export async function recover(life: Life, site: Site): Promise<void> {
  const { random } = life
  const sources = new Map<number, 'backup' | 'nothing'>()
  let acceptDataLoss = false
  let hasWaited = false
  let lost: LostShards = []
  const run = async (client: ClusterClient): Promise<void> => {
    let plans: Plans = []
    const onForced = (offered: Plans): void => {
      if (site !== life.primary) throw new Violation('second primary', `a recovery would elect leaders in ${site.name}`)
      if (acceptDataLoss) plans = offered
      for (const { id, source, node, revision } of plans) {
        life.tell(`    shard ${id} starts on ${node} from ${source} at revision ${revision}`)
        life.count(`recoveries from ${source}`)
      }
      announce(life, site, plans)
    }
    const onLost = (shards: LostShards): void => {
      lost = shards
    }
    try {
      await recoverCluster(client, { peers: site.addresses, acceptDataLoss, sources, onForced, onLost })
    } finally {
      announce(life, site, plans)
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

function announce(life: Life, site: Site, plans: Plans): void {
  const { slots, backups } = site
  if (plans.length > 0) site.recoveredAt = life.clock.now()
  for (const { id: shard, revision, source } of plans) {
    const coveredAt = source === 'backup' ? backups?.lastAt : undefined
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
