/** The options that a configuration gives to an object store. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { loadConfig } from './load.ts'
import { s3Options } from './store-options.ts'

test('the options of S3 have the request for encryption only if it is set', () => {
  const args = { text: () => undefined, overrides: () => [] }
  const chosen = [undefined, 'true', 'false'].map((value) => {
    const env = { ORBIT_PERSISTENCE_S3_ENABLE_SERVER_SIDE_ENCRYPTION: value }
    return s3Options(loadConfig({ env, folder: import.meta.dirname, args })).enableServerSideEncryption
  })
  assert.deepEqual(chosen, [undefined, true, false])
})
