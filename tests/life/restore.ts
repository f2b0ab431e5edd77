/** The operator's restore of a whole cluster. */

import type { Moment } from '@orbitkv/backup'
import { OrbitError, second } from '@orbitkv/base'
import { clusterStatus } from '@orbitkv/cluster'
import { ClusterRestore, type Loss } from '@orbitkv/restore'
import { type Machine, peerPort } from '@orbitkv/simulation'
import { verify } from './backups.ts'
import type { Life } from './life.ts'
import { Violation } from './model.ts'
import { mayBeUncovered, restorableUpTo } from './oracle.ts'
import { rehearse } from './rehearsal.ts'
import { backupSettings, dataPath, type Site } from './site.ts'

const restoreAttemptsMax = 10
/** A new history starts with the shard's first election after its recovery. */
const outageMsMax = 5 * second

/** Gives up the primary and its standby, and restores the backup onto new machines, perhaps to an earlier time. */
export async function restore(life: Life): Promise<void> {
  const { primary: source, clock, random, clients } = life
  const promisedAt = await promiseOf(source)
  await giveUp(life)
  const dueAt = Math.max(restorableUpTo(life, source), promisedAt)
  const oldestAt = Math.max(source.backups!.firstAt, clock.now() - backupSettings.keep)
  const time = oldestAt < dueAt && random.chance(3) ? oldestAt + random.below(dueAt - oldestAt) : undefined
  if (time !== undefined && (await restoreOntoNewSite(life, source, { time }))) {
    // The end of an abandoned history may never have been archived, and the restore must then say what that costs.
    clients.model.restore(
      time < source.recoveredAt + outageMsMax ? Math.min(time, life.primary.droppedFrom) : time,
      time,
    )
    return
  }
  await restoreNewest(life, source)
  clients.model.restore(dueAt, Number.POSITIVE_INFINITY)
}

/** Gives up a restored cluster, and restores the backup from which it came once more. */
export async function restoreAgain(life: Life, source: Site, lostAt: number): Promise<void> {
  await giveUp(life)
  await restoreNewest(life, source)
  life.clients.model.restore(restorableUpTo(life, source), lostAt)
}

/** Restores the newest state while the primary goes on. Resolves to false if that fails, as when a pruning overtakes it. */
export async function restoreBeside(life: Life, site: Site): Promise<boolean> {
  const request = { source: life.primary, moment: undefined, outcome: outcomeOf([], []) }
  const results = await Promise.allSettled(
    site.cluster.machines.map((machine) => runRestore(life, site, machine, request).then(() => site.switchOn(machine))),
  )
  const failure = results.find((result) => result.status === 'rejected')
  if (failure === undefined) return true
  if (!(failure.reason instanceof OrbitError)) throw failure.reason
  life.tell(`    ${failure.reason.message}`)
  life.count('rehearsals that failed')
  for (const machine of site.cluster.machines) site.switchOff(machine)
  return false
}

async function giveUp(life: Life): Promise<void> {
  life.scrapStandby()
  for (const machine of life.primary.machines) life.primary.switchOff(machine)
  await life.clients.stop()
  await life.untilFaultEnds()
}

/** The time up to which `orbit cluster status` calls the cluster restorable. */
async function promiseOf(site: Site): Promise<number> {
  const client = site.connect()
  const status = await clusterStatus(client).catch(() => undefined)
  void client.close()
  return status?.restorableUpTo ?? 0
}

interface Outcome {
  readonly revisions: Map<number, number>
  readonly losses: Map<number, number>
}

/** Every restore of the newest state must give the points and losses that the verification has named. */
async function restoreNewest(life: Life, source: Site): Promise<void> {
  const { faults, points, losses = [] } = await verify(life, source)
  await life.untilFaultEnds()
  for (const { object, problem } of faults) life.tell(`    ${object}: ${problem}`)
  const outcomes = life.random.below(3) === 0 ? [await restoreOntoOneMachine(life, source)] : []
  outcomes.push((await restoreOntoNewSite(life, source, undefined))!)
  const named = outcomeOf(points, losses)
  for (const outcome of points.length > 0 ? outcomes : []) {
    // A node that is interrupted after its restore reports nothing when it runs again.
    const differs = ([shard, revision]: [number, number]): boolean =>
      named.revisions.get(shard) !== revision || named.losses.has(shard) !== outcome.losses.has(shard)
    const [shard] =
      [...outcome.revisions].find(differs) ?? [...outcome.losses].find(([id]) => !named.losses.has(id)) ?? []
    if (shard === undefined) continue
    const text = (one: Outcome): string => `revision ${one.revisions.get(shard)}, loss ${one.losses.get(shard)}`
    throw new Violation('wrong backup', `shard ${shard} verifies with ${text(named)}, but has ${text(outcome)}`)
  }
}

function outcomeOf(points: readonly { shard: number; revision: number }[], losses: readonly Loss[]): Outcome {
  return {
    revisions: new Map(points.map(({ shard, revision }) => [shard, revision])),
    losses: new Map(losses.map(({ shard, since }) => [shard, since])),
  }
}

async function restoreOntoOneMachine(life: Life, source: Site): Promise<Outcome> {
  life.tell(`  ${source.cluster.machines[0].name}$ orbit restore`)
  life.count('restores onto one machine')
  source.cluster.heal()
  const { stores, losses } = await rehearse(source, source.id, undefined).catch((error: unknown) => {
    throw error instanceof OrbitError ? new Violation('wrong backup', error.message) : error
  })
  return outcomeOf(stores, losses)
}

/** Resolves to undefined if the backups do not cover the moment, and the oracle expects that. */
async function restoreOntoNewSite(life: Life, source: Site, moment: Moment): Promise<Outcome | undefined> {
  const outcome = outcomeOf([], [])
  const site = life.addSite({ isHeld: true })
  life.primary = site
  const restoreNode = (machine: Machine): Promise<void> =>
    restoreAndServe(life, site, machine, { source, moment, outcome })
  try {
    await Promise.all(site.cluster.machines.map(restoreNode))
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    const isExpected =
      moment !== undefined && 'time' in moment && mayBeUncovered(life, source, moment.time, String(error.details.where))
    if (!isExpected || error.code !== 'backup.not_covered') throw new Violation('wrong backup', error.message)
    life.tell(`    ${error.message}`)
    life.count('times not covered')
    for (const machine of site.cluster.machines) site.switchOff(machine)
    return undefined
  }
  life.count(moment === undefined ? 'restores' : 'restores to a time')
  if (site.cluster.initial.replicas > 1 && life.random.chance(2)) await loseNodeWhileCopying(life, site, restoreNode)
  return outcome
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

interface Request {
  readonly source: Site
  readonly moment: Moment
  /** Collects what the nodes print. */
  readonly outcome: Outcome
}

/** `orbit restore --cluster && orbit serve`, again after each interruption. */
async function restoreAndServe(life: Life, site: Site, machine: Machine, request: Request): Promise<void> {
  const { moment, outcome } = request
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
      const { shards } = await runRestore(life, site, machine, request)
      for (const { shard, revision } of shards) outcome.revisions.set(shard, revision)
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

function runRestore(
  life: Life,
  site: Site,
  machine: Machine,
  { source, moment, outcome }: Request,
): ReturnType<ClusterRestore['run']> {
  const { initial } = site.cluster
  const peer = { host: machine.name, port: peerPort }
  return machine.runProgram((clock, coordinator) => {
    const parts = site.restoreMachine(clock)
    return new ClusterRestore({
      ...parts,
      repository: site.backupTarget(clock),
      setId: life.bucket.hasOwner ? undefined : source.id,
      moment,
      path: dataPath,
      coordinator,
      patienceMs: 60 * second,
      size: initial.size,
      replicas: initial.replicas,
      node: { id: machine.name, zone: '', endpoints: { peer }, serviceShards: site.serviceShards },
      open: ({ path }) => site.openRestored(path, parts),
      warn: () => {},
      onDropped(shard, since) {
        outcome.losses.set(shard, since)
        site.droppedFrom = Math.min(site.droppedFrom, since)
      },
      report: () => {},
    }).run()
  })
}
