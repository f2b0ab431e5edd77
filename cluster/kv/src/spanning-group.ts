/**
 * Runs a group of independent writes of which some need other shards, because they have keys there or add a unique value.
 *
 * Such writes share one two-phase commit if none reads or writes what another writes. If that commit is refused, nothing has
 * happened, and each runs in a commit of its own. So each has the outcome that it would have had alone.
 *
 * Invariants:
 * 1. This shard has the first key of every write. It records each result in the lane's record, in the batch of the decision,
 *    so a write takes effect once.
 * 2. The writes of one key keep their order, and none runs after one that the client will send again (waves.ts).
 * 3. A write of a shared commit takes no unique value that only a later one frees, or two writes could swap their values.
 * 4. The call fails as a whole only if no write has a result, since its refusal would say that none has run.
 */

import { hasCode } from '@orbitkv/base'
import { fromPlainError, type PlainError, routingErrors } from '@orbitkv/routing'
import { loadAndRun, type Shard } from '@orbitkv/shard'
import type { Memory } from './cross-shard.ts'
import { failedOutcome } from './errors.ts'
import { nameOf, withClaims } from './indexes/updates.ts'
import { LaneRecord } from './lane-record.ts'
import type { GroupedWrite, GroupMember, KeyWrite, Lane, Outcome, Write, WriteResult } from './messages.ts'
import { inWaves, isResent } from './waves.ts'
import { following, outcomeOf } from './write-group.ts'
import { appendWithRecord } from './writes.ts'

export type Parts = Pick<Write, 'conditions' | 'mutations' | 'intent'>
type Spanning = KeyWrite | GroupedWrite

export interface GroupHost {
  readonly shard: Shard
  /** Runs writes that need only this shard. */
  runHere(writes: readonly GroupMember[]): Promise<Outcome[]>
  coordinate(parts: Parts, memory: Memory | undefined): Promise<WriteResult>
}

const refused = { revision: 0, deleted: 0, failedCondition: 0 }

/** A put or delete always has one condition, which is its `ifRevision`. */
export function partsOf(write: Spanning): Parts {
  if (write.op === 'write') return write
  const { index: _index, ifRevision, ...mutation } = write
  const { key, keyspace } = write
  const condition = ifRevision === undefined ? { key, keyspace } : { key, keyspace, revisionIn: [ifRevision] }
  return { conditions: [condition], mutations: [mutation], intent: 'batch' }
}

export class SpanningGroup {
  readonly #host: GroupHost
  readonly #writes: readonly GroupMember[]
  readonly #lane: Lane | undefined

  constructor(host: GroupHost, writes: readonly GroupMember[], lane: Lane | undefined) {
    this.#host = host
    this.#writes = writes
    this.#lane = lane
  }

  /** `spans` says of each write whether it needs other shards. */
  async run(spans: readonly boolean[]): Promise<Outcome[]> {
    const writes = this.#writes
    const outcomes = await inWaves(
      writes.map((write, at) => ({ keys: write.op === 'write' ? write.mutations : [write], isApart: spans[at] })),
      (positions) => this.#runHere(positions.map((at) => writes[at])),
      (positions, earlier) => this.#runApart(positions, earlier),
    )
    const errors = outcomes.flatMap((outcome) => ('error' in outcome ? outcome.error : []))
    if (errors.length === outcomes.length && errors.every((error) => isResent(error) && error.code === errors[0].code))
      throw fromPlainError(errors[0])
    return outcomes.map((outcome) =>
      'error' in outcome && isRefusal(outcome.error) ? inDoubt(outcome.error) : outcome,
    )
  }

  #runHere(writes: readonly GroupMember[]): Promise<Outcome[]> {
    return this.#host.runHere(writes).catch((error) => writes.map(() => failedOutcome(error)))
  }

  async #runApart(positions: readonly number[], earlier: readonly Outcome[]): Promise<Outcome[]> {
    const writes = positions.map((at) => this.#writes[at] as Spanning)
    const shared = independentOf(writes)
    const together = shared.size > 1 ? this.#runTogether([...shared]) : undefined
    const run = async (write: Spanning, at: number): Promise<Outcome> =>
      (shared.has(write) && (await together)) || this.#runAlone(write, earlier[positions[at] - 1])
    return Promise.all(writes.map(run))
  }

  /** Resolves to the outcome of every write, or to undefined if each must run alone. */
  async #runTogether(writes: readonly Spanning[]): Promise<Outcome | undefined> {
    const parts = writes.map(partsOf)
    try {
      // The claims are made anew, because those of two writes may collide.
      const joined = withClaims({
        conditions: parts.flatMap(({ conditions }) => conditions.filter((one) => !('claimed' in one))),
        mutations: parts.flatMap(({ mutations }, place) => mutations.map((one) => ({ ...one, place }))),
        intent: parts.every(({ intent }) => intent === 'batch') ? 'batch' : 'transaction',
      } as const)
      const value = await this.#host.coordinate(joined, this.#memoryOf(writes))
      return value.failedCondition < 0 ? { value } : undefined
    } catch (error) {
      const failure = failedOutcome(error)
      return 'error' in failure && isResent(failure.error) && !hasCode(error, 'routing.locked') ? failure : undefined
    }
  }

  async #runAlone(write: Spanning, before: Outcome | undefined): Promise<Outcome> {
    const { shard } = this.#host
    const { owner } = shard.store
    const memory = this.#memoryOf([write])
    let parts = partsOf(write)
    if (write.op === 'write' && write.follows) {
      const earlier = before !== undefined && 'value' in before ? (before.value as WriteResult) : undefined
      if (earlier?.failedCondition !== -1) return { value: refused }
      parts = { ...parts, ...following(write, earlier.revision) }
    }
    // This refusal is recorded too: a delayed copy must not succeed after the client has sent the write in another form.
    const refuseAsStale = (): WriteResult => {
      const recorded = memory?.recall()
      if (recorded === undefined) appendWithRecord(owner, [], memory?.toChange({ ...refused, isStale: true }))
      return recorded ?? { ...refused, isStale: true }
    }
    try {
      const result = await this.#host
        .coordinate(parts, memory)
        .catch((error) =>
          hasCode(error, 'kv.stale_entries') ? loadAndRun(shard, refuseAsStale) : Promise.reject(error),
        )
      return outcomeOf(owner, write, result, undefined)
    } catch (error) {
      return failedOutcome(error)
    }
  }

  /** Several writes count as refused if one has a result already. Only their success is recorded. */
  #memoryOf(writes: readonly Spanning[]): Memory | undefined {
    const lane = this.#lane
    const { owner } = this.#host.shard.store
    return (
      lane && {
        recall() {
          const { results } = new LaneRecord(owner, lane)
          if (writes.length === 1) return results.get(writes[0].index)
          return writes.some(({ index }) => results.has(index)) ? refused : undefined
        },
        toChange: (result) =>
          writes.length > 1 && result.failedCondition >= 0
            ? undefined
            : new LaneRecord(owner, lane).changeWith(writes.map(({ index }) => [index, result])),
      }
    )
  }
}

/**
 * The writes that can share a commit. They write different keys already. A delete is left out because its result is a count
 * of its own, and a merge because it gives way to transactions.
 */
function independentOf(writes: readonly Spanning[]): Set<Spanning> {
  const chosen = new Set<Spanning>()
  const [read, written] = [new Set<string>(), new Set<string>()]
  for (const write of writes.length > 1 ? writes : []) {
    const { conditions, mutations, intent } = partsOf(write)
    if (intent === 'merge' || mutations.some(({ op }) => op === 'delete')) continue
    const reads = conditions.flatMap((one) => ('key' in one ? nameOf(one) : []))
    const own = mutations.map(nameOf)
    if (reads.some((name) => written.has(name)) || own.some((name) => read.has(name))) continue
    for (const name of reads) read.add(name)
    for (const name of own) written.add(name)
    chosen.add(write)
  }
  return chosen
}

function isRefusal({ code = '' }: PlainError): boolean {
  return code.startsWith('routing.') && code !== 'routing.outcome_unknown'
}

/** Another copy of the request may still run the write, and only a refusal of a whole call is checked against that. */
function inDoubt({ code }: PlainError): Outcome {
  return failedOutcome(routingErrors.outcome_unknown({ reason: `one of several writes met ${code}` }))
}
