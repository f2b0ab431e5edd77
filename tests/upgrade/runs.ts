/** Part of `npm run test:upgrade`: a generated run that a release has left waiting goes on here as it does there, and repeats no step. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { beatMs, type Dialect, Timeline, timedTypes, World } from '@orbitkv/actors/suite'
import { seedsFor } from '@orbitkv/base'
import { checkoutOf } from './checkouts.ts'

const releases = {
  '0.5.0': 'b22ca691',
  '0.6.0': '52040444',
  '0.7.0': 'b07fa102',
  '0.8.0': 'c77eeec1',
  '0.9.0': '6f0ed8a7',
  '0.10.0': '9d09244f',
  '0.11.0': '0f485627',
} as const
const halfBeatsMax = 60
const run = { type: 'timed', actor: 'a', id: 'run' }

type Host = readonly [world: typeof World, options: object]

/** The two worlds run the halves of the program, on one disk and clock. */
async function timelineOf(t: TestContext, seed: number, dialect: Dialect, halves: Host[]): Promise<unknown[]> {
  const { clock, disk } = new World(t)
  const timeline = new Timeline(clock)
  const reports: unknown[] = []
  let world: World | undefined
  for (const [half, [HostWorld, options]] of halves.entries()) {
    await world?.actors.close()
    world = Object.assign(new HostWorld(t, disk), { clock })
    const { program, peer } = timedTypes(timeline)
    const actors = await world.open([{ ...program, ...options }, peer])
    if (half === 0) await actors.call('timed', 'a', 'begin', [seed, dialect])
    else await world.pass(beatMs / 2).then(() => actors.runs.signal(run, 'go'))
    for (let beat = 0; beat === 0 || !(half === 0 ? timeline.hasPaused : timeline.has('a', 'end')); beat++) {
      assert.ok(beat < halfBeatsMax, 'the program does not end')
      await world.pass(beatMs)
    }
    // A stop would wait for a step that outlasts its race.
    await world.pass(10 * beatMs)
    reports.push(...world.errors.map((error) => Object(error).code))
  }
  return [...(await timeline.read(world!, 'a')), ...reports]
}

/** The release, its programs, the options of their definition, and the number of seeds. */
const comparisons = [
  ['0.5.0', '0.5.0', {}, 10],
  ['0.6.0', '0.6.0', {}, 12],
  ['0.6.0', 'children of 0.6.0', {}, 10],
  ['0.7.0', '0.7.0', {}, 14],
  ['0.8.0', '0.7.0', {}, 14],
  ['0.8.0', 'strict 0.8.0', { strict: true }, 14],
  ['0.9.0', '0.7.0', {}, 14],
  ['0.9.0', 'strict 0.8.0', { strict: true }, 14],
  ['0.10.0', '0.7.0', {}, 14],
  ['0.10.0', 'strict 0.8.0', { strict: true }, 14],
] as const

for (const [release, dialect, options, fresh] of comparisons) {
  test(`generated runs of ${dialect} go on after an upgrade from ${release}`, async (t) => {
    const { World: Released } = await import(join(checkoutOf(releases[release]), 'products/actors/src/world-suite.ts'))
    const old: Host = [Released, dialect === 'strict 0.8.0' ? options : {}]
    for (const seed of seedsFor(`runs of ${dialect}`, { kept: [], fresh })) {
      await t.test(`seed ${seed}`, async (t) => {
        const expected = await timelineOf(t, seed, dialect, [old, old])
        assert.deepEqual(await timelineOf(t, seed, dialect, [old, [World, {}]]), expected)
      })
    }
  })
}
