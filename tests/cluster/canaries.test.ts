/** The simulation catches every broken rule. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { brokenRules, brokenTransactionRules } from './broken-rules.ts'
import { simulate } from './simulate-process.ts'

for (const rule of Object.keys(brokenRules)) {
  test(`canary: ${rule} is caught`, () => assert.match(simulate('--break', rule), /^(seed|drill) .* failed: /m))
}

for (const rule of Object.keys(brokenTransactionRules)) {
  test(`canary: ${rule} is caught`, () =>
    assert.match(simulate('--transactions', '--break', rule), /^seed .* failed: /m))
}
