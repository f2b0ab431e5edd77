/**
 * Runs a request of independent writes of which some may add a unique value, on a store with several shards. The client may not
 * know the index, so it cannot send such writes alone. The shard sends each as a write of its own instead.
 *
 * Invariants: the writes of one key keep their order, and none runs after one that the client will send again. A write of a
 * lane gets a receipt under the lane's sequence number, so it takes effect once.
 */

import { hasCode } from '@orbitkv/base'
import type { Call } from '@orbitkv/routing'
import type { Shard } from '@orbitkv/shard'
import { failedOutcome } from '../errors.ts'
import { LaneRecord } from '../lane-record.ts'
import type { Get, GroupedWrite, Keyed, KeyWrite, KvRequest, Outcome, Write, WriteResult } from '../messages.ts'
import { receiptOf } from '../receipt.ts'
import { outOfOrder } from '../run-order.ts'
import { KvSession } from '../session.ts'
import { following } from '../write-group.ts'
import { hasGlobalUniqueFields } from './field-claims.ts'
import { hashOf } from './updates.ts'

const refused = { revision: 0, deleted: 0, failedCondition: 0 }
/** Besides the errors that allow a retry, these make the client send a write again. */
const resentCodes = ['routing.outcome_unknown', 'kv.spans_shards', 'kv.long_counter']

interface Item {
  readonly keys: readonly Keyed[]
  /** Runs it alone. It is undefined for an item that can stay in a request with others. */
  readonly run: ((before: Outcome | undefined) => Promise<Outcome>) | undefined
}

/** Returns undefined if every write can run as a part of the group. `isInOrder` says whether the earlier groups have run. */
export function writeGroupSeparately(
  shard: Shard,
  { writes, lane }: Extract<KvRequest, { kind: 'writes' }>,
  call: Call,
  isInOrder: boolean,
): Promise<Outcome[]> | undefined {
  const { owner } = shard.store
  const session = sessionOf(shard, call)
  // The group may have run before the index existed, or before a split.
  const recorded = lane && new LaneRecord(owner, lane).results
  let mayRun = isInOrder || Boolean(recorded?.size)
  const items = writes.map((write): Item => {
    const keys = write.op === 'write' ? write.mutations : [write]
    if (
      write.op === 'increment' ||
      recorded?.has(write.index) ||
      !keys.some((key) => hasGlobalUniqueFields(owner, key))
    )
      return { keys, run: undefined }
    const idempotency = lane && { ...lane, key: `${lane.key} ${lane.sequence} ${write.index}` }
    const alone: Write = { kind: 'write', ...partsOf(write), idempotency }
    // A repetition gets its first results in any order, since a new leader knows no names.
    mayRun ||= receiptOf(alone)?.find(owner) !== undefined
    const follows = write.op === 'write' && write.follows ? write : undefined
    async function run(before: Outcome | undefined): Promise<Outcome> {
      const earlier = before !== undefined && 'value' in before ? (before.value as WriteResult) : undefined
      if (follows && earlier?.failedCondition !== -1) return { value: refused }
      try {
        const parts = follows && following(follows, earlier!.revision)
        const { revision, deleted, failedCondition } = await session.write({ ...alone, ...parts })
        return { value: { revision, deleted, failedCondition } }
      } catch (error) {
        return hasCode(error, 'kv.stale_entries') ? { value: { ...refused, isStale: true } } : failedOutcome(error)
      }
    }
    return { keys, run }
  })
  if (items.every(({ run }) => run === undefined)) return undefined
  if (!mayRun) throw outOfOrder()
  return inWaves(items, (positions) =>
    session.writeGroup(
      positions.map((at) => writes[at]),
      lane,
    ),
  )
}

export function runBatchSeparately(shard: Shard, requests: readonly (Get | Write)[], call: Call): Promise<Outcome[]> {
  const session = sessionOf(shard, call)
  const items = requests.map((request): Item => {
    if (request.kind === 'get') return { keys: [request], run: undefined }
    const run = (): Promise<Outcome> => session.write(request).then((value) => ({ value }), failedOutcome)
    const keys = request.mutations
    return { keys, run: keys.some((key) => hasGlobalUniqueFields(shard.store.owner, key)) ? run : undefined }
  })
  return inWaves(items, (positions) => session.batch(positions.map((at) => requests[at])))
}

function sessionOf({ router }: Shard, { acknowledgement }: Call): KvSession {
  return new KvSession(router, { acknowledgement })
}

function partsOf(write: KeyWrite | GroupedWrite): Pick<Write, 'conditions' | 'mutations' | 'intent'> {
  if (write.op === 'write') return { conditions: write.conditions, mutations: write.mutations, intent: write.intent }
  const { index: _index, ifRevision, ...mutation } = write
  const { key, keyspace } = write
  const conditions = ifRevision === undefined ? [] : [{ key, keyspace, revisionIn: [ifRevision] }]
  return { conditions, mutations: [mutation], intent: 'batch' }
}

/** The items of a wave run at the same time, so a key of one that runs alone is in no other. */
async function inWaves(
  items: readonly Item[],
  runTogether: (positions: readonly number[]) => Promise<Outcome[]>,
): Promise<Outcome[]> {
  // The calls must not be part of the caller's attempt.
  await undefined
  const outcomes: Outcome[] = []
  for (let start = 0; start < items.length; ) {
    const isAloneByKey = new Map<number, boolean>()
    const together: number[] = []
    const running: Promise<unknown>[] = []
    let end = start
    for (; end < items.length; end++) {
      const at = end
      const { keys, run } = items[at]
      const hashes = keys.map(({ key }) => hashOf(key))
      if (hashes.some((hash) => isAloneByKey.has(hash) && (run !== undefined || isAloneByKey.get(hash)))) break
      for (const hash of hashes) isAloneByKey.set(hash, run !== undefined)
      if (run === undefined) together.push(at)
      else running.push(run(outcomes[at - 1]).then((outcome) => (outcomes[at] = outcome)))
    }
    if (together.length > 0)
      running.push(runTogether(together).then((all) => all.map((one, i) => (outcomes[together[i]] = one))))
    await Promise.all(running)
    const resent = outcomes
      .slice(start, end)
      .find((one) => 'error' in one && (one.error.retry !== 'no' || resentCodes.includes(one.error.code ?? '')))
    if (resent !== undefined) return items.map((_, at) => outcomes[at] ?? resent)
    start = end
  }
  return outcomes
}
