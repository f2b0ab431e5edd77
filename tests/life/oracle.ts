/**
 * The least that a restore or a recovery must keep. It follows from the machines, the objects in the bucket and the
 * passing of time, and never from what a command says.
 */

import type { Manifest } from '@orbitkv/backup'
import { second } from '@orbitkv/base'
import { isQuorum, type ReplicaStatus } from '@orbitkv/replication'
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
    // A shard that starts empty, or from before its backups, needs a first backup, like a new cluster.
    const hasBase = site.backups !== undefined && site.backups.lastAt > site.emptiedAt
    const areLed = leaders.every((machine) => machine !== undefined && machine !== site.withoutTarget)
    if (!hasBase || !areLed || life.hasFault || life.bucket.refused || state !== before) calmSince = clock.now()
    const delayMs = site.slowShards.length > 0 ? slowArchiveDelayMs : archiveDelayMs
    if (clock.now() - calmSince > delayMs) site.dueAt = clock.now() - delayMs
    before = state
  }
}

/** The time before which a restore of these shards must have every acknowledged write. */
export function restorableUpTo(life: Life, site: Site, shards: readonly number[] = site.shards): number {
  const spans = shards.map((shard) => spanInBucket(life, site, shard))
  const held = Math.min(...spans.map(({ to }) => to))
  return Math.max(site.backups?.lastAt ?? 0, site.dueAt, spans.every(({ from }) => from <= held) ? held : 0)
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

/** Whether a state is older than all that the objects hold of a shard, so that no log can lead from them to it. */
export function precedesBackups(life: Life, site: Site, shard: number, revision: number): boolean {
  const { manifests, parts } = objectsOf(life, site, shard)
  const firsts = [...manifests.map(({ oldest }) => oldest), ...parts.filter(({ kind }) => kind === 'fork')]
  return firsts.length > 0 && firsts.every((first) => first.revision > revision)
}

function objectsOf({ bucket }: Life, site: Site, shard: number) {
  const directory = site.serviceShards.includes(shard) ? 'etcd' : shardName(shard)
  const manifests: Manifest[] = []
  const parts: { history: number; revision: number; time: number; kind?: string }[] = []
  for (const [key, body] of bucket.objects) {
    const [folder, store, group, name] = key.split('/')
    if (folder !== directory || !bucket.objects.has(`sets/${site.id}-${shard}-${store}`)) continue
    if (group === 'manifests') manifests.push(JSON.parse(Buffer.from(body).toString()))
    if (group !== 'log-1') continue
    const [history, , , revision, time, , kind] = name.split('-')
    parts.push({ history: Number(history), revision: Number(revision), time: Number(time), kind })
  }
  return { manifests, parts }
}

/** The replicas that are open when a recovery begins. Those that a fault strikes meanwhile do not count. */
export class Survivors {
  readonly #life: Life
  readonly #faultsBefore: number
  readonly #copies: { readonly machine: Machine; readonly shard: number; readonly status: ReplicaStatus }[]

  constructor(life: Life, site: Site) {
    this.#life = life
    this.#faultsBefore = life.victims.length - Number(life.hasFault)
    this.#copies = site.listening.flatMap((machine) =>
      machine.workers.flatMap(({ node }) =>
        Array.from(node.replicas, ([shard, replica]) => ({ machine, shard, status: replica.status() })),
      ),
    )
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
    const isSettled = leader !== undefined && this.#life.victims.length === this.#faultsBefore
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
