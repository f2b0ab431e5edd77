/** Interrupts: one Ctrl-C counts once however many processes it reaches, and the launcher's exit stops the child. */

import assert from 'node:assert/strict'
import { EventEmitter } from 'node:events'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { Interrupts } from './interrupts.ts'

function attached() {
  const source = new EventEmitter()
  const interrupts = new Interrupts()
  const state = { atOnce: 0 }
  interrupts.attach(source, () => state.atOnce++)
  return { source, interrupts, state }
}

test('the first interrupt stops gracefully, and the second immediately', () => {
  const { source, interrupts, state } = attached()
  assert.equal(interrupts.signal.aborted, false)
  source.emit('SIGINT')
  assert.equal(interrupts.signal.aborted, true)
  assert.equal(interrupts.first, 'SIGINT')
  assert.equal(interrupts.exitCode, 130)
  assert.equal(state.atOnce, 0)
  source.emit('SIGTERM')
  assert.equal(state.atOnce, 1)
})

test('Ctrl-C that reaches launcher and child counts once, in either order; the next one counts again', () => {
  for (const order of [
    ['direct', 'passed'],
    ['passed', 'direct'],
  ]) {
    const { source, state } = attached()
    const send = (way: string) =>
      way === 'direct' ? source.emit('SIGINT') : source.emit('message', { signal: 'SIGINT' })
    for (const way of order) send(way)
    assert.equal(state.atOnce, 0)
    for (const way of order) send(way)
    assert.equal(state.atOnce, 1)
  }
})

test('two signals that only the launcher received count as two', () => {
  const { source, interrupts, state } = attached()
  source.emit('message', { signal: 'SIGTERM' })
  assert.equal(interrupts.first, 'SIGTERM')
  assert.equal(interrupts.exitCode, 143)
  source.emit('message', { signal: 'SIGTERM' })
  assert.equal(state.atOnce, 1)
})

test('unrelated IPC messages are ignored', () => {
  const { source, interrupts } = attached()
  for (const message of [null, 'x', 5, {}, { signal: 'SIGKILL' }]) source.emit('message', message)
  assert.equal(interrupts.signal.aborted, false)
})

test("the launcher's exit counts as SIGTERM, unless there was an earlier signal", () => {
  const { source, interrupts } = attached()
  source.emit('disconnect')
  assert.equal(interrupts.first, 'SIGTERM')
  const second = attached()
  second.source.emit('SIGINT')
  second.source.emit('disconnect')
  assert.equal(second.state.atOnce, 0)
  assert.equal(second.interrupts.first, 'SIGINT')
})

test("under npm one repetition of the first signal is npm's own, unless it comes much later", () => {
  for (const [times, stops] of [
    [[1, 5], 0],
    [[1, 5, 9], 1],
    [[1, 5000], 1],
  ] as const) {
    const source = new EventEmitter()
    let nowMs = 0
    let count = 0
    new Interrupts().attach(
      source,
      () => count++,
      () => nowMs,
    )
    for (nowMs of times) source.emit('SIGINT')
    assert.equal(count, stops)
  }
})

test('a command that ignores a hangup stops when npx ends, unless a hangup follows in the same turn', async () => {
  for (const isHungUp of [true, false]) {
    const { source, interrupts } = attached()
    interrupts.outliveLogout(true)
    interrupts.abandon()
    if (isHungUp) source.emit('SIGHUP')
    await nextTurn()
    assert.equal(interrupts.signal.aborted, !isHungUp)
  }
})
