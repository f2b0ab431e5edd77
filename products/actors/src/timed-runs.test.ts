/**
 * Generated programs do each thing at the simulated moment at which plain JavaScript does it: undisturbed, and cancelled in each of
 * their beats. `ORBIT_FUZZ_SEEDS=1000` runs that many.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { defineActor, runsOf } from './api/index.ts'
import { beatMs, runPlainly, Timeline, timedTypes } from './timeline-suite.ts'
import { World } from './world-suite.ts'

for (const seed of seedsFor('timed runs', { kept: [3172680567], fresh: 24 })) {
  test(`a run keeps the times of plain JavaScript, wherever it is cancelled, seed ${seed}`, async (t) => {
    const world = new World(t)
    const timeline = new Timeline(world.clock)
    const { program, peer } = timedTypes(timeline)
    const actors = await world.open([defineActor({ ...program, reentrant: seed % 3 === 0 }), defineActor(peer)])
    const { beats, lines } = await runPlainly(seed, Infinity)
    // Each actor is cancelled in the beat that is its id, by when the last one has ended.
    const ids = Array.from({ length: beats + 1 }, (_, beat) => `${beat}`)
    await Promise.all(ids.map((id) => actors.call('timed', id, 'begin', [seed, 'present'])))
    for (const actor of ids) {
      await world.pass(beatMs / 2)
      await actors.runs.cancel({ type: 'timed', actor, id: 'run' })
      await world.pass(beatMs / 2)
    }
    for (const id of ids) {
      assert.deepEqual([id, await timeline.read(world, id)], [id, (await runPlainly(seed, Number(id))).lines])
    }
    const { done, cancelled } = await runsOf(actors).count({ type: 'timed' })
    assert.deepEqual([done, cancelled], [1, beats])
    const reports = world.errors.map(Object).filter(({ details }) => !details?.isInDoubt)
    assert.deepEqual(
      reports.map(({ code, details }) => `${code} ${details.actor}`),
      /tooLate|neverAwaited/.test(String(lines)) ? [`actors.work_dropped timed/${beats}`] : [],
    )
  })
}
