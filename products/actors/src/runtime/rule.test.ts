/** Compares every case of the rule with the manual's sentences, and the manual's table with the rows. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { type Call, decide, type Earlier, rows } from './rule.ts'

function expected(call: Call, { kind, state, isSameMethod, isCaller }: Earlier): string {
  if (call === 'shared') return 'run'
  if (state === 'executing' || (call === 'exclusive' && kind === 'exclusive')) return isCaller ? 'refuse' : 'wait'
  if (kind !== 'default' || isCaller || call === 'passing') return 'run'
  if (state !== 'working' && !isSameMethod) return 'run'
  return call === 'synchronous' ? 'try' : 'wait'
}

test('each kind of call meets each kind of earlier method as the manual says', () => {
  for (const call of ['shared', 'passing', 'synchronous', 'exclusive', 'other'] as const)
    for (const kind of ['default', 'reentrant', 'exclusive'] as const)
      for (const state of ['executing', 'working', 'asleep', 'queued'] as const)
        for (const flags of [0, 1, 2, 3]) {
          const earlier = { kind, state, isSameMethod: flags > 1, isCaller: flags % 2 === 1 }
          assert.equal(decide(call, earlier), expected(call, earlier), JSON.stringify([call, earlier]))
        }
})

test('the manual prints the table', () => {
  const table = rows.map(({ call, earlier, verdict }) => `| ${call} | ${earlier} | ${verdict} |\n`).join('')
  assert.ok(readFileSync(`${import.meta.dirname}/../../../../docs/actor-runs.md`, 'utf8').includes(table), table)
})
