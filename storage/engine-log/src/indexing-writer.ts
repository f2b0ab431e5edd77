/**
 * Encodes changes straight into the active segment and enters them in the index, with one lookup per key. If a lookup meets
 * a damaged key, the call throws `engine.corrupt` and none of its changes remains.
 */

import { assert, hasCode } from '@orbitkv/base'
import { copyBytes } from '@orbitkv/bytes'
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
  /** Pairs of a change's index and the offset of the value that it overwrites. They cannot be undone, so they come last. */
  readonly #rewrites: number[] = []
  #rewritesEnd = 0

  constructor(index: VersionIndex, cap: IndexCap) {
    this.#index = index
    this.#cap = cap
  }

  admit(changes: readonly Change[]): void {
    this.#index.trust.assertTrusted()
    // The records that mark a new leadership epoch bypass the index memory limit. Otherwise a full index would prevent
    // the election of a leader, and only a leader can delete keys.
    if (changes[0]?.keyspace !== epochKeyspace) this.#cap.admit(changes)
  }

  write(batch: NewestBatch, start: number, changes: readonly Change[], revision: number, mayRewrite: boolean): number {
    const { trust } = this.#index
    let offset = start
    this.#rewritesEnd = 0
    try {
      for (let i = 0; i < changes.length; i++) {
        if (!mayRewrite && i % prefetchKeysMax === 0 && changes.length - i >= prefetchKeysMin) {
          this.#index.prefetch.changes(changes, i, Math.min(prefetchKeysMax, changes.length - i))
        }
        const change = changes[i]
        trust.mode = 'refuse'
        if (change.kind === 'delete-range') offset = this.#writeRangeDelete(batch, offset, change, revision)
        else offset = this.#writeKey(batch, offset, change, revision, mayRewrite ? i : -1)
      }
    } catch (error) {
      trust.mode = 'note'
      if (hasCode(error, 'engine.corrupt')) this.#undoFrom(batch, start)
      throw error
    } finally {
      trust.mode = 'unchecked'
    }
    for (let at = 0; at < this.#rewritesEnd; at += 2) {
      const { value, valueStart, valueEnd } = changes[this.#rewrites[at]]
      copyBytes(batch.segment.bytes, this.#rewrites[at + 1], value, valueStart, valueEnd)
    }
    return offset
  }

  extend(batch: NewestBatch, change: Change, revision: number): number | undefined {
    const { trust } = this.#index
    trust.assertTrusted()
    trust.mode = 'refuse'
    try {
      return this.#extend(batch, change, revision)
    } finally {
      trust.mode = 'unchecked'
    }
  }

  #extend(batch: NewestBatch, change: Change, revision: number): number | undefined {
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

  /** `rewriteIndex` is the change's index if it may overwrite a value in place, and otherwise -1. */
  #writeKey(batch: NewestBatch, offset: number, change: Change, revision: number, rewriteIndex: number): number {
    const { segment } = batch
    const { key, keyStart, keyEnd } = change
    const isPut = change.kind === 'put'
    const lineage = this.#lineage
    const space = this.#index.space(change.keyspace)
    const found = this.#index.inherit(space, key, keyStart, keyEnd, revision, isPut, lineage)
    const isRepeated = rewriteIndex >= 0 && isPut && lineage.previousRevision === revision
    const rewriteOffset = isRepeated ? this.#index.rewriteOffset(change) : undefined
    if (rewriteOffset !== undefined) {
      this.#rewrites[this.#rewritesEnd++] = rewriteIndex
      this.#rewrites[this.#rewritesEnd++] = rewriteOffset
      return offset
    }
    const end = encodeRecord(segment, offset, change, revision, lineage)
    this.#index.setNewest(space, found, key, keyStart, keyEnd, segment.number, offset >>> 3, isPut, revision)
    return batch.add(offset, end)
  }

  #writeRangeDelete(batch: NewestBatch, offset: number, change: Change, revision: number): number {
    assert(batch.changesUserData, 'a batch that deletes a range has a revision of its own')
    const { segment } = batch
    this.#lineage.exists = false
    const end = encodeRecord(segment, offset, change, revision, this.#lineage)
    // It is added first, so that a refusal halfway through the range is undone.
    const next = batch.add(offset, end)
    this.#index.applyDeleteRange(this.#record.moveTo(segment.bytes, segment.words, offset), segment.number)
    return next
  }

  #undoFrom(batch: NewestBatch, start: number): void {
    const { bytes, words, number } = batch.segment
    for (const offset of batch.removeFrom(start))
      this.#index.history.undo(this.#record.moveTo(bytes, words, offset), number)
  }
}
