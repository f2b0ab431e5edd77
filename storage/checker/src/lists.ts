/**
 * Checks the serializability of histories on lists. A read reveals the order of all appends so far, so the longest read of a
 * key gives its version order, and every other read must be a prefix of it.
 */

import { cycleAnomalies } from './cycles.ts'
import { DependencyGraph } from './graph.ts'
import type { Anomaly, CheckOptions, Key, ListHistory, ListOperation, Value, Verdict } from './history.ts'
import { verdictOf } from './history.ts'
import { recordWrites, type Written } from './writes.ts'

/** A read of a list as it was before the transaction itself changed it. */
interface ExternalRead {
  readonly transaction: number
  readonly values: readonly Value[]
}

interface KeyHistory {
  readonly written: Map<Value, Written>
  readonly reads: ExternalRead[]
}

export function checkLists(history: ListHistory, { realTime = false }: CheckOptions = {}): Verdict {
  const anomalies: Anomaly[] = []
  const keys = new Map<Key, KeyHistory>()
  const historyOf = (key: Key): KeyHistory => {
    const keyHistory = keys.get(key) ?? { written: new Map(), reads: [] }
    keys.set(key, keyHistory)
    return keyHistory
  }
  for (const [transaction, { operations }] of history.entries()) recordWrites(operations, transaction, historyOf)
  for (const [transaction, { operations, outcome }] of history.entries()) {
    if (outcome === 'committed') recordReads(operations, transaction, historyOf, anomalies)
  }
  const graph = new DependencyGraph(history.length)
  for (const [key, keyHistory] of keys) addKey(graph, key, keyHistory, history, anomalies)
  if (realTime) graph.addRealTime(history)
  return verdictOf([...anomalies, ...cycleAnomalies(graph)])
}

/** Records a transaction's external reads, and reports reads that contradict its own operations. */
function recordReads(
  operations: readonly ListOperation[],
  transaction: number,
  historyOf: (key: Key) => KeyHistory,
  anomalies: Anomaly[],
): void {
  const own = new Map<Key, Value[]>()
  const external = new Map<Key, readonly Value[]>()
  for (const operation of operations) {
    const { key } = operation
    const appended = own.get(key) ?? []
    own.set(key, appended)
    if (operation.kind === 'append') {
      appended.push(operation.value)
      continue
    }
    const { values } = operation
    const before = values.slice(0, Math.max(0, values.length - appended.length))
    const known = external.get(key)
    if (!areEqual(values.slice(before.length), appended) || (known !== undefined && !areEqual(before, known))) {
      const explanation = `T${transaction} read ${key} as ${values}, after ${known ?? 'nothing'} and its own ${appended}`
      anomalies.push({ name: 'internal', transactions: [transaction], explanation })
    } else if (known === undefined) {
      external.set(key, before)
      historyOf(key).reads.push({ transaction, values: before })
    }
  }
}

function addKey(
  graph: DependencyGraph,
  key: Key,
  { written: appended, reads }: KeyHistory,
  history: ListHistory,
  anomalies: Anomaly[],
): void {
  const longest = reads.reduce((most, read) => (read.values.length > most.values.length ? read : most), {
    transaction: 0,
    values: [] as readonly Value[],
  })
  if (new Set(longest.values).size < longest.values.length) {
    const explanation = `T${longest.transaction} read ${key} as ${longest.values}`
    anomalies.push({ name: 'duplicate-elements', transactions: [longest.transaction], explanation })
    return
  }
  const writers = writersOf(key, longest, appended, history, anomalies)
  if (writers === undefined) return
  for (let i = 1; i < writers.length; i++) {
    graph.add(writers[i - 1], writers[i], 'ww', `appended to ${key} after ${longest.values[i - 1]}`)
  }
  // Committed appends that no read saw come after all observed ones, in an unknown order.
  const inList = new Set(longest.values)
  const unseen = [...appended].filter(
    ([value, { transaction }]) => !inList.has(value) && history[transaction]?.outcome === 'committed',
  )
  const last = writers.at(-1)
  for (const [value, { transaction }] of unseen) {
    if (last !== undefined) graph.add(last, transaction, 'ww', `appended ${value} to ${key}, seen by nobody yet`)
  }
  for (const { transaction, values } of reads) {
    if (!areEqual(values, longest.values.slice(0, values.length))) {
      const explanation = `${key} was read as ${values} by T${transaction} and as ${longest.values} by T${longest.transaction}`
      anomalies.push({ name: 'incompatible-order', transactions: [transaction, longest.transaction], explanation })
      continue
    }
    const end = values.length
    const newest = appended.get(values[end - 1])
    if (newest !== undefined) {
      graph.add(newest.transaction, transaction, 'wr', `read ${key} with ${values[end - 1]}`)
      if (!newest.isLast && newest.transaction !== transaction) {
        const explanation = `T${transaction} read ${key} in the middle of what T${newest.transaction} appended`
        anomalies.push({ name: 'G1b', transactions: [transaction, newest.transaction], explanation })
      }
    }
    if (end < writers.length) {
      graph.add(transaction, writers[end], 'rw', `appended ${longest.values[end]} to ${key}, not yet read`)
    } else {
      for (const [value, { transaction: writer }] of unseen) {
        graph.add(transaction, writer, 'rw', `appended ${value} to ${key}, not yet read`)
      }
    }
  }
}

/** The transaction that appended each element of the longest list, or undefined if an element has no valid writer. */
function writersOf(
  key: Key,
  { transaction, values }: ExternalRead,
  appended: ReadonlyMap<Value, Written>,
  history: ListHistory,
  anomalies: Anomaly[],
): number[] | undefined {
  const writers: number[] = []
  for (const value of values) {
    const writer = appended.get(value)?.transaction
    if (writer === undefined) {
      const explanation = `T${transaction} read ${value} in ${key}, which nobody appended`
      anomalies.push({ name: 'garbage-read', transactions: [transaction], explanation })
      return undefined
    }
    if (history[writer]?.outcome === 'aborted') {
      const explanation = `T${transaction} read ${value} in ${key}, and T${writer} was aborted`
      anomalies.push({ name: 'G1a', transactions: [transaction, writer], explanation })
      return undefined
    }
    writers.push(writer)
  }
  return writers
}

function areEqual(one: readonly Value[], other: readonly Value[]): boolean {
  return one.length === other.length && one.every((value, i) => value === other[i])
}
