/** A short run of the fuzzer on the ordinary build of the addon. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { nativeHttp2 } from '@orbitkv/native'
import { noNativeHttp2 } from './frames-suite.ts'
import { fuzz } from './fuzz-suite.ts'

for (const seed of seedsFor('http2 fuzz', { kept: [], fresh: 1 })) {
  test(`random frames and handlers mix up no data and leak nothing, seed ${seed}`, {
    skip: noNativeHttp2,
  }, async () => {
    const { streams, dataBytes, events } = await fuzz(nativeHttp2()!, seed, 150)
    assert.ok(streams > 500 && dataBytes > 1_000_000 && events > 1000, `${streams}, ${dataBytes}, ${events}`)
  })
}
