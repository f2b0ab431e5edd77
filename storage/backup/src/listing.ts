/**
 * The names of a store's backups. A manifest is read only when a question needs it, so each method may throw a `Miss`.
 *
 * Invariant: an answer depends on the target alone, and never on what earlier questions have read.
 */

import { lastSequenceFor } from './history-choice.ts'
import type { LogPart } from './log-parts.ts'
import { isComplete, type Manifest, manifestKey, type StoreBackups, sequenceOf, type Unreadable } from './manifest.ts'
import { Miss, retryMisses } from './miss.ts'
import { holds, type Moment } from './plan.ts'
import type { BackupRepository } from './repository.ts'

export class StoreListing {
  /** The keys of the manifests, in sequence order. */
  keys: readonly string[] = []
  parts: readonly LogPart[] = []
  readonly #repository: BackupRepository
  readonly storeId: string
  readonly #manifests = new Map<string, Manifest>()
  readonly #unreadable = new Map<string, Unreadable>()
  #sequenceMax = Number.POSITIVE_INFINITY

  private constructor(repository: BackupRepository, storeId: string) {
    this.#repository = repository
    this.storeId = storeId
  }

  /** With `moment`, it leaves out the manifests of the histories that began after that restore point. */
  static async read(repository: BackupRepository, storeId: string, moment?: Moment): Promise<StoreListing> {
    const listing = new StoreListing(repository, storeId)
    await listing.#list()
    await listing.limitTo(moment)
    return listing
  }

  async limitTo(moment: Moment): Promise<void> {
    this.#sequenceMax = await retryMisses(() => lastSequenceFor(this, moment))
    this.#setKeys(this.keys)
  }

  /** The last manifests, which tell how far the store's backups reach and name all its histories. */
  newest(): StoreBackups {
    return { ...this.select(this.#newestKeys()), around: (moment) => this.#around(moment), all: () => this.all() }
  }

  all(): StoreBackups {
    return this.select(this.keys)
  }

  select(keys: readonly string[]): StoreBackups {
    const sorted = [...new Set(keys)].sort()
    const unread = sorted.filter((key) => !this.#manifests.has(key) && !this.#unreadable.has(key))
    if (unread.length > 0) throw new Miss(() => this.#load(unread))
    return {
      manifests: sorted.flatMap((key) => this.#manifests.get(key) ?? []),
      unreadable: sorted.flatMap((key) => this.#unreadable.get(key) ?? []),
      parts: this.parts,
    }
  }

  /** Returns undefined if the manifest is unreadable, or if `keys` has no such index. */
  at(index: number): Manifest | undefined {
    return index in this.keys ? this.select([this.keys[index]]).manifests[0] : undefined
  }

  /** The index of the full backup that starts a manifest's chain, or -1 if either is lost. */
  chainStart(index: number): number {
    return this.keys.indexOf(manifestKey(this.storeId, this.at(index)?.chain ?? 0))
  }

  /** The archive before the newest backup may have been made beside it, and reach further. */
  #newestKeys(): readonly string[] {
    const readable = this.keys.findLastIndex((_, index) => this.at(index) !== undefined)
    return this.keys.slice(Math.max(0, readable - 1))
  }

  /**
   * The newest chain that starts by the restore point, and both ends of each later one. A bisection would read less, but
   * times fall when a clock is reset, and revisions fall when an older copy of a store is put back.
   */
  #around(moment: Moment): StoreBackups {
    const keys = [...this.#newestKeys()]
    for (let end = this.keys.length - 1; end >= 0; ) {
      let start = this.chainStart(end)
      const full = this.at(start)
      const last = this.at(end)
      if (full === undefined || last === undefined || start > end || last.end.time < full.end.time) return this.all()
      if (holds(full.oldest, moment) || holds(last.oldest, moment)) {
        while (isBeside(this.at(start - 1), full)) start--
        keys.push(...this.keys.slice(start, end + 1))
        break
      }
      keys.push(this.keys[start], this.keys[end])
      end = start - 1
    }
    return { ...this.select(keys), all: () => this.all() }
  }

  #setKeys(keys: readonly string[]): void {
    this.keys = keys.filter((key) => sequenceOf(key) <= this.#sequenceMax)
  }

  async #list(): Promise<void> {
    this.#setKeys(await this.#repository.manifestKeys(this.storeId))
    this.parts = await this.#repository.parts(this.storeId)
  }

  async #load(keys: readonly string[]): Promise<void> {
    const { manifests, unreadable } = await this.#repository.history(this.storeId, keys)
    // A running server may have pruned a manifest since the listing, or replaced it with a newer one.
    if (unreadable.length > 0) await this.#list()
    for (const manifest of manifests) this.#manifests.set(manifestKey(this.storeId, manifest.sequence), manifest)
    for (const one of unreadable) this.#unreadable.set(one.key, one)
  }
}

/** Whether a manifest is that of an archive which was made while a later backup was being copied. */
function isBeside(manifest: Manifest | undefined, backup: Manifest): boolean {
  return manifest !== undefined && !isComplete(manifest) && manifest.end.position > backup.end.position
}
