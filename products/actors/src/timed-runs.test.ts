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

const series = [
  ['present', seedsFor('timed runs', { kept: [3172680567], fresh: 24 })],
  ['strict', seedsFor('timed strict runs', { kept: [3752450920], fresh: 10 })],
] as const

for (const [dialect, seeds] of series) {
  for (const seed of seeds) {
    const strict = dialect === 'strict'
    test(`a run ${strict ? 'that lets calls in ' : ''}keeps the times of plain JavaScript, wherever it is cancelled, seed ${seed}`, async (t) => {
      const world = new World(t)
      const timeline = new Timeline(world.clock)
      const { program, peer } = timedTypes(timeline)
      const actors = await world.open([
        defineActor({ ...program, reentrant: seed % 3 === 0, exclusive: strict && seed % 3 > 0 ? ['run'] : [] }),
        defineActor(peer),
      ])
      const isVisited = (beat: number): boolean => strict && ((seed >>> (beat % 32)) & 1) === 1
      const expected = (cancelledBeat: number) => {
        const rankOf = (what: string, ms: number) => timeline.rankOf(`${cancelledBeat}`, what, ms)
        return runPlainly(seed, { dialect, cancelledBeat, isVisited, rankOf })
      }
      const { beats, lines } = await expected(Infinity)
      // Each actor is cancelled in the beat that is its id, by when the last one has ended.
      const ids = Array.from({ length: beats + 1 }, (_, beat) => `${beat}`)
      const isUnfinished = (id: string): boolean => !timeline.has(id, 'end')
      await Promise.all(ids.map((id) => actors.call('timed', id, 'begin', [seed, dialect])))
      for (let beat = 0; beat <= beats || ids.some(isUnfinished); beat++) {
        assert.ok(beat < beats + 10, 'a cancelled run ends')
        await world.pass(beatMs / 2)
        if (isVisited(beat)) for (const id of ids.filter(isUnfinished)) void actors.call('timed', id, 'visit')
        await actors.runs.cancel({ type: 'timed', actor: `${beat}`, id: 'run' })
        await world.pass(beatMs / 2)
      }
      for (const id of ids) {
        assert.deepEqual([id, await timeline.read(world, id)], [id, (await expected(Number(id))).lines])
      }
      // The `finally` of `awaitedLate` has a step that is cancellable, whose refusal may fail the run.
      const refusals = world.errors.filter(({ cause }) => Object(cause).code === 'actors.compensation_refused')
      const { done, cancelled, failed } = await runsOf(actors).count({ type: 'timed' })
      assert.deepEqual([done, cancelled, failed], [1, beats - refusals.length, refusals.length])
      const reports = world.errors.map(Object).filter((error) => !error.details?.isInDoubt && !refusals.includes(error))
      assert.deepEqual(
        reports.map(({ code, details }) => `${code} ${details.actor}`),
        /tooLate|neverAwaited/.test(String(lines)) ? [`actors.work_dropped timed/${beats}`] : [],
      )
    })
  }
}
