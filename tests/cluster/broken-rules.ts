/**
 * Ways to break the rules of docs/decisions/replication.md, each of which the simulation must catch.
 * They rewrite source text as it is loaded, so production code has no switch for them.
 */

import assert from 'node:assert/strict'
import { registerHooks } from 'node:module'

type Edit = readonly [file: string, from: string, to: string]

export const brokenRules: Readonly<Record<string, readonly Edit[]>> = {
  '1-epoch-reused': [
    ['member/src/election.ts', 'record.epoch + 1', 'record.epoch + Object.keys(change).length'],
    ['core/epochs.ts', 'offered.epoch > current.epoch', 'offered.epoch >= current.epoch'],
  ],
  '2-fence-admits-old-epochs': [['core/epochs.ts', 'offered.epoch > current.epoch', 'true']],
  '3-leader-by-preference': [['core/epochs.ts', 'byProgress(a, b) || ', '']],
  '4-cut-by-length': [
    ['core/epochs.ts', 'end(leader), end(follower)', 'shared === leader.length ? head : leader.at(-1).start - 1'],
  ],
  '5-commit-on-a-minority': [['core/progress.ts', 'Math.min(onQuorum, ', 'Math.min(']],
  '5-acknowledge-before-sync': [
    ['replication/src/replica.ts', 'await following.sync()', 'following.sync().catch(() => {})'],
    ['replication/src/replica.ts', 'return log.durable', 'return log.head'],
  ],
  '6-no-joint-set': [['replica-change.ts', 'change: { next }', 'change: { members: next, forming: false }']],
  '7-identity-survives-a-wipe': [['replication/src/directory.ts', 'newId()}`, fence', '0}`, fence']],
  '8-read-without-confirmation': [['core/progress.ts', ' || round > confirmed', '']],
}

/** Breaks of docs/decisions/cross-shard-transactions.md, for the simulation with --transactions. */
export const brokenTransactionRules: Readonly<Record<string, readonly Edit[]>> = {
  'participant-takes-no-lock': [
    ['transactions/src/participant.ts', 'locks.acquire(message.slots)', 'locks.acquire([])'],
    ['transactions/src/participant.ts', 'locks.take(part.slots)', 'locks.take([])'],
  ],
  'new-leader-forgets-locks': [['transactions/src/participant.ts', 'locks.take(part.slots)', 'locks.take([])']],
  'coordinator-takes-no-lock': [['transactions/src/coordinator.ts', 'locks.acquire(part.slots)', 'locks.acquire([])']],
}

/** Call before the cluster's code is imported. */
export function breakRule(name: string): void {
  const rules = { ...brokenRules, ...brokenTransactionRules }
  const edits = rules[name]
  assert.ok(edits, `--break must be one of ${Object.keys(rules).join(', ')}`)
  registerHooks({
    load(url, context, nextLoad) {
      const loaded = nextLoad(url, context)
      for (const [file, from, to] of edits.filter(([file]) => url.endsWith(file))) {
        assert.ok(String(loaded.source).includes(from), `${file} no longer contains ${from}`)
        loaded.source = String(loaded.source).replace(from, to)
      }
      return loaded
    },
  })
}
