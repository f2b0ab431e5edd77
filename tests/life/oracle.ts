/**
 * The least that a restore or a recovery must keep. It follows from the machines, the objects in the bucket and the
 * passing of time, and never from what a command says.
 */

import type { Manifest } from '@orbitkv/backup'
import { OrbitError, second } from '@orbitkv/base'
import { decodeShipped } from '@orbitkv/log'
import { isQuorum, type Replica, type ReplicaStatus } from '@orbitkv/replication'
import { shardName } from '@orbitkv/routing'
import type { Machine } from '@orbitkv/simulation'
import type { Life } from './life.ts'
import { backupSettings, type Site } from './site.ts'

/** Once every shard has a leader, the archive interval and the time of an upload bound the loss. */
export const archiveDelayMs: number = backupSettings.archiveEvery + 1.5 * second
/** A rate limit may spread an upload over half of the interval, as docs/operating/backup.md says. */
const slowArchiveDelayMs = 1.5 * backupSettings.archiveEvery + 200
const sampleMs = 250

/** Moves `dueAt` of the primary forward while its backups have no excuse. It runs until the simulation ends. */
export async function watchArchives(life: Life): Promise<never> {
  const { clock } = life
  let calmSince = 0
  for (let before = ''; ; await clock.sleep(sampleMs)) {
    const site = life.primary
    const leaders = site.shards.map((shard) => site.cluster.leaderOf(shard))
    const state = [site.name, site.recoveredAt, life.victims.length, ...leaders.map((machine) => machine?.name)].join()
    // A shard that starts empty needs a first backup, like a new cluster.
    const hasBase = site.backups !== undefined && site.backups.lastAt > site.emptiedAt
    const areLed = leaders.every((machine) => ![undefined, site.withoutTarget, site.withWrongKey].includes(machine))
    if (!hasBase || !areLed || life.hasFault || life.bucket.refused || state !== before) calmSince = clock.now()
    const delayMs = site.slowShards.length > 0 ? slowArchiveDelayMs : archiveDelayMs
    const isCalm = clock.now() - calmSince > delayMs
    if (isCalm) site.dueAt = clock.now() - delayMs
    if (isCalm && site.beforeBackups.size === 0) site.calmPeriods.set(calmSince, site.dueAt)
    before = state
    for (const [shard, recovery] of site.beforeBackups) {
      // Only a rate limit may delay the backup that such a shard needs.
      const isBackedUp = objectsOf(life, site, shard).manifests.some(({ end }) => end.time > recovery.recoveredAt)
      if (!isBackedUp && site.slowShards.includes(shard)) recovery.lackedBaseAt = clock.now()
      else if (isCalm && recovery.lackedBaseAt < site.dueAt) site.beforeBackups.delete(shard)
    }
  }
}

/** The time before which a restore of these shards must have every acknowledged write. */
export function restorableUpTo(life: Life, site: Site, shards: readonly number[] = site.shards): number {
  const spans = shards.map((shard) => spanInBucket(life, site, shard))
  const held = Math.min(...spans.map(({ to }) => to))
  const dueAt = Math.min(...shards.map((shard) => (site.beforeBackups.get(shard) ?? site).dueAt))
  return Math.max(site.backups?.lastAt ?? 0, dueAt, spans.every(({ from }) => from <= held) ? held : 0)
}

/**
 * The times of a shard that the objects hold, by the formats alone. If no log joins a history to the one before, they start
 * with the oldest state of its first backup. `watchArchives` limits how long that may last.
 */
function spanInBucket(life: Life, site: Site, shard: number): { from: number; to: number } {
  const { manifests, parts } = objectsOf(life, site, shard)
  const joined = new Set(parts.filter(({ kind }) => kind === 'branch').map(({ history }) => history))
  if (manifests.length === 0) return { from: 0, to: 0 }
  const historyOf = ({ histories }: Manifest): number => histories?.at(-1)?.revision ?? 0
  const current = manifests.filter((one) => historyOf(one) === Math.max(...manifests.map(historyOf)))
  const isJoined = current.length === manifests.length || joined.has(historyOf(current[0]))
  return {
    from: isJoined ? 0 : Math.min(...current.map(({ oldest }) => oldest.time)),
    to: Math.max(...parts.map(({ time }) => time), ...manifests.map(({ end }) => end.time)),
  }
}

/**
 * Whether a restore to a time may be refused. The time must lie in an outage, and the shard that `where` names must
 * have a hole there: a later backup starts anew, and no log leads across the time.
 */
export function mayBeUncovered(life: Life, site: Site, time: number, where: string): boolean {
  if ([...site.calmPeriods].some(([from, to]) => from + sampleMs < time && time <= to)) return false
  return site.shards.some((shard) => {
    if (!where.startsWith(directoryOf(site, shard))) return false
    const { manifests, parts } = objectsOf(life, site, shard)
    const spans: { storeId: string; from: number; to: number }[] = []
    for (const { storeId, follows, oldest, end } of manifests.sort((a, b) => a.sequence - b.sequence)) {
      const span = follows ? spans.findLast((one) => one.storeId === storeId) : undefined
      if (span === undefined) spans.push({ storeId, from: oldest.time, to: end.time })
      else span.to = Math.max(span.to, end.time)
    }
    const isInParts = parts.some(
      (one) => one.time <= time && parts.some((next) => next.after === one.position && next.time > time),
    )
    const isInBackups = spans.some(({ from, to }) => from <= time && time < to)
    return !isInParts && !isInBackups && spans.some(({ from }) => from > time)
  })
}

/** The oldest revision that the objects hold of a shard. No log can lead from them to an earlier state. */
export function oldestInBucket(life: Life, site: Site, shard: number): number {
  const { manifests, parts } = objectsOf(life, site, shard)
  const firsts = [...manifests.map(({ oldest }) => oldest), ...parts.filter(({ kind }) => kind === 'fork')]
  return firsts.length === 0 ? 0 : Math.min(...firsts.map(({ revision }) => revision))
}

function directoryOf(site: Site, shard: number): string {
  return site.serviceShards.includes(shard) ? 'etcd' : shardName(shard)
}

function objectsOf({ bucket }: Life, site: Site, shard: number) {
  const directory = directoryOf(site, shard)
  const manifests: Manifest[] = []
  const parts: { history: number; after: number; position: number; revision: number; time: number; kind?: string }[] =
    []
  for (const [key, body] of bucket.objects) {
    const [folder, store, group, name] = key.split('/')
    if (folder !== directory || !bucket.objects.has(`sets/${site.id}-${shard}-${store}`)) continue
    if (group === 'manifests') manifests.push(JSON.parse(Buffer.from(body).toString()))
    if (group !== 'log-1') continue
    const [history, after, position, revision, time] = name.split('-').map(Number)
    parts.push({ history, after, position, revision, time, kind: name.split('-')[6] })
  }
  return { manifests, parts }
}

interface Copy {
  readonly machine: Machine
  readonly shard: number
  readonly status: ReplicaStatus
  readonly revisionLogged: number
}

/** The revision of the last batch in a replica's log. It is infinite if the log cannot be read, which excuses nothing. */
function revisionLoggedBy(replica: Replica): number {
  if (!replica.isHealthy) return Number.POSITIVE_INFINITY
  const { log, publishedRevision } = replica.store
  if (log.head <= log.committed) return publishedRevision
  try {
    const [last] = decodeShipped(log.read(log.head - 1, 1)!.bytes)
    return last.revision
  } catch (error) {
    if (!(error instanceof OrbitError)) throw error
    return Number.POSITIVE_INFINITY
  }
}

/** The replicas that are open when a recovery begins. Those that a fault strikes meanwhile do not count. */
export class Survivors {
  readonly #life: Life
  readonly #faultsBefore: number
  readonly #copies: Copy[]

  constructor(life: Life, site: Site) {
    this.#life = life
    this.#faultsBefore = life.victims.length - Number(life.hasFault)
    this.#copies = site.listening.flatMap((machine) =>
      machine.workers.flatMap(({ node }) =>
        Array.from(node.replicas, ([shard, replica]) => ({
          machine,
          shard,
          status: replica.status(),
          revisionLogged: revisionLoggedBy(replica),
        })),
      ),
    )
  }

  get areUndisturbed(): boolean {
    return this.#life.victims.length === this.#faultsBefore
  }

  /** The nodes of the copies, if each of their logs ends before a revision. */
  endingBefore(shard: number, revision: number): string[] {
    const copies = this.#copies.filter((one) => one.shard === shard)
    const end = Math.max(0, ...copies.map(({ revisionLogged }) => revisionLogged))
    return end > 0 && end < revision ? copies.map(({ machine }) => machine.name) : []
  }

  /** The highest committed revision that one of them has. */
  revisionOf(shard: number): number {
    return Math.max(0, ...this.#of(shard).map(({ revision }) => revision))
  }

  /** Whether they are a majority that follows a leader among them. */
  haveMajority(shard: number): boolean {
    const copies = this.#of(shard).filter(({ head }) => head.lost === undefined)
    const epoch = Math.max(...copies.map(({ fence }) => fence.epoch))
    const current = copies.filter(({ fence }) => fence.epoch === epoch)
    const leader = current.find(({ followers }) => followers !== undefined)
    const isSettled = leader !== undefined && this.areUndisturbed
    return (
      isSettled &&
      isQuorum(
        leader.fence,
        current.map(({ head }) => head.replica),
      )
    )
  }

  #of(shard: number): ReplicaStatus[] {
    const struck = this.#life.victims.slice(Math.max(0, this.#faultsBefore)).flat()
    return this.#copies
      .filter((one) => one.shard === shard && !struck.includes(one.machine))
      .map(({ status }) => status)
  }
}
