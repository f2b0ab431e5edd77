/**
 * Generated programs give the state, effects and result of plain JavaScript: undisturbed, restarted at every point, and restarted
 * at random moments. `ORBIT_FUZZ_SEEDS=2000` runs that many.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { compareProgram, RecordedOutside, type Subject } from './plain-suite.ts'
import { programTypes } from './programs-suite.ts'
import { World } from './world-suite.ts'

for (const seed of seedsFor('generated runs', { kept: [1267895693], fresh: 37 })) {
  test(`a run does what its code does as plain JavaScript, seed ${seed}`, async (t) => {
    const world = new World(t)
    const random = new Random(~seed)
    const outside = new RecordedOutside((ms) => world.clock.sleep(ms))
    const { actors, changeLeader } = await world.host(Object.values(programTypes(outside)))
    const subject: Subject = {
      ask: (request) =>
        request(actors).catch((error) =>
          /^routing\./.test(error.code) ? subject.ask(request) : Promise.reject(error),
        ),
      effectsOf: (actor) => outside.effectsOf(actor),
      delay: outside.delay,
    }
    const restarts = {
      never() {},
      everywhere: () => queueMicrotask(changeLeader),
      sometimes: () => void (random.chance(3) && world.clock.after(random.below(6), changeLeader)),
    }
    for (const [id, restart] of Object.entries(restarts)) {
      let isOver = false
      outside.onNewPoint = restart
      const compared = compareProgram(seed, id, subject).finally(() => (isOver = true))
      compared.catch(() => {})
      for (let turns = 0; !isOver; turns++) {
        assert.ok(turns < 20_000, `the program does not end when it is restarted ${id}`)
        await actors.store.flush()
        await world.clock.advanceAwaiting(1 + (turns >> 7))
      }
      await compared
    }
    assert.deepEqual(world.errors, [])
  })
}
