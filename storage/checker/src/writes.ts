/** Finds the transaction behind each value of a history, for the checkers of lists and of registers. */

import { assert } from '@orbitkv/base'
import type { Key, ListOperation, RegisterOperation, Value } from './history.ts'

export interface Written {
  readonly transaction: number
  /** Whether it is its transaction's last write or append to the key. Only then may others see it as the newest. */
  isLast: boolean
}

export function recordWrites(
  operations: readonly (ListOperation | RegisterOperation)[],
  transaction: number,
  historyOf: (key: Key) => { readonly written: Map<Value, Written> },
): void {
  const lastOf = new Map<Key, Written>()
  for (const operation of operations) {
    if (operation.kind !== 'write' && operation.kind !== 'append') continue
    const { kind, key, value } = operation
    const { written } = historyOf(key)
    assert(!written.has(value), `the history ${kind}s ${value} to ${key} once`)
    const before = lastOf.get(key)
    if (before !== undefined) before.isLast = false
    const write = { transaction, isLast: true }
    lastOf.set(key, write)
    written.set(value, write)
  }
}
