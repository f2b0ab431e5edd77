/** Methods without options do what plain functions do that run one at a time. `ORBIT_FUZZ_SEEDS=500` runs that many programs. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { type Ask, cartType, compareBurst, compareSerially, type Services, serialTypes } from './serial-suite.ts'
import { World } from './world-suite.ts'

for (const seed of seedsFor('serial methods', { kept: [], fresh: 30 })) {
  test(`overlapping methods run in some serial order through cancellations, retries and failovers, seed ${seed}`, async (t) => {
    const world = new World(t)
    const random = new Random(~seed)
    const effects: string[] = []
    const services: Services = {
      delay: (ms) => world.clock.sleep(ms),
      record: (_, effect) => void effects.push(effect),
      effectsOf: () => effects,
    }
    const types = Object.values(serialTypes(services))
    const { actors, changeLeader, deploy } = await world.host(types)
    const ask: Ask = (request) =>
      request(actors).catch((error) => (/^routing\./.test(error.code) ? ask(request) : Promise.reject(error)))
    let isOver = false
    const compared = compareSerially(seed, services, ask).finally(() => (isOver = true))
    compared.catch(() => {})
    for (let turns = 0, faults = 0; !isOver; turns++) {
      assert.ok(turns < 5000, 'the program does not end')
      if (random.below(12) === 0 && faults++ < seed % 5)
        random.pick([changeLeader, changeLeader, () => deploy(types)])()
      await actors.store.flush()
      await world.clock.advanceAwaiting(random.below(8 + (turns >> 3)))
    }
    await compared
    assert.deepEqual(world.errors, [])
  })
}

for (const seed of seedsFor('bursts during a run', { kept: [], fresh: 30 })) {
  test(`the calls that a client makes during a step keep their order and their meaning, seed ${seed}`, async (t) => {
    const world = new World(t)
    const effects: string[] = []
    const services: Services = {
      delay: (ms) => world.clock.sleep(ms),
      record: (_, effect) => void effects.push(effect),
      effectsOf: () => effects,
    }
    const actors = await world.open([cartType(services)])
    let isOver = false
    const compared = compareBurst(seed, services, actors).finally(() => (isOver = true))
    compared.catch(() => {})
    for (let turns = 0; !isOver; turns++) {
      assert.ok(turns < 200, 'the program does not end')
      await world.pass(25)
    }
    await compared
    assert.deepEqual(world.errors, [])
  })
}
