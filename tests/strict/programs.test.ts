/** A generated program without slips or rival writers sees the same wherever its data is. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hour, seedsFor } from '@orbitkv/base'
import { type Database, structured, utf8 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { programOf, type Step } from './generate.ts'
import { Interpreter } from './interpret.ts'
import { connectTo, openPlace } from './places.ts'

const seeds = seedsFor('strict programs', { kept: [], fresh: 4 })

/** Outside a transaction, a loop that writes is its own rival. A real server's time cannot be advanced. */
function withoutRivals(program: readonly Step[]): Step[] {
  return program
    .filter(({ op }) => op !== 'pass')
    .map((step) => (step.op === 'loop' ? { ...step, reaction: 'nothing', writes: [] } : step))
}

async function observe(db: Database, name: string): Promise<unknown[][]> {
  const observed: unknown[][] = []
  for (const seed of seeds) {
    const interpreter = new Interpreter({ utf8, structured }, db, `${name} ${seed}`, () => {})
    const observations = await interpreter.run(withoutRivals(programOf(seed)))
    observed.push([seed, ...observations.map(({ step, seen }) => ({ step, seen }))])
  }
  return observed
}

for (const place of ['shared', 'served on three shards'] as const) {
  test(place, async (t) => {
    // A client's snapshot holds nothing, so its reads need history.
    const expected = await observe(await openPlace(t, 'embedded', hour), 'cards')
    assert.deepEqual(await observe(await openPlace(t, place, hour), 'cards'), expected)
  })
}

test('on two workers', async (t) => {
  const server = await startServer(['--data', temporaryFolder(t).path, '--http-port', '0', '--workers', '2'])
  try {
    const { url } = server.listeners.http!
    const expected = await observe(await openPlace(t, 'embedded', hour), 'cards')
    assert.deepEqual(await observe(await connectTo(t, url), 'cards'), expected)
  } finally {
    await server.stop()
  }
})
