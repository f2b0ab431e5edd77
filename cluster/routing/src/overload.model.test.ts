/** The promises of docs/decisions/shards.md about overload, in the model of overload-suite.ts. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { second, seedsFor } from '@orbitkv/base'
import { capacity, type Fault, Model } from './overload-suite.ts'

const faults: readonly Fault[] = ['down', 'locked', 'silent']

function atLeast(value: number, least: number, what: string): void {
  assert.ok(value >= least, `${what}: ${value} is less than ${least}`)
}

function atMost(value: number, most: number, what: string): void {
  assert.ok(value <= most, `${what}: ${value} is more than ${most}`)
}

for (const seed of seedsFor('overload', { kept: [], fresh: 1 })) {
  for (const isPatient of [false, true]) {
    const suffix = `with ${isPatient ? 'long' : 'short'} attempts, seed ${seed}`

    test(`ten times the capacity leaves 70% of the peak rate, which is back within 3 s, ${suffix}`, async () => {
      const model = new Model(seed, { isPatient })
      const [steady, crowd] = [model.connect(), model.connect()]
      const others = model.startCallers(steady, capacity)
      await model.pass(2 * second)
      // So short a time can show more than the capacity.
      const peak = Math.min(1, await model.pass(3 * second))
      void model.startArrivals(crowd, 10 * capacity, () => model.call(crowd))
      await model.pass(12 * second)
      atLeast(await model.pass(8 * second), 0.7 * peak, 'the rate under overload')
      model.reset(crowd)
      await model.pass(3 * second)
      atLeast(await model.pass(3 * second), 0.8 * peak, 'the rate afterwards')
      assert.equal(others.failures, 0, 'another connection gets its turns')
    })

    test(`the excess is refused and does not time out, beside stalls and very patient callers, ${suffix}`, async () => {
      const model = new Model(seed, { isPatient, isRemote: true, runMs: 150 + (seed % 400) })
      const crowd = model.connect()
      void model.stallAtRandom()
      void model.startArrivals(crowd, 2 * capacity, () => model.call(crowd))
      void model.startArrivals(crowd, 1, () => model.call(crowd, { timeoutMs: 300 * second }))
      atLeast(await model.pass(30 * second), 0.8, 'the rate')
      atMost(model.timeoutCount, model.successes.length / 200, 'timeouts')
    })

    test(`callers who can all be served in time never fail, ${suffix}`, async () => {
      const model = new Model(seed, { isPatient })
      const callers = model.startCallers(model.connect(), (isPatient ? 10.5 : 3.2) * capacity)
      await model.pass(25 * second)
      assert.equal(callers.failures, 0)
    })

    test(`a burst that needs most of its time succeeds, ${suffix}`, async () => {
      const model = new Model(seed, { isPatient })
      const connection = model.connect()
      for (let index = 0; index < 13 * capacity; index++) void model.call(connection)
      await model.pass(15 * second)
      assert.equal(model.successes.length, 13 * capacity)
    })

    test(`the refusals of a large burst do not stop the worker, ${suffix}`, async () => {
      const model = new Model(seed, { isPatient, runMs: 150 + (seed % 400) })
      const connection = model.connect()
      for (let index = 0; index < 80 * capacity; index++) void model.call(connection)
      await model.pass(2 * second)
      model.lagMsMax = 0
      atLeast(await model.pass(13 * second), 0.55, 'the rate')
      atMost(model.lagMsMax, 600, 'the wait of an unrelated request')
    })
  }

  for (const fault of faults) {
    test(`on a busy worker, work for a shard that is ${fault} keeps no places from the others, seed ${seed}`, async () => {
      const model = new Model(seed, { runMs: second, isPatient: true })
      const connection = model.connect()
      void model.compete(12)
      model.break(1, fault)
      // Only a probe reveals the other faults, so their work holds its places for a moment.
      void model.startArrivals(connection, fault === 'down' ? 500 : 60, () => model.call(connection, { shard: 1 }))
      let slowestMs = 0
      void model.startArrivals(connection, 10, async () => {
        const startedMs = model.nowMs
        await model.call(connection)
        slowestMs = Math.max(slowestMs, model.nowMs - startedMs)
      })
      atLeast(await model.pass(10 * second), 0.07, 'the rate of the others')
      atMost(slowestMs, fault === 'down' ? 250 : second, 'their slowest call')
    })
  }

  test(`work that is only slow keeps its places, so a busy shard is not flooded, seed ${seed}`, async () => {
    const model = new Model(seed, { runMs: 2 * second, isPatient: true, isRemote: true })
    model.startCallers(model.connect(), 30 * capacity)
    await model.pass(15 * second)
    atLeast(await model.pass(15 * second), 0.85, 'the rate')
    atMost(model.timeoutCount, capacity / 10, 'timeouts')
  })

  test(`work does not start with less time than it takes, seed ${seed}`, async () => {
    const model = new Model(seed, { runMs: 500, isRemote: true })
    const crowd = model.connect()
    void model.startArrivals(crowd, 2 * capacity, () => model.call(crowd, { timeoutMs: 1500 }))
    await model.pass(5 * second)
    atLeast(await model.pass(20 * second), 0.7, 'the rate')
  })

  test(`callers of a slow disk keep their rate, seed ${seed}`, async () => {
    const model = new Model(seed, { runMs: 50, commitMs: 200 })
    model.startCallers(model.connect(), 16)
    await model.pass(2 * second)
    atLeast(await model.pass(5 * second), 0.55, 'the rate')
  })
}

test('runs that only seemed stuck do not make the line seem longer than it is', async () => {
  // With this seed, runs take a second and end in waves, between which the shard is silent.
  const model = new Model(1330881831, { isPatient: true })
  const callers = model.startCallers(model.connect(), 10.5 * capacity)
  await model.pass(25 * second)
  assert.equal(callers.failures, 0)
})

for (const seed of seedsFor('overload faults', { kept: [], fresh: 3 })) {
  test(`amid bursts, resets and faults, work starts in order and only for callers who wait, seed ${seed}`, async () => {
    const model = new Model(seed)
    const { random } = model
    const connections = Array.from({ length: 4 }, () => model.connect())
    const calls: Promise<unknown>[] = []
    let mend: (() => void) | undefined
    for (let step = 0; step < 40; step++) {
      const index = random.below(connections.length)
      const options = { shard: random.below(2), timeoutMs: random.pick([300, 2000, 15_000]) }
      for (let count = random.pick([1, 30, 400]); count > 0; count--)
        calls.push(model.call(connections[index], options))
      await model.pass(random.below(600))
      if (random.chance(4)) {
        model.reset(connections[index])
        connections[index] = model.connect()
      }
      if (!random.chance(4)) continue
      mend?.()
      mend = mend === undefined ? model.break(1, random.pick(faults)) : undefined
    }
    mend?.()
    await model.pass(60 * second)
    await Promise.all(calls)
    assert.equal(model.intake.waitingCount, 0)
    assert.equal(model.clock.nextTimerMs(), undefined, 'every place is free, so the intake has stopped its ticks')
  })
}
