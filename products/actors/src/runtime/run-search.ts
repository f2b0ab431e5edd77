/** Lists and counts a shard's runs through their index (run-index.ts). */

import { gather } from '@orbitkv/engine'
import { actorLimits } from '../api/limits.ts'
import { runStatuses } from '../api/run-finder.ts'
import type { RunStatus } from '../api/types.ts'
import type { RunsReply, RunsRequest } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress, keyspaces, parseRunIndexKey, rangeOf, runIndexKey, runIndexKeyspace } from '../storage/keys.ts'
import type { Environment } from './environment.ts'
import { findRun } from './run-reads.ts'
import { StoredRun } from './stored-run.ts'

interface Section {
  readonly status: RunStatus
  readonly gte: Buffer
  readonly lt: Buffer
}

const indexedPerRequest = 200
const unfinished = ['running', 'waiting', 'failed']

export class RunSearch {
  readonly #environment: Environment
  /** The last run that was checked for an entry, or undefined once all have one. */
  #checked: Buffer | undefined = Buffer.alloc(0)

  constructor(environment: Environment) {
    this.#environment = environment
  }

  search(request: RunsRequest): RunsReply {
    const reply: RunsReply = { rows: [], last: undefined, counts: {} }
    if (this.#indexSome()) return { ...reply, isIndexing: true }
    if (request.limit > 0) return { ...reply, ...this.#page(request) }
    for (const { status, ...range } of this.#sections(request)) {
      reply.counts[status] = (reply.counts[status] ?? 0) + this.#count(range)
    }
    return reply
  }

  #page(request: RunsRequest): Pick<RunsReply, 'rows' | 'last'> {
    const { records, owner } = this.#environment
    const next = Buffer.from(request.after === undefined ? '' : `${request.after}00`, 'hex')
    const keys: Buffer[] = []
    for (const { gte, lt } of this.#sections(request)) {
      if (next.compare(lt) >= 0 || keys.length > request.limit) continue
      const range = { gte: next.compare(gte) > 0 ? next : gte, lt, limit: request.limit + 1 - keys.length }
      keys.push(...records.keys(runIndexKeyspace, range))
    }
    const read = (key: Buffer): ReturnType<typeof findRun> => {
      const { status, address, id } = parseRunIndexKey(key)
      return findRun(records, address, id, unfinished.includes(status) ? 'runs' : 'finishedRuns', 1)
    }
    if (owner.mayMiss) gather(keys.length, (index) => read(keys[index]))
    const rows: RunsReply['rows'] = []
    let bytes = 0
    for (const [index, key] of keys.entries()) {
      if (index === request.limit || bytes >= actorLimits.pageBytesMax)
        return { rows, last: keys[index - 1].toString('hex') }
      const found = read(key)
      if (found === undefined) continue
      const { steps, result, ...summary } = found
      rows.push([key.toString('hex'), JSON.stringify(summary)])
      bytes += result.length + JSON.stringify(steps).length
    }
    return { rows, last: undefined }
  }

  /** Until the sweep after a split, the index also has the entries of the other shard. */
  #count(range: Omit<Section, 'status'>): number {
    const { shard, owner, records } = this.#environment
    if (shard.ownership?.isSwept !== false) return owner.count(runIndexKeyspace, range)
    return records.keys(runIndexKeyspace, range).filter((key) => shard.owns(parseRunIndexKey(key).address.slot)).length
  }

  /** The ranges of the index that match, in order: one for each status and type. */
  *#sections({ status: wanted, type, olderThan }: RunsRequest): Iterable<Section> {
    const startedBefore =
      olderThan === undefined ? undefined : Math.max(0, this.#environment.owner.now() - olderThan + 1)
    for (const status of wanted === undefined ? runStatuses.toSorted() : [wanted]) {
      const rest = rangeOf(Buffer.from(type === undefined ? `${status}\0` : `${status}\0${type}\0`))
      while (rest.gte.compare(rest.lt) < 0) {
        const [first] = this.#environment.records.keys(runIndexKeyspace, { ...rest, limit: 1 })
        if (first === undefined) break
        const actor = { type: parseRunIndexKey(first).address.type, id: '' }
        const { gte, lt } = rangeOf(Buffer.from(`${status}\0${actor.type}\0`))
        yield { status, gte, lt: startedBefore === undefined ? lt : runIndexKey(status, actor, startedBefore, '') }
        rest.gte = lt
      }
    }
  }

  /** Gives some of the runs that were stored in format 4 their entries. Returns whether there may be more. */
  #indexSome(): boolean {
    const environment = this.#environment
    const { records } = environment
    if (this.#checked?.length === 0) {
      const listed = unfinished.reduce((sum, status) => sum + this.#count(rangeOf(Buffer.from(`${status}\0`))), 0)
      if (listed === records.count('runs')) this.#checked = undefined
    }
    if (this.#checked === undefined) return false
    const keys = records.keys(keyspaces.runs, { gt: this.#checked, limit: indexedPerRequest })
    const batch = new Batch(environment)
    for (const key of keys) {
      const { address, suffix } = ActorAddress.parse(key)
      const run = StoredRun.find(environment, batch, address, suffix)
      if (run?.header.listedAs === undefined) run?.update({})
    }
    batch.write()
    this.#checked = keys.at(-1)
    return true
  }
}
