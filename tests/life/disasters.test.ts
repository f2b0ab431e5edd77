/** Each drill passes, and fails when a fix that it guards is undone. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { prepareGuards } from '../cluster/broken-rules.ts'
import { drilledFixes } from './reverted-fixes.ts'

// Faults raise many errors, whose stacks are a good part of the run time.
Error.stackTraceLimit = 0
const revert = prepareGuards(drilledFixes)
const { disasters } = await import('./disasters.ts')

for (const [name, drill] of Object.entries(disasters)) test(name, drill)

for (const [fix, [{ drill, violation }]] of Object.entries(drilledFixes)) {
  test(`canary: ${fix} is caught`, async (t) => {
    revert(fix)
    t.after(() => revert(undefined))
    await assert.rejects(disasters[drill], violation)
  })
}
