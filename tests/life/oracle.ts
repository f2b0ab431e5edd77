/**
 * The least that a restore or a recovery must keep. It follows from the machines, the objects in the bucket and the
 * passing of time, and never from what a command says.
 */

import { second } from '@orbitkv/base'
import { isQuorum, type ReplicaStatus } from '@orbitkv/replication'
import { shardName } from '@orbitkv/routing'
import type { Machine } from '@orbitkv/simulation'
import type { Life } from './life.ts'
import { backupSettings, type Site } from './site.ts'

/** Once every shard has a leader, the archive interval and the time of an upload bound the loss. */
export const archiveDelayMs: number = backupSettings.archiveEvery + 1.5 * second
const sampleMs = 250

/** Moves `dueAt` of the primary forward while its backups have no excuse. It runs until the simulation ends. */
export async function watchArchives(life: Life): Promise<never> {
  const { clock } = life
  let calmSince = 0
  for (let before = ''; ; await clock.sleep(sampleMs)) {
    const site = life.primary
    const leaders = site.shards.map((shard) => site.cluster.leaderOf(shard))
    const state = [site.name, life.victims.length, ...leaders.map((machine) => machine?.name)].join()
    // A new history needs a first backup, which the manual tells the operator to make.
    const hasBase = site.backups !== undefined && site.backups.lastAt > site.recoveredAt
    const areLed = leaders.every((machine) => machine !== undefined && machine !== site.withoutTarget)
    if (!hasBase || !areLed || life.hasFault || life.bucket.refused || state !== before) calmSince = clock.now()
    if (clock.now() - calmSince > archiveDelayMs) site.dueAt = clock.now() - archiveDelayMs
    before = state
  }
}

/** The time before which a restore of these shards must have every acknowledged write. */
export function restorableUpTo(life: Life, site: Site, shards: readonly number[] = site.shards): number {
  const held = Math.min(...shards.map((shard) => newestInBucket(life, site, shard)))
  return Math.max(site.backups?.lastAt ?? 0, site.dueAt, held)
}

/** The time of the newest batch of a shard that any object holds, by the formats alone. */
function newestInBucket({ bucket }: Life, site: Site, shard: number): number {
  const directory = site.serviceShards.includes(shard) ? 'etcd' : shardName(shard)
  let newest = 0
  let hasBase = false
  for (const [key, body] of bucket.objects) {
    const [folder, store, kind, name] = key.split('/')
    if (folder !== directory || !bucket.objects.has(`sets/${site.id}-${shard}-${store}`)) continue
    hasBase ||= kind === 'manifests'
    if (kind === 'manifests') newest = Math.max(newest, JSON.parse(Buffer.from(body).toString()).end.time)
    if (kind === 'log-1') newest = Math.max(newest, Number(name.split('-')[4]))
  }
  return hasBase ? newest : 0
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
