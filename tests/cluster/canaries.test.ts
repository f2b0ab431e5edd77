/** The simulation catches every broken rule, by the invariant that the rule upholds. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { brokenRedisRules, brokenRules, brokenTransactionRules } from './broken-rules.ts'
import { simulate } from './simulate-process.ts'

const lostCommit = /the leader of epoch \d+ lacks committed position/
const unlockedPart = /a new leader served without the locks of a prepared part/

/**
 * The drill or seed that catches each rule. If a change of the simulation moves a rule's seed, the later seeds run until one
 * catches it; record that one.
 */
const canaries: Readonly<Record<string, readonly [drillOrSeed: string | number, violated: RegExp]>> = {
  '1-epoch-reused': ['the leader dies', /two elections have one epoch/],
  '2-fence-admits-old-epochs': [2, /a fence only rises/],
  '3-leader-by-preference': ['a lagging replica runs the election', lostCommit],
  '4-cut-by-length': [32, /two entries committed at position|lacks committed position/],
  '5-commit-on-a-minority': ['the power fails just after an acknowledgement', lostCommit],
  '5-acknowledge-before-sync': ['the power fails just after an acknowledgement', lostCommit],
  '6-no-joint-set': ['all replicas move to nodes that have just fallen behind', lostCommit],
  '7-identity-survives-a-wipe': ['a wiped and a lagging replica meet', lostCommit],
  '8-read-without-confirmation': ['a deposed leader wakes up', /a strong read missed an acknowledged write/],
  'participant-takes-no-lock': [1, unlockedPart],
  'new-leader-forgets-locks': [1, unlockedPart],
  'coordinator-takes-no-lock': [2, /the accounts do not add up|a scan shows half a transfer/],
  'redis-ignores-locks': [3, /the history is not serializable/],
}

for (const rule of Object.keys({ ...brokenRules, ...brokenTransactionRules, ...brokenRedisRules })) {
  test(`canary: ${rule} is caught`, () => {
    const [where, violated] = canaries[rule]
    const selection =
      typeof where === 'string' ? [`--drills=${where}`, '--seeds=0'] : ['--drills=(none)', `--first=${where}`]
    const output = simulate(
      ...selection,
      ...(rule in brokenTransactionRules ? ['--transactions'] : []),
      ...(rule in brokenRedisRules ? ['--redis'] : []),
      '--break',
      rule,
    )
    assert.match(/^(seed|drill) .* failed: .*/m.exec(output)?.[0] ?? output, violated)
  })
}
