/** Concurrent work, and waits that an abort signal ends. */

import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { test } from 'node:test'
import { setImmediate as turn } from 'node:timers/promises'
import { forEachConcurrently, raceAbort } from './promises.ts'

test('each item runs once, and a worker has one item at a time', async () => {
  const busy = new Set<number>()
  const seen: string[] = []
  await forEachConcurrently([...'abcde'], 2, async (item, index, worker) => {
    assert.ok(worker < 2 && !busy.has(worker))
    busy.add(worker)
    await turn()
    seen[index] = item
    busy.delete(worker)
  })
  assert.equal(seen.join(''), 'abcde')
})

test('after a failure no item starts, and the running ones end before the rejection', async () => {
  const ended: number[] = []
  const run = async (item: number): Promise<void> => {
    if (item === 1) throw new Error('failed')
    await turn()
    ended.push(item)
  }
  await assert.rejects(forEachConcurrently([0, 1, 2, 3], 2, run), /failed/)
  assert.deepEqual(ended, [0])
})

test('an abort ends the wait with the result or the error of its callback', async () => {
  const never = new Promise<string>(() => {})
  assert.equal(await raceAbort(never, AbortSignal.abort(), () => 'stopped'), 'stopped')
  const controller = new AbortController()
  const waiting = raceAbort(never, controller.signal, () => assert.fail('stopped'))
  controller.abort()
  await assert.rejects(waiting, /stopped/)
})

test('work that settles first decides the result, and leaves no listener', async () => {
  const { signal } = new AbortController()
  assert.equal(await raceAbort(Promise.resolve(1), signal, () => 2), 1)
  await assert.rejects(
    raceAbort(Promise.reject(new Error('failed')), signal, () => 2),
    /failed/,
  )
  await turn()
  assert.deepEqual(getEventListeners(signal, 'abort'), [])
})
