/** The simulation catches every broken rule, by the invariant that the rule upholds. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import {
  brokenRedisRules,
  brokenRules,
  brokenSnapshotRules,
  brokenTransactionRules,
  brokenWideRules,
} from './broken-rules.ts'
import { simulate } from './simulate-process.ts'

const lostCommit = /the leader of epoch \d+ lacks committed position/
const lostWrite = /a transaction overwrote a write that broke its condition/

/** The drill that catches each rule. A drill arranges its fault, so it does not depend on what a seed draws. */
const canaries: Readonly<Record<string, readonly [drill: string, violated: RegExp]>> = {
  '1-epoch-reused': ['the leader dies', /two elections have one epoch/],
  '2-fence-admits-old-epochs': ['the messages of an old epoch', /a replica admitted an old epoch/],
  '2-append-of-any-election': ['the messages of an old epoch', /a follower confirmed a deposed leader/],
  '3-leader-by-preference': ['a lagging replica runs the election', lostCommit],
  '4-cut-by-length': ['returns after two elections', /two entries committed at position|lacks committed position/],
  '5-commit-on-a-minority': ['the power fails just after an acknowledgement', lostCommit],
  '5-acknowledge-before-sync': ['the power fails just after an acknowledgement', lostCommit],
  '5-follower-shows-too-much': ['a follower has an entry', /a follower shows an entry/],
  '6-no-joint-set': ['all replicas move to nodes that have just fallen behind', lostCommit],
  '7-identity-survives-a-wipe': ['a wiped and a lagging replica meet', lostCommit],
  '8-read-without-confirmation': ['a deposed leader wakes up', /a strong read missed an acknowledged write/],
  'participant-takes-no-lock': ['a write meets a prepared part', lostWrite],
  'new-leader-forgets-locks': ['a new leader inherits', lostWrite],
  'coordinator-takes-no-lock': ["the coordinator's part", lostWrite],
  'redis-ignores-locks': ['a Redis command meets', lostWrite],
}

for (const rule of Object.keys({ ...brokenRules, ...brokenTransactionRules, ...brokenRedisRules })) {
  test(`canary: ${rule} is caught`, () => {
    const [drill, violated] = canaries[rule]
    const output = simulate(`--drills=${drill}`, '--seeds=0', '--break', rule)
    assert.match(/^drill .* failed: .*/m.exec(output)?.[0] ?? output, violated)
  })
}

for (const [rule, [found]] of Object.entries(brokenWideRules)) {
  test(`canary: ${rule} is caught in a wide history`, () => {
    assert.match(simulate('--wide', '--seeds=30', '--break', rule), found)
  })
}

for (const [rule, [found]] of Object.entries(brokenSnapshotRules)) {
  test(`canary: ${rule} is caught in a history with snapshots`, () => {
    assert.match(simulate('--snapshots', '--seeds=30', '--break', rule), found)
  })
}
