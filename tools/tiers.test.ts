/** The quick tier stays quick, and covers every package. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { recordedSeconds } from './shards.mjs'
import { findTests, isSlow } from './suite.mjs'
import { quickSecondsMax, tierOf } from './tiers.mjs'

const files = findTests({ slow: true })
const quick = files.filter((path) => tierOf(path) === 'quick')

test('the recorded times of the quick tier fit its budget', () => {
  const seconds = quick.reduce((sum, path) => sum + recordedSeconds(path), 0)
  assert.ok(seconds <= quickSecondsMax, `the quick tier takes ${seconds} recorded seconds`)
})

test('every package that has tests has some in the quick tier', () => {
  const packagesOf = (paths: string[]) =>
    new Set(paths.filter((path) => !isSlow(path) && path.includes('/src/')).map((path) => path.split('/src/')[0]))
  assert.deepEqual(packagesOf(quick), packagesOf(files))
})
