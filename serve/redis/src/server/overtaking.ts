/**
 * Finds the writes that have overtaken an MSET across shards whose connection was reset while it waited for a place.
 *
 * Such an MSET must run, since a program may send a write and exit with unread replies. But the program may instead have given up,
 * and written the same keys again. The MSET therefore aborts if it would replace a value that was written after it arrived. Other
 * transactions across shards do not count, because they have waited in the same lines.
 */

import { hasCode } from '@orbitkv/base'
import type { Shard } from '@orbitkv/shard'
import { revisionOfName } from '../core/transaction.ts'
import type { Piece } from '../workers/shard-messages.ts'
import type { RedisShard } from './redis-shard.ts'

/** A line holds no more transactions than this. */
const revisionsMax = 65_536

export class Overtaking {
  readonly #hosted: Shard
  readonly #shard: RedisShard
  /** A ring with the revisions of the latest transactions across shards. */
  readonly #revisions: number[] = []
  #count = 0

  constructor(hosted: Shard, shard: RedisShard) {
    this.#hosted = hosted
    this.#shard = shard
  }

  /** Notes that a transaction across shards has written the latest batch. */
  noteTransaction(): void {
    this.#revisions[this.#count++ % revisionsMax] = this.#shard.owner.revision
  }

  /** Whether this part of an MSET would replace a value that was written after that time. */
  overwrites({ database, words }: Omit<Piece, 'protocol'>, afterMs: number | undefined): boolean {
    if (afterMs === undefined) return false
    const before = this.#revisionAt(afterMs)
    const keys = words.filter((_, index) => index % 2 === 1)
    return keys.some((key) => {
      const revision = revisionOfName(this.#shard.databases, String.fromCharCode(database) + key)
      return revision > before && !this.#revisions.includes(revision)
    })
  }

  /** Without the history of that time, no write counts as later. */
  #revisionAt(timeMs: number): number {
    try {
      const snapshot = this.#hosted.store.snapshot({ at: new Date(timeMs) })
      snapshot.close()
      return snapshot.revision
    } catch (error) {
      if (hasCode(error, 'engine.compacted')) return Number.POSITIVE_INFINITY
      throw error
    }
  }
}
