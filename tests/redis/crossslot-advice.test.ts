/** A program that was written for one Redis, on two workers with the default settings. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { startTestWorkers } from '@orbitkv/redis/simulation-suite'

test('the operator learns which setting avoids CROSSSLOT', async (t) => {
  const workers = await startTestWorkers()
  t.after(() => workers.close())
  const reply = await (await workers.connect()).call('SUNION', workers.keyOf(0), workers.keyOf(1))
  assert.match(`${reply} ${workers.log}`, /redis\.compatible/, 'nothing names the setting')
})
