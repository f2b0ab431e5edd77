/**
 * Promotes a standby region. Each step is recorded in the coordinator, so running it again completes an interrupted one.
 *
 *   stop pulling -> record the highest consistent cut -> cut the logs -> create the shard records -> become primary
 *
 * Ordinary elections then choose the leaders, which resolve the transactions that were open at the cut.
 */

import { type ClusterClient, lacksCopies } from '@orbitkv/cluster'
import { historyRevisionStep } from '@orbitkv/engine'
import { regionErrors } from './errors.ts'
import { provesEnd } from './farewell.ts'
import {
  byShard,
  cutOf,
  followSplits,
  inconsistencyOf,
  isServing,
  mayLoseWrites,
  membersAt,
  mostPublished,
  type Reports,
} from './progress.ts'
import { callAll, type Farewell, type RegionRecord, readRegion, regionDocument, writeRegion } from './protocol.ts'

/**
 * Skips epochs that the former primary may have used but never sent. A random addition keeps the epochs of two promoted
 * regions apart.
 */
const epochGapMin = 2 ** 20
/** It differs from the step of a forced recovery, which the former primary may have had without sending it. */
const revisionStep = 5 * historyRevisionStep
const settleRoundsMax = 64

export interface PromoteOptions {
  /** Starts a new history even if the standby has seen no sign of lost writes. */
  readonly newHistory?: boolean
  /** The operator vouches that the primary has stopped, so only a sign of lost writes starts a new history. */
  readonly sameHistory?: boolean
}

/** If it throws `region.not_standby`, `region.primary_alive` or `region.incomplete`, the region is not promoted. */
export async function promoteRegion(client: ClusterClient, options: PromoteOptions = {}): Promise<RegionRecord> {
  await client.metadata.refresh()
  const region = readRegion(client)
  if (region.role === 'primary' && region.cut !== undefined) return region
  if (region.role !== 'standby' && region.role !== 'promoting')
    throw regionErrors.not_standby({ cluster: client.config.id })
  if (region.cut === undefined) {
    const farewells = await begin(client)
    await chooseCut(client, options, options.sameHistory ? undefined : farewells)
  }
  await createShards(client)
  if (client.config.seed)
    await client.metadata.update('cluster', 'config', (config) => ({ ...config!, seed: undefined }))
  await change(client, { role: 'primary' })
  return readRegion(client)
}

/**
 * Checks that the primary is down. A resumed promotion checks again, since the primary may have come back. Resolves to
 * its farewells, or to undefined if a region runs a release without them.
 */
async function begin(client: ClusterClient): Promise<Farewell[] | undefined> {
  const probes = [...(await callAll(client, 'region.probe')).values()].filter((probe) => probe !== undefined)
  const [signOfLife] = probes.flatMap((probe) => probe.signOfLife ?? [])
  const role = probes.length > 0 && signOfLife === undefined ? 'promoting' : 'standby'
  if (readRegion(client).role !== role) await change(client, { role })
  if (signOfLife !== undefined) throw regionErrors.primary_alive({ ...signOfLife })
  if (probes.length === 0) throw regionErrors.incomplete({ problem: 'no node that has region.primary set answers' })
  return probes.every(({ farewells }) => farewells) ? probes.flatMap(({ farewells }) => farewells!) : undefined
}

async function chooseCut(
  client: ClusterClient,
  { newHistory = false }: PromoteOptions,
  farewells: readonly Farewell[] | undefined,
): Promise<void> {
  const sequence = (): number | undefined => client.metadata.get('shared', regionDocument)?.sequence
  const sealedAt = sequence()
  const reports = await settle(client)
  // The record changes if another promotion gives up, which lets the replicas pull again.
  if (sequence() !== sealedAt) throw regionErrors.interrupted()
  const { slots, seed } = client.config
  const shards = seed!.shards.filter((shard) => isServing(shard, slots))
  const problem = inconsistencyOf(reports, slots, shards)
  if (problem !== undefined) {
    await change(client, { role: 'standby' })
    throw regionErrors.incomplete({ problem })
  }
  const cut = shards.map((shard) => [shard, mostPublished(reports.get(shard)!).revisionMin] as const)
  const isUnproved = farewells !== undefined && !cut.every(([shard, revision]) => provesEnd(farewells, shard, revision))
  const hasLoss = newHistory || cut.some(([shard, revision]) => mayLoseWrites(revision, reports.get(shard)!))
  if (isUnproved && !hasLoss) await change(client, { cut, startsHistory: true, keepsPositions: true })
  else await change(client, { cut, startsHistory: hasLoss })
}

/**
 * Publishes the highest consistent cut that half of the replicas have received. Each split needs another round. So does
 * a node that has missed one: after a restart it has published less than it holds, and the promotion would cut the rest.
 */
async function settle(client: ClusterClient): Promise<Reports> {
  let reports = byShard(await callAll(client, 'region.seal', undefined))
  for (let round = 0; round < settleRoundsMax; round++) {
    const { config } = client
    const cut = cutOf(reports, config.slots)
    reports = byShard(await callAll(client, 'region.seal', cut))
    const slots = followSplits(config, reports)
    if (slots !== config.slots) await client.metadata.swap('cluster', 'config', config, { ...config, slots })
    else if ([...cutOf(reports, slots)].every(([shard, revision]) => revision <= (cut.get(shard) ?? 0))) return reports
  }
  throw regionErrors.interrupted()
}

async function createShards(client: ClusterClient): Promise<void> {
  const reports = byShard(await callAll(client, 'region.cut'))
  const gap = epochGapMin + Number.parseInt(client.newId().slice(0, 7), 16)
  // Two standbys may be promoted from the same cut, so the random addition keeps their revisions apart too.
  const step = revisionStep + 8 * (gap - epochGapMin)
  const { cut, startsHistory, keepsPositions } = readRegion(client)
  for (const [shard, revision] of cut!) {
    if (client.metadata.get('shards', shard) !== undefined) continue
    const replicas = membersAt(revision, reports.get(shard) ?? [], client.config.replicas)
    if (replicas.length === 0) {
      throw regionErrors.incomplete({ problem: `the nodes with shard ${shard} are down; start one and try again` })
    }
    const lastEpoch = Math.max(...replicas.map(({ epoch }) => epoch))
    const members = replicas.map(({ replica }) => replica)
    await client.metadata.swap('shards', shard, undefined, {
      epoch: lastEpoch + gap,
      // A history is dated to the last epoch of the log, so that another standby in that epoch needs no snapshot.
      ...(startsHistory && { forcedAt: lastEpoch, keepsPositions }),
      forcedRevision: startsHistory ? revision + step : revision,
      election: client.newId(),
      members,
      lacksCopies: lacksCopies(members, client.config.replicas),
      learners: [],
      forming: false,
    })
  }
}

async function change(client: ClusterClient, fields: Partial<RegionRecord>): Promise<void> {
  const region = readRegion(client)
  // The cached record follows the coordinator, where another promotion may have gone further.
  const isOvertaken = region.role === 'primary' || (region.cut !== undefined && fields.role !== 'primary')
  if (isOvertaken || !(await writeRegion(client, { ...region, ...fields }))) throw regionErrors.interrupted()
}
