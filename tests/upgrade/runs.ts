/**
 * Part of `npm run test:upgrade`: generated runs do the same things at the same simulated times as on releases 0.5.0 and 0.6.0, with
 * a rival call in each beat. So do the runs that a release has left waiting, and that this code continues.
 */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { beatMs, type Dialect, Timeline, timedTypes, World } from '@orbitkv/actors/suite'
import { seedsFor } from '@orbitkv/base'
import { checkoutOf } from './checkouts.ts'

const releases = { '0.5.0': 'b22ca691', '0.6.0': '52040444' } as const
/** More than the program takes before its wait for `go`, or after it. */
const halfBeats = 32

/** The two worlds run the halves of the program, on one disk and clock. */
async function timelineOf(
  t: TestContext,
  seed: number,
  dialect: Dialect,
  halves: (typeof World)[],
): Promise<unknown[]> {
  const { clock, disk } = new World(t)
  const timeline = new Timeline(clock)
  let world: World | undefined
  for (const [half, Host] of halves.entries()) {
    await world?.actors.close()
    world = Object.assign(new Host(t, disk), { clock })
    const actors = await world.open(Object.values(timedTypes(timeline)))
    if (half === 0) await actors.call('timed', 'a', 'begin', [seed, dialect])
    else await actors.runs.signal({ type: 'timed', actor: 'a', id: 'run' }, 'go')
    const rivals: Promise<unknown>[] = []
    for (let beat = 0; beat < halfBeats; beat++) {
      await world.pass(beatMs / 2)
      rivals.push(actors.call('timed', 'a', 'rival'))
      await world.pass(beatMs / 2)
    }
    await Promise.all(rivals)
    assert.deepEqual([world.errors, timeline.has('a', 'end')], [[], half === 1])
  }
  return timeline.read(world!, 'a')
}

for (const dialect of ['0.5.0', '0.6.0'] as const) {
  test(`generated runs behave as on ${dialect}, and go on after an upgrade from it`, async (t) => {
    const { World: Released } = await import(join(checkoutOf(releases[dialect]), 'products/actors/src/world-suite.ts'))
    for (const seed of seedsFor(`runs of ${dialect}`, { kept: [], fresh: 30 })) {
      await t.test(`seed ${seed}`, async (t) => {
        const expected = await timelineOf(t, seed, dialect, [Released, Released])
        assert.deepEqual(await timelineOf(t, seed, dialect, [World, World]), expected)
        assert.deepEqual(await timelineOf(t, seed, dialect, [Released, World]), expected)
      })
    }
  })
}
