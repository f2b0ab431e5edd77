/**
 * The reference model of an engine: it keeps every version of every key in a plain map, and answers by brute force. Model
 * tests run the same operations on an engine and on this, and compare the results.
 */

import { compareKeys } from '@orbitkv/bytes'
import { type At, type Batch, type Change, latest, published, type Range } from '../contract.ts'

export interface ModelRecord {
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly isPut: boolean
  readonly position: number
  readonly revision: number
  readonly createRevision: number
  readonly previousRevision: number
  readonly version: number
  readonly expiresAt: number
  readonly lease: number
  readonly tag: number
}

interface ModelKey {
  readonly keyspace: number
  readonly key: Uint8Array
  readonly versions: ModelRecord[]
}

export class ReferenceModel {
  readonly #keys = new Map<string, ModelKey>()
  appendedPosition = 0
  appendedRevision = 0
  publishedPosition = 0
  /** Revision after each position. */
  readonly #revisions = [0]
  /** Deletes at or below this position are forgotten, so the next put of such a key has no previous revision. */
  #forgottenPosition = 0

  get publishedRevision(): number {
    return this.#revisions[this.publishedPosition]
  }

  append(batch: Batch): void {
    this.appendedPosition++
    this.appendedRevision = batch.revision
    this.#revisions.push(batch.revision)
    this.#apply(batch.changes, batch.revision)
  }

  /** Mirrors a successful `Log.extend`. */
  extend(change: Change): void {
    this.#apply([change], this.appendedRevision)
  }

  /** Mirrors a successful `Log.join`. */
  join(changes: readonly Change[]): void {
    for (const change of changes) if (!this.#rewrite(change)) this.extend(change)
  }

  #rewrite({ kind, keyspace, key, keyStart, keyEnd, value, valueStart, valueEnd, ...ends }: Change): boolean {
    const id = `${keyspace}:${Buffer.from(key.slice(keyStart, keyEnd)).toString('hex')}`
    const versions = this.#keys.get(id)?.versions ?? []
    const newest = versions.at(-1)
    if (kind !== 'put' || newest?.isPut !== true || newest.position !== this.appendedPosition) return false
    const { expiresAt, lease, tag } = newest
    if (expiresAt !== ends.expiresAt || lease !== ends.lease || tag !== ends.tag) return false
    if (newest.value.length !== valueEnd - valueStart) return false
    versions[versions.length - 1] = { ...newest, value: value.slice(valueStart, valueEnd) }
    return true
  }

  #apply(changes: readonly Change[], revision: number): void {
    for (const change of changes) {
      const key = change.key.slice(change.keyStart, change.keyEnd)
      const value = change.value.slice(change.valueStart, change.valueEnd)
      if (change.kind === 'delete-range') {
        for (const entry of this.#keys.values()) {
          const within = compareKeys(entry.key, key) >= 0 && (value.length === 0 || compareKeys(entry.key, value) < 0)
          if (entry.keyspace === change.keyspace && within && entry.versions.at(-1)?.isPut) {
            this.#add(entry, revision, { isPut: false })
          }
        }
        continue
      }
      const id = `${change.keyspace}:${Buffer.from(key).toString('hex')}`
      const entry = this.#keys.get(id) ?? { keyspace: change.keyspace, key, versions: [] }
      this.#keys.set(id, entry)
      const { expiresAt, lease, tag } = change
      if (change.kind === 'put') this.#add(entry, revision, { isPut: true, value, expiresAt, lease, tag })
      else this.#add(entry, revision, { isPut: false })
    }
  }

  #add(entry: ModelKey, revision: number, given: Partial<ModelRecord> & { readonly isPut: boolean }): void {
    const newest = entry.versions.at(-1)
    const isForgotten = newest !== undefined && !newest.isPut && newest.position <= this.#forgottenPosition
    const before = isForgotten ? undefined : newest
    const continuesKey = given.isPut && before?.isPut === true
    entry.versions.push({
      key: entry.key,
      value: new Uint8Array(0),
      expiresAt: 0,
      lease: 0,
      tag: 0,
      position: this.appendedPosition,
      revision,
      createRevision: continuesKey ? before.createRevision : given.isPut ? revision : 0,
      previousRevision: before?.revision ?? 0,
      version: continuesKey ? before.version + 1 : given.isPut ? 1 : 0,
      ...given,
    })
  }

  publish(position: number): void {
    this.publishedPosition = Math.max(this.publishedPosition, position)
  }

  /** Mirrors `State.retain`: forgets deletes that only discarded revisions could see. */
  retain(revision: number): void {
    for (let position = this.#forgottenPosition + 1; position <= this.publishedPosition; position++) {
      if (this.#revisions[position] > revision) return
      this.#forgottenPosition = position
    }
  }

  /** Mirrors a reopen, in which the engine replays its log and retains history from `oldestRevision`. */
  reopen(oldestRevision: number): void {
    this.publish(this.appendedPosition)
    this.#forgottenPosition = 0
    this.retain(oldestRevision)
  }

  truncateAfter(position: number): void {
    for (const [id, entry] of this.#keys) {
      while ((entry.versions.at(-1)?.position ?? 0) > position) entry.versions.pop()
      if (entry.versions.length === 0) this.#keys.delete(id)
    }
    this.#revisions.length = position + 1
    this.appendedPosition = position
    this.appendedRevision = this.#revisions[position]
  }

  get(keyspace: number, key: Uint8Array, at: At = published): ModelRecord | undefined {
    return this.#see(this.#keys.get(`${keyspace}:${Buffer.from(key).toString('hex')}`), at)
  }

  range(keyspace: number, range: Range): ModelRecord[] {
    const { gt, gte, lt, lte, reverse, limit, at = published } = range
    const records: ModelRecord[] = []
    for (const entry of this.#keys.values()) {
      if (entry.keyspace !== keyspace) continue
      if (gt !== undefined && compareKeys(entry.key, gt) <= 0) continue
      if (gte !== undefined && compareKeys(entry.key, gte) < 0) continue
      if (lt !== undefined && compareKeys(entry.key, lt) >= 0) continue
      if (lte !== undefined && compareKeys(entry.key, lte) > 0) continue
      const record = this.#see(entry, at)
      if (record !== undefined) records.push(record)
    }
    records.sort((a, b) => compareKeys(a.key, b.key) * (reverse ? -1 : 1))
    return records.slice(0, limit ?? records.length)
  }

  /** Every key ever written, for random picks. */
  keys(): Uint8Array[] {
    return Array.from(this.#keys.values(), (entry) => entry.key)
  }

  #see(entry: ModelKey | undefined, at: At): ModelRecord | undefined {
    const versions = entry?.versions ?? []
    for (let index = versions.length - 1; index >= 0; index--) {
      const record = versions[index]
      const isVisible =
        at === published ? record.position <= this.publishedPosition : at === latest || record.revision <= at
      if (isVisible) return record.isPut ? record : undefined
    }
    return undefined
  }
}
