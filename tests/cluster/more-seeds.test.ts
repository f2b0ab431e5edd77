/** The seeds of the simulated cluster that follow those of simulation.test.ts. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { simulate } from './simulate-process.ts'

test('seeds 31 to 100 pass', () =>
  assert.match(simulate('--drills=no drill', '--first=31', '--seeds=70'), /^seeds 31 to 100 passed/m))
