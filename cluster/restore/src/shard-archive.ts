/**
 * Continues a shard's log archive where the previous leader left it, for as long as this leader's own backups cannot
 * take the log. A shard that was split off starts at the last batch that it shares with its parent, and a recovered shard
 * after the last that it shares with its archive.
 * Spec: docs/formats/backup-log-v1.md
 *
 * Invariant: only committed batches are archived, so a deposed leader that goes on does no harm.
 */

import { type BackupRepository, historyOf, partsAfter, type SetMember, writePart } from '@orbitkv/backup'
import { hasCode, MiB } from '@orbitkv/base'
import { type HistoryStart, readAllHistories, retryCold } from '@orbitkv/engine'
import { decodeShipped, type LogBase } from '@orbitkv/log'
import { NeedScanner } from '@orbitkv/regions'
import type { Shard } from '@orbitkv/shard'
import { findBranchPoint } from './branch-point.ts'
import { listSetOf } from './catalog.ts'
import { Lineage } from './lineage.ts'
import type { BackupTarget } from './target.ts'

const partBytesMax = 4 * MiB

export interface ShardArchiveOptions {
  readonly top: BackupRepository
  readonly vault: BackupRepository
  readonly target?: BackupTarget
  readonly member: SetMember
  /** Told when the target has all writes up to a revision and a time. */
  readonly onArchived: (revision: number, time: number) => void
}

interface ArchiveEnd {
  /** The store whose backups the archive continues. */
  readonly storeId: string
  end: LogBase
}

export class ShardArchive {
  readonly #shard: Shard
  readonly #options: ShardArchiveOptions
  #archive: ArchiveEnd | undefined
  /** A search that finds no branch point may have downloaded the whole archived log, so it is not repeated. */
  #lacksBranchPoint = false

  constructor(shard: Shard, options: ShardArchiveOptions) {
    this.#shard = shard
    this.#options = options
  }

  /**
   * Archives all that has committed. It does nothing if the shard has no archive to continue, and throws
   * `engine.compacted` if this replica no longer has the log that the archive lacks.
   */
  async catchUp(signal: AbortSignal): Promise<void> {
    const { store, clock } = this.#shard
    const { vault, onArchived } = this.#options
    const starts = await retryCold(() => readAllHistories(store.owner))
    const history = historyOf(starts)
    this.#archive ??=
      (await this.#findEnd(history)) ?? (await this.#fork(history, signal)) ?? (await this.#branch(starts, signal))
    const archive = this.#archive
    if (archive === undefined) return
    const startedAt = clock.now()
    const last = store.log.committed
    while (archive.end.position < last) {
      const after = archive.end.position
      const { bytes } = await retryCold(() => store.log.read(after, partBytesMax)!)
      archive.end = await writePart(vault, archive.storeId, { history, after, last, isFork: false }, bytes, signal)
    }
    onArchived(archive.end.revision, startedAt)
  }

  async #findEnd(history: number): Promise<ArchiveEnd | undefined> {
    const { top, vault, member, onArchived } = this.#options
    let furthest: ArchiveEnd | undefined
    for (const storeId of await top.storesOf(member)) {
      // The archive before the newest backup may have been made beside it, and reach further.
      const { manifests } = await vault.history(storeId, (await vault.manifestKeys(storeId)).slice(-2))
      const parts = await vault.parts(storeId)
      const current = manifests.filter(({ histories }) => histories !== undefined && historyOf(histories) === history)
      const firsts = parts.filter((part) => (part.isFork || part.branch) && part.history === history)
      for (const start of [...current, ...firsts]) {
        const { end } = partsAfter(parts, history, start.end.position).at(-1)?.part ?? start
        if (end.position > (furthest?.end.position ?? -1)) furthest = { storeId, end }
      }
      for (const { end, startedAt } of current) onArchived(end.revision, startedAt)
    }
    return furthest
  }

  async #branch(starts: readonly HistoryStart[], signal: AbortSignal): Promise<ArchiveEnd | undefined> {
    const { store } = this.#shard
    const { target, vault, member } = this.#options
    const start = starts.find(({ revision }) => revision === historyOf(starts))
    if (start === undefined || target === undefined || this.#lacksBranchPoint) return undefined
    const lineage = new Lineage(target, await listSetOf(target.top, member))
    const shared = await findBranchPoint(lineage, this.#shard, starts.slice(0, starts.indexOf(start) + 1))
    this.#lacksBranchPoint = shared === undefined
    const last = store.log.committed
    if (shared === undefined || shared.position >= last) return undefined
    const { bytes } = await retryCold(() => store.log.read(shared.position, partBytesMax)!)
    const { parent } = starts.find(({ revision, keepsPositions }) => !keepsPositions && revision > shared.revision)!
    const branch = { from: shared.revision, parent: parent.revision, time: start.time }
    const first = { history: start.revision, after: shared.position, last, isFork: false, branch }
    return { storeId: member.storeId, end: await writePart(vault, member.storeId, first, bytes, signal) }
  }

  /** The first epoch of a shard that was split off follows its parent's freeze. */
  async #fork(history: number, signal: AbortSignal): Promise<ArchiveEnd | undefined> {
    const { id, store, ownership } = this.#shard
    const { vault, member } = this.#options
    if (ownership === undefined) return undefined
    const scanner = new NeedScanner(id)
    try {
      for (const { start } of store.log.epochs().toReversed()) {
        if (start < 2) break
        const { bytes, last } = await retryCold(() => store.log.read(start - 2, 1)!)
        const [batch] = decodeShipped(bytes)
        if (batch.revision < history) break
        scanner.add(batch)
        if (scanner.forkedAt === undefined) continue
        const fork = { history, after: last - 1, last, isFork: true }
        return { storeId: member.storeId, end: await writePart(vault, member.storeId, fork, bytes, signal) }
      }
    } catch (error) {
      if (!hasCode(error, 'engine.compacted')) throw error
    }
    return undefined
  }
}
