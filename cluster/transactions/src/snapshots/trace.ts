/** A shard's side of a snapshot of a past time: it reads from its history what transactions did shortly before. */

import { hasCode } from '@orbitkv/base'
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

export async function readTrace(shard: Shard, { since, revision: last }: TraceRequest): Promise<Trace> {
  const { store, clock } = shard
  const pin = await loadAndRun(shard, () => pinAt(store, since))
  try {
    const from = Math.min(pin.revision, last)
    const steps = [await loadAndRun(shard, () => readState(store.owner, from, last))]
    const slice = new TimeSlice(clock, steps)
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

/** Pins the state at `time`, or the oldest state if the history is shorter. */
function pinAt(store: Store, time: number): Snapshot {
  try {
    return store.snapshot({ at: new Date(time), name: 'trace' })
  } catch (error) {
    if (!hasCode(error, 'engine.compacted')) throw error
    return store.snapshot({ at: store.stats().oldestRevision, name: 'trace' })
  }
}

function readState(owner: ShardOwner, from: number, last: number): Trace {
  const trace: Trace = { from, dependencies: [], decisions: [], parts: [] }
  for (const keyspace of [preparedKeyspace, decisionKeyspace, dependencyKeyspace])
    for (const record of owner.range(keyspace, { at: from })) add(trace, record, from, last)
  return trace
}

function readLog(owner: ShardOwner, from: number, last: number): { trace: Trace; reached: number } {
  const trace: Trace = { from, dependencies: [], decisions: [], parts: [] }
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
