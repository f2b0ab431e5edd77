/** Exclusive methods do what plain functions do that are awaited one after another. `ORBIT_FUZZ_SEEDS=500` runs that many. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { compareRivals, rivalsOf, rivalTypes, runInTurn, type Stage, sendRival } from './rivals-suite.ts'
import { World } from './world-suite.ts'

const beatMs = 100

for (const seed of seedsFor('rivals in time', { kept: [], fresh: 12 })) {
  test(`rivals run in order of arrival, and neither they nor shared reads delay a step, seed ${seed}`, async (t) => {
    const world = new World(t)
    const { clock } = world
    const steps: Record<string, string[]> = { a: [], plain: [] }
    const stage: Stage = {
      beatMs,
      delay: (ms) => clock.sleep(ms),
      onStep: (actor, name) => steps[actor].push(`${clock.now()} ${name}`),
    }
    const actors = await world.open(Object.values(rivalTypes(stage)))
    // Runs are started and reminders set by methods in neither list, which would wait for a step, so they come first.
    const rivals = rivalsOf(seed).sort((a, b) => Number(b.way === 'start') - Number(a.way === 'start'))
    const beats = new Map(
      rivals.map((rival, index) => [rival, rival.way === 'start' ? 0 : 1 + 3 * index + rival.pause]),
    )
    const arrivals = new Map([...beats].map(([rival, at]) => [rival, at > 0 && clock.sleep(at * beatMs)]))
    const sent = [...beats].map(async ([rival, at]) => {
      if (rival.way === 'reminder') return actors.call('till', 'a', 'reminder', [rival, at * beatMs])
      if (at > 0) await arrivals.get(rival)
      return sendRival(actors, 'a', rival)
    })
    let isOver = false
    const expected = runInTurn(stage, rivals, (rival) => arrivals.get(rival)).finally(() => (isOver = true))
    while (!isOver) {
      await world.pass(beatMs)
      await actors.call('till', 'a', 'read')
    }
    assert.deepEqual((await actors.inspect('till', 'a')).state, (await expected).state)
    assert.deepEqual(steps.a.sort(), steps.plain.sort())
    await Promise.all(sent)
  })
}

for (const seed of seedsFor('rivals with restarts', { kept: [], fresh: 20 })) {
  test(`rivals never overlap through failovers, late workers and deploys, seed ${seed}`, async (t) => {
    const world = new World(t)
    const random = new Random(~seed)
    const stage: Stage = { beatMs, delay: (ms) => world.clock.sleep(ms), onStep() {} }
    const types = Object.values(rivalTypes(stage))
    const { actors, changeLeader, deploy, startCalleesLate } = await world.host(types)
    function restartUnevenly(): void {
      changeLeader()
      startCalleesLate(random.below(10 * beatMs))
    }
    const ask: Parameters<typeof compareRivals>[2] = (request) =>
      request(actors).catch((error) => (/^routing\./.test(error.code) ? ask(request) : Promise.reject(error)))
    let isOver = false
    const compared = compareRivals(seed, stage, ask).finally(() => (isOver = true))
    compared.catch(() => {})
    for (let turns = 0, faults = 0; !isOver; turns++) {
      assert.ok(turns < 5000, 'the program does not end')
      if (random.below(12) === 0 && faults++ < 8) random.pick([changeLeader, restartUnevenly, () => deploy(types)])()
      await actors.store.flush()
      await world.clock.advanceAwaiting(random.below(beatMs))
    }
    await compared
    assert.deepEqual(world.errors, [])
  })
}
