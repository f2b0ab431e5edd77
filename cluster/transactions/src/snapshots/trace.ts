/** A shard's side of a snapshot of a past time: it reads from its history what transactions did shortly before. */

import { assert, hasCode } from '@orbitkv/base'
import { copyKey, copyValue, type RecordView } from '@orbitkv/engine'
import { TimeSlice } from '@orbitkv/runtime'
import { loadAndRun, type Shard } from '@orbitkv/shard'
import type { ShardOwner, Snapshot, Store } from '@orbitkv/store'
import {
  decisionKeyspace,
  decisionOf,
  dependencyKeyspace,
  dependencyOf,
  idOfChunk,
  preparedKeyspace,
} from '../records.ts'
import type { Trace, TraceRequest } from './messages.ts'

/** One step reads the log up to the first revision that ends after this many records. */
const stepRecords = 512
const keyspaces = [preparedKeyspace, decisionKeyspace, dependencyKeyspace]

export async function readTrace(shard: Shard, { since, revision: last }: TraceRequest): Promise<Trace> {
  const { store, clock } = shard
  const pin = await loadAndRun(shard, () => pinAt(store, since, last))
  try {
    const from = pin.revision
    const slice = new TimeSlice(clock, pin)
    const steps = await readState(shard, from, last, slice)
    for (let reached = from; reached < last; ) {
      await slice.next()
      const step = await loadAndRun(shard, () => readLog(store.owner, reached, last))
      steps.push(step.trace)
      reached = step.reached
    }
    return {
      from,
      dependencies: steps.flatMap(({ dependencies }) => dependencies),
      decisions: steps.flatMap(({ decisions }) => decisions),
      // The last record of a part counts, since a later round may prepare it again.
      parts: [...new Map(steps.flatMap(({ parts }) => parts))],
    }
  } finally {
    pin.close()
  }
}

/** Pins the state at `time`, but none after `last`, or the oldest state if the history is shorter. */
function pinAt(store: Store, time: number, last: number): Snapshot {
  try {
    const then = store.snapshot({ at: new Date(time) })
    then.close()
    return store.snapshot({ at: Math.min(then.revision, last), name: 'trace' })
  } catch (error) {
    if (!hasCode(error, 'engine.compacted')) throw error
    return store.snapshot({ at: Math.min(store.stats().oldestRevision, last), name: 'trace' })
  }
}

/**
 * Reads the records of the revision `from`: those that are unchanged, and then those that have been replaced. Every later
 * transaction has left deleted keys, so a range at that revision could block the shard for seconds.
 */
async function readState(shard: Shard, from: number, last: number, slice: TimeSlice): Promise<Trace[]> {
  const { owner } = shard.store
  const { replacedKeys } = owner
  const unchanged = await loadAndRun(shard, () => {
    const trace = emptyTrace(from)
    for (const keyspace of keyspaces) {
      for (const record of owner.range(keyspace, replacedKeys === undefined ? { at: from } : {}))
        if (record.revision <= from) add(trace, record, from, last)
    }
    return trace
  })
  const steps = [unchanged]
  const query = { keyspaces, at: from, until: owner.revision }
  for (let next: number | undefined = 0; next !== undefined && replacedKeys !== undefined; ) {
    const cursor: number = next
    await slice.next()
    next = await loadAndRun(shard, () => {
      const trace = emptyTrace(from)
      const found = replacedKeys(query, cursor)
      for (const [keyspace, key] of found.keys) {
        const record = owner.get(keyspace, key, 0, key.length, from)
        assert(record !== undefined, 'a replaced key is readable at a pinned revision')
        add(trace, record, from, last)
      }
      steps.push(trace)
      return found.cursor
    })
  }
  return steps
}

function emptyTrace(from: number): Trace {
  return { from, dependencies: [], decisions: [], parts: [] }
}

function readLog(owner: ShardOwner, from: number, last: number): { trace: Trace; reached: number } {
  const trace = emptyTrace(from)
  let count = 0
  for (const { revision, records } of owner.changes(from)) {
    if (revision > last) break
    for (const record of records) {
      count++
      if (revision > from) add(trace, record, revision, last)
    }
    if (count >= stepRecords && revision > from) return { trace, reached: revision }
  }
  return { trace, reached: last }
}

function add(trace: Trace, record: RecordView, revision: number, last: number): void {
  const { keyspace, kind } = record
  if (keyspace === preparedKeyspace) trace.parts.push([idOfChunk(record), kind === 'put' ? last + 1 : revision])
  if (kind !== 'put') return
  if (keyspace === decisionKeyspace) {
    const { id, participants } = decisionOf(record)
    trace.decisions.push([revision, id, participants])
  }
  const needed = keyspace === dependencyKeyspace && dependencyOf(keyspace, copyKey(record), copyValue(record))
  if (needed) trace.dependencies.push([revision, needed.shard, needed.revision])
}
