/** When an engine asks the kernel whether its pages are in memory. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MissGate } from './miss-gate.ts'

/** How many uses find the gate in a state, up to a limit. */
function usesWhile(gate: MissGate, isOpen: boolean): number {
  let uses = 0
  while (uses < 100_000 && gate.isOpen === isOpen) uses++
  return uses
}

test('the gate of a small store closes while nothing misses, and opens soon after a miss', () => {
  let misses = 0
  const gate = new MissGate(
    { kind: 'native' },
    () => false,
    () => misses,
  )
  const uses = usesWhile(gate, true)
  assert.ok(uses > 8000 && uses < 100_000, `it closed after ${uses} uses`)
  misses++
  assert.ok(usesWhile(gate, false) <= 64)
})

test('the gate of a store that exceeds memory stays open, and that of a store on the heap stays closed', () => {
  assert.equal(usesWhile(new MissGate({ kind: 'native' }, (cacheBytes) => cacheBytes > 0), true), 100_000)
  assert.equal(usesWhile(new MissGate({ kind: 'javascript' }, () => true), false), 100_000)
})
