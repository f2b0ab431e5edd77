/** `orbit region`: status, promotion and the fail-back report. */

import { formatDuration, minute } from '@orbitkv/base'
import { ClusterClient, clusterStatus } from '@orbitkv/cluster'
import { promoteRegion, regionStatus } from '@orbitkv/regions'
import { routingErrors } from '@orbitkv/routing'
import { cliErrors } from '../../../errors.ts'
import { clientOptions } from '../../../server/cluster/connect.ts'
import { table, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { devCoordinatorPort } from '../cluster/command.ts'
import { whenReachable } from '../cluster/reach.ts'
import { failback } from './failback.ts'

const pollMs = 100
const actions: Readonly<Record<string, (context: Context, client: ClusterClient) => Promise<void>>> = {
  status,
  promote,
  failback,
}

export async function region(context: Context): Promise<number> {
  const { args, config, clock } = context
  const [first, second] = ['new-history', 'same-history'].filter((name) => args.on(name)).map((name) => `--${name}`)
  if (second !== undefined) throw cliErrors.flags_conflict({ first, second })
  if (first !== undefined && args.operand(0) !== 'promote') {
    throw cliErrors.flag_not_here({ flag: first, what: `orbit region ${args.operand(0)}` })
  }
  const endpoints = config.get('cluster.coordinator') || `http://127.0.0.1:${devCoordinatorPort}`
  const client = new ClusterClient(await clientOptions(config, clock, endpoints))
  try {
    if (args.typed('wait')) await whenReachable(context, clock.monotonic(), () => clusterStatus(client))
    await actions[args.operand(0)!](context, client)
  } finally {
    await client.close()
  }
  return exitCodes.ok.code
}

async function status({ output, json }: Context, client: ClusterClient): Promise<void> {
  const document = await regionStatus(client)
  if (json) return output.json(document)
  const { cluster, role, peer, shards } = document
  const relation = { primary: 'in place of', standby: 'of', promoting: 'in place of', deposed: 'by' }[role]
  const rows = shards.map(({ id, state, replicas, revision, lagMs }) => [
    String(id),
    state,
    String(replicas),
    thousands(revision),
    lagMs === undefined ? 'unknown' : formatDuration(Math.round(lagMs)),
  ])
  await output.lines([
    `cluster ${cluster}: ${role}${peer === undefined ? '' : ` ${relation} ${peer}`}`,
    ...(rows.length === 0 ? [] : table([['shard', 'state', 'replicas', 'revision', 'lag'], ...rows], [0, 2, 3, 4])),
  ])
}

async function promote({ args, clock, output, json }: Context, client: ClusterClient): Promise<void> {
  const startedMs = clock.monotonic()
  const {
    cut = [],
    startsHistory = false,
    keepsPositions,
  } = await promoteRegion(client, {
    newHistory: args.on('new-history'),
    sameHistory: args.on('same-history'),
  })
  for (const deadlineMs = startedMs + (args.number('wait') ?? 5 * minute); ; await clock.sleep(pollMs)) {
    const { shards } = await clusterStatus(client)
    const waiting = shards.find(({ health }) => health === 'unavailable' || health === 'forming')
    if (waiting === undefined) break
    if (clock.monotonic() > deadlineMs) throw routingErrors.unavailable({ shard: waiting.id })
  }
  const elapsedMs = Math.round(clock.monotonic() - startedMs)
  const shards = cut.map(([id, revision]) => ({ id, revision }))
  if (json) return output.json({ cluster: client.config.id, shards, startsHistory, seconds: elapsedMs / 1000 })
  await output.lines([
    `${output.styles.good('promoted')}: cluster ${client.config.id} accepts writes, after ${formatDuration(elapsedMs)}`,
    ...table(
      [['shard', 'cut at revision'], ...shards.map(({ id, revision }) => [String(id), thousands(revision)])],
      [0, 1],
    ),
    startsHistory
      ? 'Writes may have been lost, so a new history starts: revisions and order ids jump.'
      : 'Revisions and order ids continue from the cut.',
    ...(keepsPositions ? ['The standby saw no loss, so watches and reads of revisions up to the cut go on.'] : []),
  ])
}
