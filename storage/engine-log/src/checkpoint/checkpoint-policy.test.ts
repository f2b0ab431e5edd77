/** The checkpoint policy, on both sides of each threshold. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import * as policy from './checkpoint-policy.ts'

/** Sizes are in MiB. With a checkpoint of 60 the store is not essential, and the next is due after 180. */
const usual = { checkpointBytes: 100, storedBytes: 320, indexBytes: 90, last: 60, isOnDisk: true, isForgotten: false }
const unwritten = { pendingBytes: 0, writtenBytes: 0, extraCost: 0, replayBytes: 0 }
const large = { storedBytes: 600 }

const questions = {
  due: (facts) => policy.isDue(facts, false),
  'due before a compaction': (facts) => policy.isDue(facts, true),
  'due at close': policy.isDueAtClose,
  essential: policy.isEssential,
  kept: policy.isKept,
  lasting: policy.isLasting,
  yields: policy.mayYield,
  garbage: (facts) => policy.garbageBytes(facts) / MiB,
  spacing: (facts) => policy.spacingMs(facts, false),
  'spacing after a replacement': (facts) => policy.spacingMs(facts, true),
} satisfies Record<string, (facts: policy.CheckpointFacts) => unknown>

const cases: [keyof typeof questions, object, unknown][] = [
  ['due', { writtenBytes: 179 }, false],
  ['due', { writtenBytes: 180 }, true],
  ['due', { writtenBytes: 99, last: undefined }, false],
  ['due', { writtenBytes: 100, last: undefined }, true],
  ['due', { writtenBytes: 100, extraCost: 80 }, true],
  ['due', { writtenBytes: 99, extraCost: 1000 }, false],
  ['due', { writtenBytes: 100, extraCost: 80, isOnDisk: false }, false],
  ['due', { writtenBytes: 1000, pendingBytes: 1000, checkpointBytes: 0 }, false],
  ['due', { ...large, pendingBytes: 149 }, false],
  ['due', { ...large, pendingBytes: 150 }, true],
  ['due', { pendingBytes: 119 }, false],
  ['due', { pendingBytes: 120 }, true],
  ['due', { storedBytes: 16_000, pendingBytes: 999 }, false],
  ['due', { storedBytes: 16_000, pendingBytes: 1000 }, true],
  ['due before a compaction', { writtenBytes: 180 }, false],
  ['due before a compaction', { ...large, writtenBytes: 180 }, true],
  ['due at close', { replayBytes: 24 }, false],
  ['due at close', { replayBytes: 25 }, true],
  ['due at close', { replayBytes: 25, last: 101 }, false],
  ['due at close', { pendingBytes: 1 }, true],
  ['due at close', { replayBytes: 1000, checkpointBytes: 0 }, false],
  ['essential', { storedBytes: 599 }, false],
  ['essential', large, true],
  ['essential', { storedBytes: 99, last: 1 }, false],
  ['essential', { storedBytes: 799, last: undefined }, false],
  ['essential', { storedBytes: 800, last: undefined }, true],
  ['kept', {}, false],
  ['kept', large, true],
  ['kept', { ...large, isOnDisk: false }, false],
  ['lasting', {}, true],
  ['lasting', { isForgotten: true }, false],
  ['lasting', { ...large, isForgotten: true }, true],
  ['yields', { writtenBytes: 719 }, true],
  ['yields', { writtenBytes: 720 }, false],
  ['yields', large, false],
  ['garbage', { replayBytes: 9 }, 0],
  ['garbage', { replayBytes: 10 }, 20],
  ['garbage', { ...large, replayBytes: 100 }, 0],
  ['garbage', { replayBytes: 100, isOnDisk: false }, 0],
  ['spacing', {}, 15_000],
  ['spacing', { storedBytes: 20, last: 3 }, 0],
  ['spacing', large, 0],
  ['spacing after a replacement', {}, 0],
]

function factsOf(changes: object): policy.CheckpointFacts {
  const entries = Object.entries({ ...usual, ...unwritten, ...changes })
  const facts = Object.fromEntries(
    entries.map(([name, value]) => [name, typeof value === 'number' ? value * MiB : value]),
  )
  return { ...facts, last: facts.last && { bytes: facts.last } } as policy.CheckpointFacts
}

test('the policy answers each case', () => {
  for (const [question, changes, answer] of cases)
    assert.equal(questions[question](factsOf(changes)), answer, `${question}: ${JSON.stringify(changes)}`)
})
