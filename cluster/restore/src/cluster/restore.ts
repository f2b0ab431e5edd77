/**
 * Restores this node's part of a new cluster: the shards that placement makes it lead. Every node runs it before its
 * first start. Spec: docs/formats/restore-v1.md
 *
 * It leaves each shard as a new cluster does: with one replica, whose leader then copies it to the other planned nodes.
 *
 * Invariants:
 * 1. The cluster record is created only once the cut is final. It names the shards as seeded, so no server creates one.
 * 2. A shard's record is created only once its replica is durable.
 * 3. The directory is marked as unfinished, and no server starts on it, until all of its shards have their records.
 * 4. A shard that may have served is never restored again.
 */

import { claimDirectory, isBeingRestored, type Moment, releaseDirectory } from '@orbitkv/backup'
import { second, total } from '@orbitkv/base'
import { place } from '@orbitkv/cluster'
import { clusterPath, nodeErrors } from '@orbitkv/cluster/directory'
import { type ClusterRecord, type Coordinator, Metadata, type NodeRecord } from '@orbitkv/coordination'
import { entriesOf, readEpochs } from '@orbitkv/log'
import { lockPath } from '@orbitkv/log/layout'
import { clusterVersionMax, SlotMap, serviceShardMin } from '@orbitkv/routing'
import { makeDurableDirectory } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { abortUndecided } from '@orbitkv/transactions'
import { randomId } from '@orbitkv/transport'
import { type BackupSet, pickSet } from '../catalog.ts'
import { agreeOnCut, type FinalCut } from '../cut.ts'
import { checkSet } from '../plan.ts'
import type { RestoreMachine } from '../planned-shard.ts'
import { slotMapOf } from '../slots.ts'
import type { BackupTarget } from '../target.ts'
import { type Agreement, type NodeProgress, RestoreRecords } from './records.ts'
import { isRestoredReplica, RestoredShard, type RestoredShardOptions } from './shard.ts'

const reportMs = 5 * second
/** The time left follows from the rate in this many reports. */
const rateReports = 12

export interface ClusterRestoreOptions extends RestoreMachine {
  readonly repository: BackupTarget
  /** The id of the backup set, if the repository has several. */
  readonly setId: string | undefined
  readonly moment: Moment
  /** May refuse the set before anything is written. A node that has nothing left to restore does not call it. */
  readonly checkSource?: (set: BackupSet) => Promise<void>
  /** The node's data directory. */
  readonly path: string
  readonly coordinator: Coordinator
  /** How long the coordinator may be unavailable. */
  readonly patienceMs: number
  readonly size: number
  readonly replicas: number
  readonly node: Pick<NodeRecord, 'id' | 'zone' | 'endpoints' | 'serviceShards'>
  /** Opens one of `count` restored stores. */
  readonly open: (store: Parameters<RestoredShardOptions['open']>[0], count: number) => Promise<Store>
  /** Called when a request to the coordinator fails for the first time, and will be repeated. */
  readonly warn: (error: Error) => void
  /** Called when a shard's writes from this time on are left out, because they follow an incomplete transaction. */
  readonly onDropped?: (shard: number, since: number) => void
  readonly report: (progress: ClusterProgress) => void
}

export interface ClusterProgress {
  readonly own: NodeProgress
  /** Of the nodes that have reported. `leftMs` is that of the slowest. */
  readonly all: NodeProgress
  /** Whom this node waits for, or empty while it works. */
  readonly awaited: string
}

export interface ClusterRestoreReport {
  readonly cluster: string
  /** The shards that this run has restored. */
  readonly shards: readonly { readonly shard: number; readonly revision: number; readonly bytes: number }[]
  /** Present if a shard may hold half of a transaction. */
  readonly warnings?: readonly string[]
}

export class ClusterRestore {
  readonly #options: ClusterRestoreOptions
  readonly #records: RestoreRecords
  readonly #metadata: Metadata
  readonly #samples: { readonly atMs: number; readonly bytes: number }[] = []
  #own: RestoredShard[] = []
  #awaited = ''

  constructor(options: ClusterRestoreOptions) {
    this.#options = options
    this.#records = new RestoreRecords(options)
    this.#metadata = new Metadata(options.coordinator)
  }

  /** Throws `node.cluster_exists`, `node.restore_differs`, or an error of a restore. */
  async run(): Promise<ClusterRestoreReport> {
    const { path, repository, clock, disk } = this.#options
    await this.#refresh()
    const { cluster } = this.#metadata
    if (cluster !== undefined && this.#hasNothingLeft(cluster)) {
      if (isBeingRestored(disk, path)) await this.#keepReplicas([]).then(() => releaseDirectory(disk, path))
      return { cluster: cluster.id, shards: [] }
    }
    // By now the new cluster may have backups of its own in the same repository.
    const set = await pickSet(
      repository,
      this.#options.setId ?? this.#records.get('restore/agreement')?.set,
      this.#options.moment,
    )
    checkSet(set, this.#options.moment, repository.where)
    await this.#options.checkSource?.(set)
    await claimDirectory(disk, path)
    await makeDurableDirectory(disk, clusterPath(path))
    const lock = disk.lock(lockPath(clusterPath(path)))
    const tick = (): void => {
      timer = clock.after(reportMs, tick)
      // A coordinator that stays unavailable also fails the restore itself.
      this.#report().catch(() => {})
    }
    let timer = clock.after(reportMs, tick)
    try {
      const report = await this.#restore(set, await this.#join(set))
      await releaseDirectory(disk, path)
      return report
    } finally {
      timer.cancel()
      await Promise.allSettled(this.#own.map((one) => one.close()))
      lock.release()
    }
  }

  get #replicasPath(): string {
    return `${clusterPath(this.#options.path)}/replicas`
  }

  /** Whether the cluster, which this restore has created, needs nothing more of this node. Throws if it asks for another state. */
  #hasNothingLeft({ id, seed }: ClusterRecord): boolean {
    const { disk, path, node, moment, setId } = this.#options
    const agreement = this.#records.get('restore/agreement')!
    const isSame =
      JSON.stringify(moment) === JSON.stringify(agreement.moment) && (setId ?? agreement.set) === agreement.set
    if (!isSame) throw nodeErrors.cluster_exists({ cluster: id })
    const plan = placementOf(agreement)
    const pending = seed!.shards.filter((shard) => plan.get(shard)![0] === node.id && this.#isPending(shard, id))
    if (isBeingRestored(disk, path)) return pending.length === 0
    return pending.every((shard) => isRestoredReplica(disk, `${this.#replicasPath}/${shard}`, id))
  }

  /** Removes what an abandoned restore has left of other shards. No server has run on an unfinished directory. */
  async #keepReplicas(shards: readonly number[]): Promise<void> {
    const { disk, remove } = this.#options
    const path = this.#replicasPath
    const stale = entriesOf(disk, path).filter((name) => !shards.includes(Number(name)))
    for (const name of stale) await remove(`${path}/${name}`)
    if (stale.length > 0) await disk.syncDirectory(path)
  }

  /** Adds this node to the agreement if it has room, and waits until it is complete. */
  async #join(set: BackupSet): Promise<Agreement> {
    const { moment, size, replicas, node, randomUint32 } = this.#options
    const shards = [...new Set(set.members.map(({ shard }) => shard))]
    const id = randomId(randomUint32)
    const wanted = { set: set.id, moment, size, replicas }
    for (;;) {
      const agreement = this.#records.get('restore/agreement') ?? {
        id,
        ...wanted,
        shards,
        serviceShards: node.serviceShards,
        nodes: [],
      }
      for (const [name, flag] of [
        ['set', '--store'],
        ['moment', '--at'],
        ['size', 'cluster.size'],
        ['replicas', 'cluster.replicas'],
      ] as const) {
        const [found, given] = [agreement, wanted].map((one) => JSON.stringify(one[name] ?? 'the latest state'))
        if (found !== given) throw nodeErrors.restore_differs({ setting: flag, found, given })
      }
      const missing = size - agreement.nodes.length
      if (missing === 0) return agreement
      if (agreement.nodes.some((one) => one.id === node.id)) await this.#wait(`${missing} more of ${size} nodes`)
      else
        await this.#records.swap('restore/agreement', {
          ...agreement,
          nodes: [...agreement.nodes, { id: node.id, zone: node.zone }],
        })
    }
  }

  async #restore(set: BackupSet, agreement: Agreement): Promise<ClusterRestoreReport> {
    const { repository, node, open } = this.#options
    const { id } = agreement
    const plan = placementOf(agreement)
    const base = slotMapOf(set) ?? SlotMap.even(1)
    await this.#register(agreement)
    const isOwn = (shard: number): boolean => plan.get(shard)![0] === node.id && this.#isPending(shard, id)
    const own = agreement.shards.filter(isOwn).map(
      (shard, _, { length }) =>
        new RestoredShard(
          { repository, set, moment: agreement.moment },
          {
            machine: this.#options,
            shard,
            id,
            path: `${this.#replicasPath}/${shard}`,
            open: (store) => open(store, length),
          },
        ),
    )
    this.#own = own
    await this.#keepReplicas(own.map(({ shard }) => shard))
    const waitFor = (shards: readonly number[]): Promise<void> =>
      this.#wait([...new Set(shards.map((shard) => plan.get(shard)![0]))].sort().join(', '))
    const cut = await agreeOnCut({
      records: {
        get: (shard) => this.#records.get(`restore/shards/${shard}`),
        set: (shard, proposal) => this.#records.put(`restore/shards/${shard}`, proposal),
      },
      shards: agreement.shards,
      own,
      base,
      where: repository.where,
      waitFor,
    })
    for (const { shard, since } of cut.losses) this.#options.onDropped?.(shard, since)
    await this.#createCluster(agreement, cut)
    const restored = own.filter(({ shard }) => cut.revisions.has(shard))
    for (const one of restored) await this.#createShard(one, agreement, cut, plan.get(one.shard)!.slice(1))
    const shards = restored.map(({ shard, bytesTotal }) => ({
      shard,
      revision: cut.revisions.get(shard)!,
      bytes: bytesTotal,
    }))
    return { cluster: id, shards, ...(cut.warnings.length > 0 && { warnings: cut.warnings }) }
  }

  /**
   * Whether the backup still has all that a shard holds. A forming shard has served nothing, and only its restored
   * replica can lead it. Any other shard that has had an election belongs to the cluster, which rebuilds lost replicas.
   */
  #isPending(shard: number, id: string): boolean {
    const record = this.#metadata.get('shards', shard)
    return record === undefined || record.election === id || record.forming
  }

  /** Lists the node before it starts. Otherwise the first servers would place replicas among themselves. */
  async #register({ nodes }: Agreement): Promise<void> {
    const { node } = this.#options
    if (!nodes.some(({ id }) => id === node.id) || this.#metadata.get('nodes', node.id) !== undefined) return
    const record = { ...node, directory: '', state: 'active', lost: false } as const
    await this.#records.patiently(() => this.#metadata.swap('nodes', node.id, undefined, record))
  }

  async #createCluster({ id, size, replicas }: Agreement, { slots, revisions }: FinalCut): Promise<void> {
    const seed = { directory: id, shards: [...revisions.keys()] }
    // Shards may serve before every node has started, and their data may need the newest cluster version.
    const record = {
      id,
      size,
      replicas,
      slots: slots.toJSON(),
      seed,
      readLeases: true,
      clusterVersion: clusterVersionMax,
    }
    await this.#records.patiently(() => this.#metadata.swap('cluster', 'config', undefined, record))
    await this.#refresh()
  }

  async #createShard(
    one: RestoredShard,
    { id, replicas }: Agreement,
    cut: FinalCut,
    learners: string[],
  ): Promise<void> {
    const store = await one.storeAt(cut.revisions.get(one.shard)!)
    if (one.shard < serviceShardMin) await abortUndecided(store, cut.decided)
    const logEpoch = readEpochs(store.owner).at(-1)?.epoch ?? 0
    const forcedRevision = store.owner.revision
    // The replica that this one replaces may have voted, so its identity is not used again.
    const replica = `${this.#options.node.id}/${randomId(this.#options.randomUint32)}`
    await one.install(replica)
    await this.#records.patiently(async () => {
      await this.#metadata.refresh()
      await this.#metadata.update('shards', one.shard, (stored) => {
        if (!this.#isPending(one.shard, id)) return stored!
        const epoch = Math.max(logEpoch, stored?.epoch ?? 0) + 1
        return { epoch, election: id, members: [replica], learners, forming: replicas > 1, forcedRevision }
      })
    })
  }

  /** Pauses if there is anyone to wait for. Every node polls the records, so a larger cluster reads them less often. */
  async #wait(awaited: string): Promise<void> {
    this.#awaited = awaited
    if (awaited !== '') await this.#options.clock.sleep(20 * this.#options.size)
    await this.#records.refresh()
    if (this.#records.hasCluster && this.#metadata.cluster === undefined) await this.#refresh()
    this.#awaited = ''
  }

  async #refresh(): Promise<void> {
    await this.#records.patiently(() => this.#metadata.refresh())
    await this.#records.refresh()
    const cluster = this.#metadata.cluster?.id
    if (cluster !== undefined && cluster !== this.#records.get('restore/agreement')?.id) {
      throw nodeErrors.cluster_exists({ cluster })
    }
  }

  async #report(): Promise<void> {
    const { clock, node, report } = this.#options
    const [bytesDone, bytesTotal] = [total(this.#own, 'bytesDone'), total(this.#own, 'bytesTotal')]
    const [first] = this.#samples
    const atMs = clock.monotonic()
    if (this.#samples.push({ atMs, bytes: bytesDone }) > rateReports) this.#samples.shift()
    const rate = first === undefined ? 0 : (bytesDone - first.bytes) / (atMs - first.atMs)
    const own = { bytesDone, bytesTotal, leftMs: rate > 0 ? Math.round((bytesTotal - bytesDone) / rate) : undefined }
    const others = (this.#records.get('restore/agreement')?.nodes ?? []).filter(({ id }) => id !== node.id)
    const nodes = [own, ...others.flatMap(({ id }) => this.#records.get(`restore/progress/${id}`) ?? [])]
    const leftMs = Math.max(...nodes.map((one) => one.leftMs ?? 0)) || undefined
    const all = { bytesDone: total(nodes, 'bytesDone'), bytesTotal: total(nodes, 'bytesTotal'), leftMs }
    report({ own, all, awaited: this.#awaited })
    await this.#records.put(`restore/progress/${node.id}`, own)
    await this.#records.refresh()
  }
}

/** The nodes of each shard. The first restores it. */
function placementOf({ shards, serviceShards, nodes, replicas }: Agreement): Map<number, string[]> {
  return place([...new Set([...shards, ...serviceShards])], nodes, replicas)
}
