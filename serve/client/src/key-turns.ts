/**
 * Orders a client's writes of each key. Requests can overtake each other on separate connections, in retries and while they
 * wait for locks, so a write starts only once the earlier writes of its keys have ended. Puts and deletes that share a
 * request share a turn (batcher.ts).
 *
 * Batches with a common key would then take a sync each. A batch behind other batches therefore starts early, and names their
 * receipts. Its shard refuses it unless it has them all, and only then does the batch wait for their ends.
 *
 * Invariant: a turn waits only for earlier turns. Two keys with the same hash therefore cause a needless wait at worst.
 */

import { hasCode, raceAbort } from '@orbitkv/base'
import { awaited, portableClock as clock } from '@orbitkv/runtime/portable'
import { decodeBytes, type JsonBytes, type NamedKeyspace, type Operation, toBytes } from './encoding.ts'
import type { Bytes } from './types.ts'

/** A `batch` is one request, and an `indexed` write or a `merge` takes several. A `commit` ends a transaction. */
export type WriteKind = 'batch' | 'indexed' | 'merge' | 'commit'

/** Names the record that a shard keeps of a write that it has applied. */
export interface ReceiptName {
  /** The write's first key. */
  readonly key: JsonBytes
  readonly idempotencyKey: string
}

export interface Turn {
  readonly receipt?: ReceiptName | undefined
  /** Resolves when its request is sent. Undefined if that happened at once. */
  sent?: Promise<unknown> | undefined
  readonly kind?: WriteKind
  /** The wait for a write that fails counts against the timeouts of those behind it. A queue that moves times nobody out. */
  hasFailed?: boolean
  /** It never rejects. */
  readonly ended: Promise<unknown>
}

export class KeyTurns {
  /** The last turn of each key that is being written, by `hashOf`. */
  readonly last: Map<number, Turn> = new Map()
  /** The turns with requests that the transport has not seen yet, and for which it would not delay its closing. */
  readonly #unsent = new Set<Turn>()

  /** Starts `write` once the earlier writes of its keys have ended, or after `waitMsMax`. */
  run<Result>(
    kind: WriteKind,
    keys: readonly Pick<Operation, 'keyspace' | 'key'>[],
    write: (after?: readonly ReceiptName[], leftMs?: number) => Promise<Result>,
    signal: AbortSignal | null | undefined,
    waitMsMax?: number,
    receipt?: ReceiptName,
  ): Promise<Result> {
    const hashes = keys.map(({ keyspace, key }) => hashOf(keyspace, typeof key === 'string' ? key : decodeBytes(key)))
    // A transaction would conflict with every merge and transaction that it waited for.
    const earlier = [...new Set(hashes.flatMap((hash) => this.last.get(hash) ?? []))].filter(
      (turn) => kind !== 'commit' || turn.kind !== 'merge',
    )
    const start = endOf(earlier, waitMsMax)
    const deadlineMs = clock.monotonic() + (waitMsMax ?? 0)
    const leftMs = (): number | undefined => {
      // A batch behind this one may start before this one fails too.
      turn.hasFailed = earlier.some(({ hasFailed }) => hasFailed)
      return turn.hasFailed ? Math.max(1, Math.ceil(deadlineMs - clock.monotonic())) : undefined
    }
    const writeAt = (moment: Promise<unknown> | undefined, after?: readonly ReceiptName[]): Promise<Result> =>
      moment === undefined
        ? write()
        : raceAbort(moment, signal ?? undefined, () => signal?.throwIfAborted()).then(() => write(after, leftMs()))
    const receipts = earlier.flatMap((turn) => turn.receipt ?? [])
    const isEarly = start !== undefined && receipt !== undefined && receipts.length === earlier.length
    const sent = isEarly ? Promise.race([start, Promise.all(earlier.map((turn) => turn.sent))]) : start
    const retryInTurn = (error: unknown): Promise<Result> => {
      // An older server refuses the request as malformed.
      if (!hasCode(error, 'kv.condition_failed') && !hasCode(error, 'http.bad_request')) throw error
      turn.sent = start
      return writeAt(start)
    }
    const written = isEarly ? writeAt(sent, receipts).catch(retryInTurn) : writeAt(start)
    const end = (): void => this.end(turn, hashes)
    // A write that is aborted while it waits must not let the next one start early.
    const succeed = (): void => {
      turn.hasFailed = false
      end()
    }
    const fail = (): unknown => {
      turn.hasFailed = true
      return start?.then(end) ?? end()
    }
    const turn: Turn = { kind, receipt, sent, ended: written.then(succeed, fail) }
    if (kind !== 'commit') for (const hash of hashes) this.last.set(hash, turn)
    if (start !== undefined || kind === 'indexed' || kind === 'merge') this.#unsent.add(turn)
    return written
  }

  end(turn: Turn, hashes: readonly number[]): void {
    this.#unsent.delete(turn)
    for (const hash of hashes) if (this.last.get(hash) === turn) this.last.delete(hash)
  }

  /** Resolves once the writes with unsent requests have ended, or after `waitMsMax`. Returns undefined if there are none. */
  drain(waitMsMax: number): Promise<void> | undefined {
    return endOf([...this.#unsent], waitMsMax)
  }
}

export function endOf(turns: readonly Turn[], waitMsMax: number | undefined): Promise<void> | undefined {
  if (turns.length === 0) return undefined
  return new Promise((resolve) => {
    const timer = waitMsMax === undefined ? undefined : clock.after(waitMsMax, resolve, awaited)
    void Promise.all(turns.map(({ ended }) => ended)).then(() => {
      timer?.cancel()
      resolve()
    })
  })
}

/** FNV-1a, cut to a small integer. Text has the hash of its bytes. */
export function hashOf(keyspace: NamedKeyspace | undefined, key: Bytes): number {
  const isText = typeof key === 'string'
  let hash = keyspace === undefined ? 0x811c9dc5 : hashOf(undefined, keyspace.name)
  for (let at = 0; at < key.length; at++) {
    const unit = isText ? key.charCodeAt(at) : key[at]
    if (isText && unit > 0x7f) return hashOf(keyspace, toBytes(key, 'key'))
    hash = Math.imul(hash ^ unit, 0x01000193)
  }
  return hash >> 1
}
