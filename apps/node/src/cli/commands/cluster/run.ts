/** `orbit cluster`. The commands only request changes and watch them, so an interrupted one can safely be rerun. */

import { hour } from '@orbitkv/base'
import {
  askLeader,
  ClusterClient,
  type ClusterStatus,
  checkCoordinator,
  clusterStatus,
  drainNode,
  removeNode,
  shardsLeftOn,
  shardsOn,
  undrainNode,
  verifyCluster,
} from '@orbitkv/cluster'
import { nodeErrors } from '@orbitkv/cluster/directory'
import { cliErrors } from '../../../errors.ts'
import { clientOptions } from '../../../server/cluster/connect.ts'
import { counted, escapeBytes, table } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { Progress } from '../../terminal/progress.ts'
import { devCoordinatorPort } from './command.ts'
import { dev } from './dev.ts'
import { whenReachable } from './reach.ts'
import { recover } from './recover.ts'
import { resetTime, transfer } from './shard-actions.ts'
import { rebalance, split } from './split.ts'
import { problemLines, statusLines } from './status.ts'
import { shardName } from './summary.ts'

interface Outcome {
  readonly document: object
  readonly lines: readonly string[]
  readonly exitCode?: number
}

const pollMs = 250
const actions: Readonly<Record<string, (context: Context, client: ClusterClient) => Promise<Outcome>>> = {
  status,
  verify,
  drain,
  remove,
  recover,
  split,
  rebalance,
  transfer,
  'reset-time': resetTime,
}
/**
 * The actions that are allowed on a coordinator that was restored from a backup. Its records may be out of date, so
 * other actions could undo later changes to the cluster.
 */
const actionsOnAnyRecords = ['status', 'verify', 'recover']
/** The actions that accept each switch. Other actions reject it: ignoring --dry-run would make real changes. */
const actionsBySwitch: Readonly<Record<string, readonly string[]>> = {
  'dry-run': ['split', 'rebalance'],
  cancel: ['split'],
  undo: ['drain'],
  'accept-data-loss': ['recover'],
}

export async function cluster(context: Context): Promise<number> {
  const { args, config, clock, output, interrupts } = context
  const action = args.operand(0)!
  for (const [name, takenBy] of Object.entries(actionsBySwitch)) {
    if (args.on(name) && !takenBy.includes(action)) {
      throw cliErrors.flag_not_here({ flag: `--${name}`, what: `orbit cluster ${action}` })
    }
  }
  for (const name of ['restore', 'empty', 'from-copy']) {
    if (args.text(name) !== undefined && action !== 'recover') {
      throw cliErrors.flag_not_here({ flag: `--${name}`, what: `orbit cluster ${action}` })
    }
  }
  if (args.number('replicas') !== undefined && action !== 'rebalance') {
    throw cliErrors.flag_not_here({ flag: '--replicas', what: `orbit cluster ${action}` })
  }
  if (action !== 'transfer' && args.operand(2) !== undefined) {
    throw cliErrors.flag_not_here({ flag: args.operand(2), what: `orbit cluster ${action}` })
  }
  if (action === 'dev') return dev(context)
  const endpoints = config.get('cluster.coordinator') || `http://127.0.0.1:${devCoordinatorPort}`
  const client = new ClusterClient(await clientOptions(config, clock, endpoints))
  // Closing the client fails whatever the action is waiting for.
  interrupts.signal.addEventListener('abort', () => void client.close())
  try {
    if (!actionsOnAnyRecords.includes(action))
      await whenReachable(context, clock.monotonic(), () => checkCoordinator(client))
    const { document, lines, exitCode = exitCodes.ok.code } = await actions[action](context, client)
    if (interrupts.signal.aborted) return interrupts.exitCode
    await (context.json ? output.json(document) : output.lines(lines.map((line) => escapeBytes(Buffer.from(line)))))
    return exitCode
  } catch (error) {
    if (interrupts.signal.aborted) return interrupts.exitCode
    throw error
  } finally {
    await client.close()
  }
}

async function status(context: Context, client: ClusterClient): Promise<Outcome> {
  const { args, clock } = context
  const waitMs = args.number('wait')
  const startedMs = clock.monotonic()
  const read = (): Promise<ClusterStatus> => whenReachable(context, startedMs, () => clusterStatus(client))
  let document = await read()
  while (!isSettled(document) && clock.monotonic() < startedMs + (waitMs ?? 0)) {
    await clock.sleep(pollMs)
    document = await read()
  }
  const hasFailed = waitMs === undefined ? document.health === 'unavailable' : !isSettled(document)
  const lines = statusLines(document, context.output)
  return { document, lines, exitCode: exitCodes[hasFailed ? 'network' : 'ok'].code }
}

function isSettled({ health }: ClusterStatus): boolean {
  return health === 'healthy' || health === 'standby'
}

async function verify({ progress: surface, clock }: Context, client: ClusterClient): Promise<Outcome> {
  await client.metadata.refresh()
  const progress = new Progress({ surface, clock, label: 'verifying', unit: 'shards', total: client.plan.size })
  const { shards, status } = await verifyCluster(client, (done) => progress.update(done, done))
  progress.finish()
  const rows = shards.flatMap(({ id, result, revision, replicas }) =>
    replicas.map(({ node, hash, problem = '' }) => [
      shardName(id),
      result,
      String(revision),
      node,
      problem || (hash?.slice(0, 16) ?? ''),
    ]),
  )
  const { unservedSlots } = status
  const isCoordinatorOutdated = status.nodes.some(({ problems }) =>
    problems.some(({ kind }) => kind === 'coordinator-outdated'),
  )
  const ok = shards.every(({ result }) => result === 'ok') && unservedSlots.length === 0 && !isCoordinatorOutdated
  const isDamaged = shards.some(({ result }) => result !== 'ok' && result !== 'incomplete')
  return {
    document: { ok, shards, unservedSlots, isCoordinatorOutdated },
    lines: [...table([['SHARD', 'RESULT', 'REVISION', 'NODE', 'CONTENT'], ...rows], [2]), ...problemLines(status)],
    exitCode: exitCodes[ok ? 'ok' : isDamaged ? 'damage' : 'network'].code,
  }
}

async function drain(context: Context, client: ClusterClient): Promise<Outcome> {
  const node = nodeOperand(context)
  if (context.args.on('undo')) {
    await undrainNode(client, node)
    return { document: { node, state: 'active', moved: 0 }, lines: [`${node} can hold replicas again`] }
  }
  const moved = await moveReplicas(context, client, node)
  return {
    document: { node, state: 'draining', moved },
    lines: [`${node} is drained: moved ${counted(moved, 'replica')}`],
  }
}

async function remove(context: Context, client: ClusterClient): Promise<Outcome> {
  const node = nodeOperand(context)
  await client.metadata.refresh()
  const moved = client.isLive(node) ? await moveReplicas(context, client, node) : 0
  await removeNode(client, node)
  const pending = shardsOn(client, node).length
  const rest = pending === 0 ? '' : `; ${counted(pending, 'replica')} will be rebuilt when other nodes can hold them`
  return { document: { node, state: 'removed', moved }, lines: [`${node} is removed${rest}`] }
}

/** Drains a node and waits. Returns the number of replicas that moved. */
async function moveReplicas(
  { args, progress: surface, clock }: Context,
  client: ClusterClient,
  node: string,
): Promise<number> {
  await drainNode(client, node)
  const deadlineMs = clock.monotonic() + (args.number('wait') ?? hour)
  let left = await shardsLeftOn(client, node)
  const total = left.length
  const progress = new Progress({ surface, clock, label: `draining ${node}`, unit: 'replicas', total })
  try {
    while (left.length > 0) {
      if (clock.monotonic() >= deadlineMs)
        throw nodeErrors.still_moving({ node, shards: left.map(shardName).join(', ') })
      await clock.sleep(pollMs)
      await client.metadata.refresh()
      left = await shardsLeftOn(client, node)
      const shards = await Promise.all(left.map((shard) => askLeader(client, shard)))
      const copying = shards.flatMap(({ replicas }) => replicas)
      const moved = total - left.length
      progress.update(
        moved,
        copying.reduce((sum, { snapshotProgress = 0 }) => sum + snapshotProgress, moved),
      )
    }
  } finally {
    progress.finish()
  }
  return total
}

function nodeOperand({ args }: Context): string {
  const node = args.operand(1)
  if (node === undefined) throw nodeErrors.missing_argument({ action: args.operand(0), argument: 'the id of a node' })
  return node
}
