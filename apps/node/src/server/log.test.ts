/** Log lines in text and JSON. Each is one line, even for a multi-line error. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { defineErrors } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { differences, schemas } from '../cli/schemas.ts'
import { plain } from '../styles.ts'
import { type LogFormat, makeLogger } from './log.ts'

function logger(format: LogFormat, debug = false) {
  const lines: string[] = []
  const notes = { styles: plain, line: (text: string) => void lines.push(text) }
  return { lines, logger: makeLogger({ notes, clock: new SimulatedClock(), format, debug }) }
}

test('text lines have the time, level, message and fields', () => {
  const { lines, logger: log } = logger('human')
  log.tell('info', 'ready', { url: 'redis://x', within: '10 s', keys: 5 })
  assert.match(lines[0], /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d\.\d{3} info {2}ready url=redis:\/\/x within="10 s" keys=5$/)
})

test('JSON lines are one document each, and errors include their code', () => {
  const { lines, logger: log } = logger('json')
  const errors = defineErrors('trial', { bad: { retry: 'no', text: 'two\nlines' } })
  log.log('error', 'it failed', errors.bad())
  const document: unknown = JSON.parse(lines[0])
  assert.deepEqual(differences(document, schemas.log.fields, true), [])
  const { code, error } = document as { code: string; error: string }
  assert.equal(code, 'trial.bad')
  assert.equal(error, 'two lines')
})

test('debug lines and stack traces appear only when enabled', () => {
  const quiet = logger('json')
  quiet.logger.log('debug', 'detail')
  assert.deepEqual(quiet.lines, [])
  const loud = logger('json', true)
  loud.logger.log('debug', 'detail', new Error('x'))
  assert.match(loud.lines[0], /"stack":"Error: x/)
})

test("a user's text cannot forge a line or drive the terminal", () => {
  const { lines, logger: log } = logger('human')
  log.tell('info', 'script: one\n2030-01-01 error two \x1b[2J', { user: 'a\x1b[31m\u202eb' })
  assert.match(lines[0], /info {2}script: one\\n2030-01-01 error two \\x1b\[2J user=a\\x1b\[31m\\u202eb$/)
})
