/** The operator's recovery of a cluster that has lost its coordinator or too many replicas. */

import { type ClusterClient, recoverCluster } from '@orbitkv/cluster'
import type { Life } from './life.ts'
import { command } from './operator.ts'
import { restore } from './restore.ts'
import type { Site } from './site.ts'

/** Runs `orbit cluster recover`, and accepts a loss only after the missing nodes had their chance to start. */
export async function recover(life: Life, site: Site): Promise<void> {
  let refusals = 0
  const run = async (client: ClusterClient): Promise<void> => {
    const acceptDataLoss = refusals >= 2
    const starts = new Map<number, number>()
    try {
      await recoverCluster(client, {
        peers: site.addresses,
        acceptDataLoss,
        onForced(plans) {
          for (const { id, node, revision } of acceptDataLoss ? plans : []) {
            life.tell(`    with --accept-data-loss, shard ${id} starts from ${node} at revision ${revision}`)
            life.count('forced recoveries')
            starts.set(id, revision)
          }
          announce(life, site, starts)
        },
      })
    } finally {
      announce(life, site, starts)
    }
  }
  const startNodes = async (): Promise<'again'> => {
    refusals++
    await life.untilFaultEnds()
    await life.clock.sleep(200)
    return 'again'
  }
  const giveUp = async (): Promise<'again' | 'done'> => {
    if (refusals < 2) return startNodes()
    if (site === life.primary) await restore(life)
    else life.scrapStandby()
    return 'done'
  }
  await command(life, site, 'cluster recover', run, [
    [/start the missing nodes, or run orbit cluster recover --accept-data-loss/, startNodes],
    [/restore a backup|no node answered|start all nodes/, giveUp],
  ])
}

function announce(life: Life, site: Site, starts: ReadonlyMap<number, number>): void {
  if (site !== life.primary) return
  for (const [shard, revision] of starts) life.clients.model.loseAfter(shard, revision, site.slots, { isAlone: true })
}
