/** Jobs of upkeep take their share, keep to their limit, and take turns. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB, TokenBucket } from '@orbitkv/base'
import { SimulatedClock } from './simulated/clock.ts'
import { UpkeepJob, type UpkeepOptions } from './upkeep.ts'

/** Runs jobs whose pieces wait `pieceMs` for the disk, and returns when each piece of the first second began. */
async function piecesOf(pieceMs: number, ...jobs: UpkeepOptions[]): Promise<number[]> {
  const clock = Object.assign(new SimulatedClock(), { turn: async () => {} })
  const startsMs: number[] = []
  for (const options of jobs) {
    void new UpkeepJob(clock, options).inPieces(Number.POSITIVE_INFINITY, () => {
      startsMs.push(clock.monotonic())
      return clock.sleep(pieceMs)
    })
  }
  await clock.advanceSettling(999.9)
  return startsMs
}

test('a job takes its share of the time, however slow the disk is', async () => {
  for (const share of [0.1, 0.2, 0.5, 1])
    for (const pieceMs of [1, 5])
      assert.equal((await piecesOf(pieceMs, { share: () => share })).length * pieceMs, 1000 * share)
})

test('however many jobs rest, one resumes in a millisecond', async () => {
  const resumedMs = (await piecesOf(0.25, ...Array(50).fill({}))).slice(50).map(Math.floor)
  assert.ok(resumedMs.length > 990)
  assert.equal(new Set(resumedMs).size, resumedMs.length)
})

test('jobs keep to one limit together, even at full speed', async () => {
  for (const [share, pieceBytes] of [
    [0.5, 256 * KiB],
    [1, MiB],
  ]) {
    const job = { share: () => share, limit: new TokenBucket(20 * MiB, 0) }
    const excess = (await piecesOf(0.25, job, job, job)).length - (20 * MiB) / pieceBytes
    assert.ok(excess >= 0 && excess <= 4, `${excess} pieces`)
  }
})

test('a rest ends when the job is woken or aborted, and leaves no timer', async () => {
  const clock = new SimulatedClock()
  const stop = new AbortController()
  const job = new UpkeepJob(clock, { limit: new TokenBucket(1), signal: stop.signal })
  await job.rest(MiB)
  for (const end of [() => job.wake(), () => stop.abort()]) {
    const rest = job.rest()
    assert.ok(clock.nextTimerMs()! > 1e6)
    end()
    await rest
    assert.equal(clock.nextTimerMs(), undefined)
  }
  await job.rest(MiB)
})

test('the number of items in a piece follows their cost and the share', () => {
  const counts = [0.2, 0.5, 0.8, 1].map((share) => {
    const clock = new SimulatedClock()
    const job = new UpkeepJob(clock, { share: () => share })
    clock.advance(5)
    return job.nextCount(500)
  })
  assert.deepEqual(counts, [25, 100, 400, Number.POSITIVE_INFINITY])
})
