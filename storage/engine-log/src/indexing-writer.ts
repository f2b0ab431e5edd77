/** Encodes changes straight into the active segment and enters them in the index, with one lookup per key. */

import { assert } from '@orbitkv/base'
import { type Change, epochKeyspace } from '@orbitkv/engine'
import { encodeRecord, type Lineage, LogRecord, type NewestBatch, type RecordWriter } from '@orbitkv/log'
import type { IndexCap } from './memory/index-cap.ts'
import { prefetchKeysMin } from './state.ts'
import { prefetchKeysMax } from './versions/prefetch.ts'
import type { VersionIndex } from './versions/version-index.ts'

export class IndexingWriter implements RecordWriter {
  readonly #index: VersionIndex
  readonly #cap: IndexCap
  readonly #lineage: Lineage = { exists: false, createRevision: 0, previousRevision: 0, version: 0 }
  readonly #record = new LogRecord()

  constructor(index: VersionIndex, cap: IndexCap) {
    this.#index = index
    this.#cap = cap
  }

  admit(changes: readonly Change[]): void {
    // The records that mark a new leadership epoch bypass the index memory limit. Otherwise a full index would prevent
    // the election of a leader, and only a leader can delete keys.
    if (changes[0]?.keyspace !== epochKeyspace) this.#cap.admit(changes)
  }

  write(batch: NewestBatch, offset: number, changes: readonly Change[], revision: number, mayRewrite: boolean): number {
    for (let i = 0; i < changes.length; i++) {
      if (!mayRewrite && i % prefetchKeysMax === 0 && changes.length - i >= prefetchKeysMin) {
        this.#index.prefetch.changes(changes, i, Math.min(prefetchKeysMax, changes.length - i))
      }
      const change = changes[i]
      if (change.kind === 'delete-range') offset = this.#writeRangeDelete(batch, offset, change, revision)
      else offset = this.#writeKey(batch, offset, change, revision, mayRewrite)
    }
    return offset
  }

  extend(batch: NewestBatch, change: Change, revision: number): number | undefined {
    const { segment } = batch
    const offset = segment.end
    const { key, keyStart, keyEnd } = change
    const isPut = change.kind === 'put'
    const lineage = this.#lineage
    const space = this.#index.space(change.keyspace)
    const found = this.#index.inherit(space, key, keyStart, keyEnd, revision, isPut, lineage)
    // The key was already changed at this revision. Its next change needs a revision of its own, in a new batch.
    if (lineage.previousRevision === revision) return undefined
    if (isPut && !found && !this.#cap.admitsOne()) return undefined
    const end = encodeRecord(segment, offset, change, revision, lineage)
    this.#index.setNewest(space, found, key, keyStart, keyEnd, segment.number, offset >>> 3, isPut, revision)
    return batch.add(offset, end)
  }

  #writeKey(batch: NewestBatch, offset: number, change: Change, revision: number, mayRewrite: boolean): number {
    const { segment } = batch
    const { key, keyStart, keyEnd } = change
    const isPut = change.kind === 'put'
    const lineage = this.#lineage
    const space = this.#index.space(change.keyspace)
    const found = this.#index.inherit(space, key, keyStart, keyEnd, revision, isPut, lineage)
    if (mayRewrite && isPut && lineage.previousRevision === revision && this.#index.rewrite(change)) return offset
    const end = encodeRecord(segment, offset, change, revision, lineage)
    this.#index.setNewest(space, found, key, keyStart, keyEnd, segment.number, offset >>> 3, isPut, revision)
    return batch.add(offset, end)
  }

  #writeRangeDelete(batch: NewestBatch, offset: number, change: Change, revision: number): number {
    assert(batch.changesUserData, 'a batch that deletes a range has a revision of its own')
    const { segment } = batch
    this.#lineage.exists = false
    const end = encodeRecord(segment, offset, change, revision, this.#lineage)
    this.#index.applyDeleteRange(this.#record.moveTo(segment.bytes, segment.words, offset), segment.number)
    return batch.add(offset, end)
  }
}
