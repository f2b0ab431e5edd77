/**
 * Checks the serializability of histories on registers. A read shows only the newest value, so the version order is only
 * partly known: the initial state comes first, and a transaction that reads one version and writes another orders the two.
 * Unknown orderings never count as anomalies.
 */

import { cycleAnomalies } from './cycles.ts'
import { DependencyGraph } from './graph.ts'
import type { Anomaly, CheckOptions, Key, RegisterHistory, RegisterOperation, Value, Verdict } from './history.ts'
import { verdictOf } from './history.ts'
import { recordWrites, type Written } from './writes.ts'

interface KeyHistory {
  readonly written: Map<Value, Written>
  /** The transactions that read each version before writing the key. Undefined is the initial state. */
  readonly readers: Map<Value | undefined, number[]>
  /** For each version, the versions known to follow it. */
  readonly after: Map<Value | undefined, Set<Value>>
}

export function checkRegisters(history: RegisterHistory, { realTime = false }: CheckOptions = {}): Verdict {
  const anomalies: Anomaly[] = []
  const keys = new Map<Key, KeyHistory>()
  const historyOf = (key: Key): KeyHistory => {
    const keyHistory = keys.get(key) ?? { written: new Map(), readers: new Map(), after: new Map() }
    keys.set(key, keyHistory)
    return keyHistory
  }
  for (const [transaction, { operations }] of history.entries()) recordWrites(operations, transaction, historyOf)
  for (const [transaction, { operations, outcome }] of history.entries()) {
    if (outcome === 'committed') recordReads(operations, transaction, historyOf, history, anomalies)
  }
  const graph = new DependencyGraph(history.length)
  for (const [key, keyHistory] of keys) addKey(graph, key, keyHistory, history, anomalies)
  if (realTime) graph.addRealTime(history)
  return verdictOf([...anomalies, ...cycleAnomalies(graph)])
}

function recordReads(
  operations: readonly RegisterOperation[],
  transaction: number,
  historyOf: (key: Key) => KeyHistory,
  history: RegisterHistory,
  anomalies: Anomaly[],
): void {
  /** The value that the next read of each key must return. */
  const current = new Map<Key, Value | undefined>()
  const external = new Map<Key, Value | undefined>()
  const last = new Map<Key, Value>()
  for (const { kind, key, value } of operations) {
    if (kind === 'write') {
      current.set(key, value)
      last.set(key, value)
    } else if (!current.has(key)) {
      current.set(key, value)
      external.set(key, value)
      const problem = problemOf(key, value, transaction, historyOf(key), history)
      if (problem !== undefined) anomalies.push(problem)
    } else if (current.get(key) !== value) {
      const explanation = `T${transaction} read ${key} as ${value} where it had ${current.get(key)}`
      anomalies.push({ name: 'internal', transactions: [transaction], explanation })
    }
  }
  for (const [key, value] of external) {
    const { readers, after } = historyOf(key)
    readers.set(value, [...(readers.get(value) ?? []), transaction])
    const next = last.get(key)
    if (next !== undefined) after.set(value, (after.get(value) ?? new Set()).add(next))
  }
}

/** The anomaly in reading this version, if any. */
function problemOf(
  key: Key,
  value: Value | undefined,
  transaction: number,
  { written }: KeyHistory,
  history: RegisterHistory,
): Anomaly | undefined {
  if (value === undefined) return undefined
  const writer = written.get(value)
  if (writer === undefined) {
    const explanation = `T${transaction} read ${key} as ${value}, which nobody wrote`
    return { name: 'garbage-read', transactions: [transaction], explanation }
  }
  const transactions = [transaction, writer.transaction]
  if (history[writer.transaction]?.outcome === 'aborted') {
    return { name: 'G1a', transactions, explanation: `T${transaction} read ${key} as ${value}, which was aborted` }
  }
  if (!writer.isLast && writer.transaction !== transaction) {
    return { name: 'G1b', transactions, explanation: `T${transaction} read ${key} as ${value}, which was not the last` }
  }
  return undefined
}

function addKey(
  graph: DependencyGraph,
  key: Key,
  { written, readers, after }: KeyHistory,
  history: RegisterHistory,
  anomalies: Anomaly[],
): void {
  // Every version follows the initial state. Those that follow another version need no edge of their own.
  const followers = new Set([...after.values()].flatMap((next) => [...next]))
  const first = new Set(after.get(undefined))
  for (const [value, { transaction, isLast }] of written) {
    if (isLast && !followers.has(value) && happened(value, transaction, readers, history)) first.add(value)
  }
  after.set(undefined, first)
  if (hasCycle(after)) {
    const explanation = `the version order of ${key} has a cycle`
    anomalies.push({ name: 'cyclic-versions', transactions: [], explanation })
  }
  for (const [value, transactions] of readers) {
    const writer = value === undefined ? undefined : written.get(value)?.transaction
    for (const reader of transactions) {
      if (writer !== undefined) graph.add(writer, reader, 'wr', `read ${key} as ${value}`)
      for (const next of after.get(value) ?? []) {
        const overwriter = written.get(next)?.transaction as number
        graph.add(reader, overwriter, 'rw', `wrote ${next} to ${key} over ${value}`)
      }
    }
  }
  for (const [value, next] of after) {
    const writer = value === undefined ? undefined : written.get(value)?.transaction
    if (writer === undefined) continue
    for (const newer of next) {
      graph.add(writer, written.get(newer)?.transaction as number, 'ww', `wrote ${newer} to ${key} over ${value}`)
    }
  }
}

/** Whether a write is known to have taken effect. */
function happened(
  value: Value,
  transaction: number,
  readers: KeyHistory['readers'],
  history: RegisterHistory,
): boolean {
  const outcome = history[transaction]?.outcome
  return outcome === 'committed' || (outcome === 'unknown' && readers.has(value))
}

function hasCycle(after: KeyHistory['after']): boolean {
  const values = [...after.keys()]
  const numberOf = new Map(values.map((value, index) => [value, index]))
  const graph = new DependencyGraph(values.length)
  for (const [value, next] of after) {
    for (const newer of next) {
      const to = numberOf.get(newer)
      if (to !== undefined) graph.add(numberOf.get(value) as number, to, 'ww', '')
    }
  }
  return graph.components().length > 0
}
