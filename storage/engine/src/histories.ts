/**
 * The histories of a store. Spec: docs/formats/histories-v1.md
 *
 * A restore or a forced recovery continues from an older state, and abandons the writes after it. Both start a new
 * history with one batch, whose revision is above any that the abandoned history may have issued. The batch records where
 * the two part. Each history is the parent of the next, and a store without a record is in its first history.
 */

import { putChange } from './change.ts'
import type { Change, State } from './contract.ts'
import { engineErrors } from './errors.ts'
import { copyValue, type RecordView } from './record.ts'
import { historyKeyspace } from './replication.ts'

export interface HistoryStart {
  /** The first revision of the history, which is also its name. */
  readonly revision: number
  readonly time: number
  /** The promotion of a standby region is a recovery too. */
  readonly cause: 'restore' | 'recovery'
  /** The epoch of the forced recovery. After a restore, the last epoch of the restored log. */
  readonly epoch: number
  /** The last state that it shares with its parent. */
  readonly parent: { readonly revision: number; readonly time: number }
  /**
   * Set if the shard had already served since the recovery, under a release that recorded none. The record then only
   * sets its backups right. Clients have gone on in this history, so their positions stay valid.
   */
  readonly isLate?: true
  /** Set if no write is known to be lost. The revisions up to `parent` then stay readable, and watches go on from them. */
  readonly keepsPositions?: true
}

/** How many revisions a new history skips at least. This covers about 15 minutes of lost writes at a million writes a second. */
export const historyRevisionStep = 1_000_000_000

const version = 1
const keyPrefix = 'history/'
const bounds = { gte: Buffer.from(keyPrefix), lt: Buffer.from(`${keyPrefix}~`) }

export function historyChange(start: HistoryStart): Change {
  const key = keyPrefix + String(start.revision).padStart(16, '0')
  return putChange(historyKeyspace, Buffer.from(key), Buffer.from(JSON.stringify({ version, ...start })))
}

export function startsHistory({ keyspace, bytes, keyStart, keyBytes }: RecordView): boolean {
  return keyspace === historyKeyspace && keyBytes > keyPrefix.length && bytes[keyStart] === bounds.gte[0]
}

/** Whether a record starts a history in which positions that clients hold may be void. */
export function voidsPositions(record: RecordView): boolean {
  return startsHistory(record) && !decodeHistoryStart(record).isLate
}

/** The history that has skipped a revision. The revision just before a history stands for the state of its parent. */
export function historySkipping(starts: readonly HistoryStart[], revision: number): HistoryStart | undefined {
  return starts.find((start) => start.parent.revision < revision && revision < start.revision - 1)
}

/** Whether a revision lies in a gap before one of the histories, so that only an abandoned history can have issued it. */
export function isAbandonedRevision(state: Pick<State, 'range'>, revision: number): boolean {
  return readAllHistories(state).some((start) => start.parent.revision < revision && revision < start.revision)
}

/** The histories whose start clients must notice, oldest first. */
export function readHistories(state: Pick<State, 'range'>): HistoryStart[] {
  return readAllHistories(state).filter(({ isLate }) => !isLate)
}

/** Includes those that were recorded late. Oldest first. Throws `engine.newer_format`. */
export function readAllHistories(state: Pick<State, 'range'>, at?: number): HistoryStart[] {
  return Array.from(state.range(historyKeyspace, at === undefined ? bounds : { ...bounds, at }), decodeHistoryStart)
}

export function decodeHistoryStart(record: RecordView): HistoryStart {
  const { version: found, ...start } = JSON.parse(Buffer.from(copyValue(record)).toString())
  if (found !== version) throw engineErrors.newer_format({ path: 'the record of a history', found, known: version })
  return start
}
