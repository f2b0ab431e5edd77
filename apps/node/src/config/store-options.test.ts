/** The options that a configuration gives to an object store. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from './load.ts'
import { s3Options } from './store-options.ts'

test('the options of S3 have the addressing only if it is set', () => {
  const args = { text: () => undefined, overrides: () => [] }
  const chosen = [undefined, 'host'].map((value) => {
    const env = { ORBIT_PERSISTENCE_S3_ADDRESSING: value }
    return 'addressing' in s3Options(loadConfig({ env, folder: import.meta.dirname, args }))
  })
  assert.deepEqual(chosen, [false, true])
})
