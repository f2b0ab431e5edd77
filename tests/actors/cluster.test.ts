/** Actors on three real nodes. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { missingEtcd } from '../cluster/harness.ts'
import { runFaults } from './kills.ts'

test('an actor moves when its node is killed, and every effect happens once', { skip: missingEtcd }, async (t) => {
  assert.ok((await runFaults(t, ['kill'])) > 4)
})
