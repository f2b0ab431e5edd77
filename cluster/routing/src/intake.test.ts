/** More requests than a worker can serve, on a simulated clock. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Intake, placesDefault } from './intake.ts'
import { Job } from './job.ts'
import { Router } from './router.ts'
import { SlotMap } from './slot-map.ts'

const workMs = 2

/** A worker that serves its requests one after another. */
function startWorker() {
  const clock = new SimulatedClock()
  const intake = new Intake(clock, { hasRoom: () => false })
  const counts = { started: 0, running: 0, runningMax: 0, forNobody: 0, leftMsMin: Infinity }
  let busyUntilMs = 0
  /** Resolves to `served`, `late` or the error. */
  async function request(connection: string, timeoutMs: number, onClose = (_: () => void) => {}) {
    const deadlineMs = clock.monotonic() + timeoutMs
    try {
      const entry = await intake.enter({ connection, onClose, timeoutMs: () => timeoutMs })
      counts.started++
      counts.leftMsMin = Math.min(counts.leftMsMin, entry.leftMs ?? timeoutMs)
      counts.runningMax = Math.max(counts.runningMax, ++counts.running)
      busyUntilMs = Math.max(busyUntilMs, clock.monotonic()) + workMs
      await clock.sleep(Math.ceil(busyUntilMs / 20) * 20 - clock.monotonic())
      counts.running--
      entry.leave()
    } catch (error) {
      return error as { code: string; details: { waitMs: number } }
    }
    if (clock.monotonic() <= deadlineMs) return 'served'
    counts.forNobody++
    return 'late'
  }
  async function until<Value>(promise: Promise<Value>): Promise<Value> {
    let isDone = false
    void promise.finally(() => (isDone = true))
    while (!isDone) await clock.advanceSettling(20)
    return promise
  }
  const many = (count: number, ...args: Parameters<typeof request>) =>
    Promise.all(Array.from({ length: count }, () => request(...args)))
  return { clock, intake, counts, request, many, until }
}

/** The clock of a busy worker. */
function withLateTimers(clock: SimulatedClock, factor: number) {
  return Object.create(clock, {
    after: { value: (ms: number, run: () => void) => clock.after(factor * ms, run) },
    monotonic: { value: () => clock.monotonic() },
    turn: { value: () => clock.turn() },
  })
}

/** Its only shard is down. */
function routerOf(clock: SimulatedClock): Router {
  return new Router({ slots: SlotMap.even(1), locate: () => undefined }, clock)
}

test('ten times the capacity costs only the excess, and little is done for callers who have left', async () => {
  const { counts, many, until } = startWorker()
  const capacity = 2000 / workMs
  const outcomes = await until(many(10 * capacity, 'crowd', 2000))
  assert.ok(outcomes.filter((outcome) => outcome === 'served').length >= 0.9 * capacity)
  assert.ok(counts.forNobody <= placesDefault, `${counts.forNobody}`)
  assert.equal(counts.runningMax, placesDefault)
  const refusals = outcomes.filter((outcome) => typeof outcome !== 'string')
  assert.deepEqual(new Set(refusals.map(({ code }) => code)), new Set(['routing.overloaded']))
  assert.ok(refusals[0].details.waitMs > 1000)
})

test('under lasting overload, requests start with time to spare for their way back', async () => {
  const { clock, counts, request, until } = startWorker()
  const callers: Promise<void>[] = []
  async function caller(): Promise<void> {
    while (clock.monotonic() < endMs) await request('crowd', 4000)
  }
  const endMs = clock.monotonic() + 6000
  while (callers.length < 4000) {
    callers.push(...Array.from({ length: 20 }, caller))
    await clock.advanceSettling(10)
  }
  await until(clock.sleep(4000))
  assert.ok(counts.leftMsMin >= 950, `${counts.leftMsMin}`)
  await until(Promise.all(callers))
})

test('one caller with a very long timeout does not hide the excess of the others', async () => {
  const { clock, counts, request, until } = startWorker()
  const callers: Promise<void>[] = []
  async function caller(): Promise<void> {
    while (clock.monotonic() < endMs) await request('crowd', 12_000)
  }
  const endMs = clock.monotonic() + 16_000
  while (callers.length < 12_000) {
    callers.push(...Array.from({ length: 400 }, caller))
    await clock.advanceSettling(100)
  }
  assert.equal(await until(request('patient', 300_000)), 'served')
  await until(clock.sleep(11_000))
  assert.ok(counts.leftMsMin >= 2900, `${counts.leftMsMin}`)
  await until(Promise.all(callers))
})

test('one caller with a very long timeout does not cut short a burst', async () => {
  const { many, request, until } = startWorker()
  const capacity = 12_000 / workMs
  const [outcomes] = await until(Promise.all([many(3 * capacity, 'crowd', 12_000), request('patient', 300_000)]))
  const servedCount = outcomes.filter((outcome) => outcome === 'served').length
  assert.ok(servedCount >= 0.97 * capacity, `${servedCount}`)
})

test('a burst that needs nearly all of its time is not refused', async () => {
  const { many, until } = startWorker()
  assert.deepEqual(new Set(await until(many(950, 'crowd', 2000))), new Set(['served']))
})

test('a request of another connection does not wait for the crowd', async () => {
  const { counts, request, many, until } = startWorker()
  void many(2000, 'crowd', 10_000)
  assert.equal(await until(request('other', 10_000)), 'served')
  assert.ok(counts.started <= 2 * placesDefault + 20, `${counts.started}`)
})

test('a request whose client has gone never starts', async () => {
  const { intake, counts, many, until } = startWorker()
  const ends: (() => void)[] = []
  const outcomes = many(1000, 'crowd', 10_000, (end) => void ends.push(end))
  for (const end of ends) end()
  await until(outcomes)
  assert.deepEqual([counts.started, intake.waitingCount], [placesDefault, 0])
})

test('requests that only wait for something else keep no others out', async () => {
  const clock = new SimulatedClock()
  const intake = new Intake(clock)
  let started = 0
  for (let index = 0; index < 1000; index++) {
    const entered = intake.enter({ timeoutMs: () => 10_000 })
    void Promise.resolve(entered).then(() => started++)
  }
  for (let step = 0; step < 100; step++) await clock.advanceSettling(5)
  assert.equal(started, 1000)
})

test('many callers of a slow disk keep their rate', async () => {
  const clock = new SimulatedClock()
  const intake = new Intake(clock)
  let count = 0
  async function caller(): Promise<void> {
    while (clock.monotonic() < endMs) {
      const { leave } = await intake.enter({ timeoutMs: () => 10_000 })
      await clock.sleep(200)
      leave()
      count++
    }
  }
  const endMs = clock.monotonic() + 3000
  for (let index = 0; index < 1500; index++) void caller()
  for (let step = 0; step < 700; step++) await clock.advanceSettling(5)
  assert.ok(count >= 0.9 * 1500 * 15, `${count}`)
})

for (const hasRouter of [true, false]) {
  test(`requests that are stuck keep no others out of a busy worker ${hasRouter ? 'with' : 'without'} a router`, async () => {
    const clock = new SimulatedClock()
    const intake = new Intake(withLateTimers(clock, 10), hasRouter ? { router: routerOf(clock) } : {})
    for (let index = 0; index < placesDefault; index++) void intake.enter({ timeoutMs: () => 10_000 })
    let hasStarted = false
    void Promise.resolve(intake.enter({ timeoutMs: () => 10_000 })).then(() => (hasStarted = true))
    await clock.advanceSettling(200)
    assert.equal(hasStarted, false)
    for (let step = 0; step < 10; step++) await clock.advanceSettling(50)
    assert.equal(hasStarted, true)
  })
}

test('callers who can all be served in time are not refused, although each waits for most of its time', async () => {
  const { clock, request, until } = startWorker()
  const endMs = clock.monotonic() + 6000
  const outcomes = new Set()
  async function caller(): Promise<void> {
    while (clock.monotonic() < endMs) outcomes.add(await request('crowd', 2000))
  }
  await until(Promise.all(Array.from({ length: 900 }, caller)))
  assert.deepEqual(outcomes, new Set(['served']))
})

test('a long turn of the event loop does not let a whole burst in', () => {
  const clock = new SimulatedClock()
  let stalledMs = 0
  const intake = new Intake(
    Object.create(clock, {
      after: { value: (ms: number, run: () => void) => clock.after(ms, run) },
      monotonic: { value: () => clock.monotonic() + stalledMs },
    }),
  )
  for (let index = 0; index < placesDefault; index++) void intake.enter({ timeoutMs: () => 10_000 })
  stalledMs = 600
  for (let index = 0; index < 1000; index++) void intake.enter({ timeoutMs: () => 10_000 })
  assert.equal(intake.waitingCount, 1000)
})

for (const [burstMs, timeoutMs, attemptMs] of [
  [5000, 10_000, 4000],
  [12_000, 15_000, 4000],
  [13_500, 15_000, 12_000],
]) {
  test(`a burst of ${burstMs} ms succeeds within ${timeoutMs} ms, although each attempt has only ${attemptMs} ms`, async () => {
    const { clock, request, until } = startWorker()
    const deadlineMs = clock.monotonic() + timeoutMs
    async function caller(): Promise<boolean> {
      for (;;) {
        const outcome = await request('crowd', Math.min(attemptMs, 0.8 * (deadlineMs - clock.monotonic())))
        if (typeof outcome === 'string') return clock.monotonic() <= deadlineMs
        if (clock.monotonic() + outcome.details.waitMs >= deadlineMs) return false
        await clock.sleep(outcome.details.waitMs)
      }
    }
    const outcomes = await until(Promise.all(Array.from({ length: burstMs / workMs }, caller)))
    assert.equal(outcomes.filter((isServed) => !isServed).length, 0)
  })
}

test('on a busy worker, the requests of a shard that is down delay no others', async () => {
  const clock = new SimulatedClock()
  const router = routerOf(clock)
  const intake = new Intake(withLateTimers(clock, 3), { places: 512, router })
  const waits: number[] = []
  async function request(isStuck: boolean): Promise<void> {
    const job = new Job()
    const { leftMs = 4000, leave } = await intake.enter({ job, timeoutMs: () => 4000 })
    if (!isStuck) waits.push(4000 - leftMs)
    await (isStuck ? assert.rejects(router.call(0, 'any', undefined, { job, timeoutMs: leftMs })) : clock.sleep(5))
    leave()
  }
  for (let step = 0; step < 1000; step++) {
    for (let index = 0; index < 6; index++) void request(index % 2 === 0)
    await clock.advanceSettling(6)
  }
  assert.equal(waits.length, 3000)
  assert.ok(Math.max(...waits) < 50, `${Math.max(...waits)}`)
})

test('a request is refused at its deadline although no place becomes free', async () => {
  const { clock, intake, request, until } = startWorker()
  for (let index = 0; index < placesDefault; index++) void intake.enter({ timeoutMs: () => 10_000 })
  const outcome = await until(request('other', 1000))
  assert.equal(Object(outcome).code, 'routing.overloaded')
  assert.ok(clock.monotonic() < 1500, `${clock.monotonic()}`)
})

test('a caller whose long attempt is refused does not come back with too little time', async () => {
  const { clock, request, until } = startWorker()
  const endMs = clock.monotonic() + 12_000
  const retries: number[] = []
  async function caller(): Promise<void> {
    while (clock.monotonic() < endMs) {
      const deadlineMs = clock.monotonic() + 7500
      const outcome = await request('crowd', 6000)
      if (typeof outcome !== 'string') retries.push(deadlineMs - clock.monotonic() - outcome.details.waitMs)
    }
  }
  await until(Promise.all(Array.from({ length: 3300 }, caller)))
  assert.ok(retries.length > 0 && Math.max(...retries.slice(0, 100)) < 0, `${retries.slice(0, 3)}`)
})

test('work that has ended does not reach the old generation', () => {
  const program = `
    import { getHeapSpaceStatistics } from 'node:v8'
    import { realClock } from ${JSON.stringify(import.meta.resolve('@orbitkv/runtime'))}
    import { Intake } from ${JSON.stringify(import.meta.resolve('./intake.ts'))}
    import { Job } from ${JSON.stringify(import.meta.resolve('./job.ts'))}
    const oldBytes = () => getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space').space_used_size
    const intake = new Intake(realClock)
    gc()
    const before = oldBytes()
    for (let count = 1; count <= 5000; count++) {
      intake.enter({ job: Object.assign(new Job(), { body: new Array(100).fill(count) }) }).leave()
      if (count % 1000 === 0) gc({ type: 'minor' })
    }
    console.log(oldBytes() - before)`
  const flags = ['--expose-gc', '--conditions=orbit-source', '--input-type=module']
  const promotedBytes = Number(execFileSync(process.execPath, [...flags, '-e', program]))
  // The bodies take 4 MB.
  assert.ok(promotedBytes < 1_000_000, `${promotedBytes}`)
})
