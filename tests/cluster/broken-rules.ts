/**
 * Ways to break the rules of docs/decisions/replication.md, each of which the simulation must catch.
 * They rewrite source text as it is loaded, so production code has no switch for them.
 */

import assert from 'node:assert/strict'
import { registerHooks } from 'node:module'

export type Edit = readonly [file: string, from: string, to: string]

export const brokenRules: Readonly<Record<string, readonly Edit[]>> = {
  '1-epoch-reused': [
    ['member/src/election.ts', 'record.epoch + 1', 'record.epoch + Object.keys(change).length'],
    ['core/epochs.ts', 'offered.epoch > current.epoch', 'offered.epoch >= current.epoch'],
  ],
  '2-fence-admits-old-epochs': [['core/epochs.ts', 'offered.epoch > current.epoch', 'true']],
  '2-append-of-any-election': [
    ['replication/src/replica.ts', 'following?.election !== election', 'following === undefined'],
  ],
  '3-leader-by-preference': [
    ['core/epochs.ts', 'compareEntries(b, a) || ', ''],
    ['core/epochs.ts', ' && wins(head)', ''],
  ],
  '4-cut-by-length': [
    ['core/epochs.ts', 'end(leader), end(follower)', 'shared === leader.length ? head : leader.at(-1).start - 1'],
  ],
  '5-commit-on-a-minority': [['core/progress.ts', 'Math.min(onQuorum, ', 'Math.min(']],
  '5-acknowledge-before-sync': [
    [
      'replication/src/replica.ts',
      'await log.sync()\n      if (following',
      'log.sync().catch(() => {})\n      if (following',
    ],
    ['replication/src/replica.ts', 'return log.durable', 'return log.head'],
  ],
  '5-follower-shows-too-much': [
    ['replication/src/replica.ts', 'Math.min(committed, log.durable)', 'Math.min(committed + 1, log.durable)'],
  ],
  '6-no-joint-set': [['replica-change.ts', 'change: { next }', 'change: { members: next, forming: false }']],
  '7-identity-survives-a-wipe': [
    ['replication/src/directory.ts', 'newId()}`, fence: unfenced, store: name', '0}`, fence: unfenced, store: name'],
  ],
  '8-read-without-confirmation': [['core/progress.ts', ' || round > this.confirmed', '']],
}

/** Breaks of docs/decisions/shards.md. */
export const brokenTransactionRules: Readonly<Record<string, readonly Edit[]>> = {
  'participant-takes-no-lock': [
    ['transactions/src/participant.ts', 'locks.acquire(message.slots, message.keys)', 'locks.acquire([])'],
    ['transactions/src/participant.ts', 'locks.inherit(part.slots)', 'locks.inherit([])'],
  ],
  'new-leader-forgets-locks': [['transactions/src/participant.ts', 'locks.inherit(part.slots)', 'locks.inherit([])']],
  'coordinator-takes-no-lock': [
    ['transactions/src/transaction.ts', 'locks.acquire(part.slots, keys)', 'locks.acquire([])'],
  ],
}

/** Breaks of key locks, rounds and checks, each with what the checks of a `--wide` history must then find. */
export const brokenWideRules: Readonly<Record<string, readonly [found: RegExp, ...Edit]>> = {
  'late-release-ends-any-round': [/not serializable/, 'src/participant.ts', '(held.part.round ?? 0) > round', 'false'],
  'writes-ignore-readers': [
    /not serializable|two records have one unique value/,
    'src/locks.ts',
    'this.#sharers.get(resource) ?? []',
    '[]',
  ],
  'ranges-are-not-locked': [
    /range empty|not serializable/,
    'src/locks.ts',
    'ranges.length > 0 ? { hasAllSlots: isOfAll, ranges }',
    'true ? undefined',
  ],
  'kept-expiry-is-read-again': [/outlived its expiry/, 'kv/src/cross-shard.ts', 'work.kept ?? []', '[]'],
  'check-ignores-locks': [
    /one unique value/,
    'src/participant.ts',
    '!this.#shard.locks.isFree(message.slots, message.keys)',
    'false',
  ],
}

/** Breaks of the protocol of docs/decisions/snapshots.md, each with what a history of snapshot-run.ts then shows. */
export const brokenSnapshotRules: Readonly<Record<string, readonly [found: RegExp, ...Edit]>> = {
  'shards-answer-separately': [
    /half a transfer|not serializable/,
    'snapshots/taker.ts',
    'revision !== undefined && revision === second.answers[i]',
    'true',
  ],
  'decisions-are-not-awaited': [/half a transfer|not serializable/, 'snapshots/gate.ts', 'this.#unapplied.add(id)', ''],
  'closed-gate-holds-no-reply': [/not serializable/, 'snapshots/gate.ts', 'owner.holdLaterReplies?.()', '() => {}'],
  'expired-gate-is-confirmed': [
    /half a transfer|not serializable/,
    'snapshots/gate.ts',
    'state.id !== id) return undefined',
    'state.id !== id) return this.#shard.store.owner.revision',
  ],
  'past-ignores-unapplied-parts': [
    /half a transfer|not serializable/,
    'snapshots/past.ts',
    'endsOfParts.get(other)?.get(id) ?? 0',
    '0',
  ],
}

/** Breaks of the Redis server's part in those rules. */
export const brokenRedisRules: Readonly<Record<string, readonly Edit[]>> = {
  'redis-ignores-locks': [['workers/lock-waits.ts', 'locks.isEmpty', 'true']],
}

/**
 * Breaks of rules 7, 9 and 10 and of the relay, each with the recovery drill that must catch it. Each edit replaces an
 * expression, so that one process can switch between them.
 */
export const brokenRecoveryGuards: Readonly<Record<string, readonly [drill: string, ...Edit]>> = {
  'damaged-tail-votes': ['a damaged tail', 'core/epochs.ts', 'voter.lost === undefined', 'true'],
  'cut-tail-is-not-recorded': [
    'a damaged tail',
    'src/directory.ts',
    'this.#noteLoss(this.#unknownEnd(tail.last.epoch))',
    'undefined',
  ],
  'quorum-counts-as-everyone': [
    'a damaged tail',
    'core/epochs.ts',
    'hasEveryCopy && voters.every((voter) => compareEntries(candidate, voter) >= 0)',
    'true',
  ],
  'torn-tails-block-everyone': [
    'every tail is torn',
    'core/epochs.ts',
    'hasEveryCopy && voters.every((voter) => compareEntries(candidate, voter) >= 0)',
    'false',
  ],
  'former-leader-is-not-trusted': [
    'a torn follower and its former leader',
    'src/replica.ts',
    'last.epoch === this.#ledEpoch',
    'false',
  ],
  'doubt-never-ends': [
    'a torn follower that has caught up',
    'src/directory.ts',
    'compareEntries(limit, this.lost) < 0',
    'false',
  ],
  'hole-is-cut-at-once': ['a hole before', 'src/directory.ts', '!mayCut', 'false'],
  'commit-mark-stays-behind': [
    'one batch is damaged twice',
    'src/replica.ts',
    'this.store.log.markCommitted()',
    'undefined',
  ],
  'log-is-not-patched': [
    'one bit on each replica',
    'damaged-store.ts',
    'patchLog(storage.disk, this.#log, fetch)',
    '0',
  ],
  'header-is-not-restored': [
    'the only replica with sound',
    'replication/patch.ts',
    'gap?.lostHeader === undefined',
    'true',
  ],
  'hidden-end-is-ignored': ['a lost header hides', 'core/epochs.ts', '!head.isEndHidden', 'true'],
  'end-stays-hidden': ['a lost header that no voter', 'damaged-store.ts', '!this.#isBeyondHelp', 'true'],
  'any-batch-fills-a-hole': ['a hole is not filled', 'replication/patch.ts', '!isSame(copy, head.epoch)', 'false'],
  'damaged-replica-is-elected': [
    'a record is damaged everywhere',
    'core/epochs.ts',
    'head.damage === undefined',
    'true',
  ],
  'compacted-data-is-not-patched': [
    'one bit in the compacted data',
    'damaged-store.ts',
    'patchSorted(storage.disk, this.#sortedDamage, records)',
    '0',
  ],
  'any-record-fills-a-gap': [
    'one bit in the compacted data',
    'patch-sorted.ts',
    'checksum !== remains.words[0]',
    'false',
  ],
  'no-catching-up-with-damage': [
    'a damaged replica that is ahead',
    'src/replica.ts',
    'catchUp(this.store.log, head, this.#context.call)',
    'undefined',
  ],
  'catching-up-keeps-stale-entries': [
    'a damaged replica that is ahead',
    'catch-up.ts',
    'theirs.epoch !== epochAt(epochs, position)',
    'false',
  ],
  'store-set-aside-is-ignored': [
    'a store that lost its identity',
    'core/epochs.ts',
    'nodeOf(replica) === nodeOf(voter) && lost === undefined',
    'nodeOf(replica) === nodeOf(voter)',
  ],
  'salvaged-copy-fills-holes': ['a forced recovery is interrupted', 'src/replica.ts', 'replica !== this.id', 'false'],
  'forced-from-any-copy': ['a record is damaged everywhere', 'admin/forced.ts', 'compareEntries(b.head, a.head)', '0'],
  'forced-deletes-copies': [
    'a record is damaged everywhere',
    'src/replica.ts',
    'this.#predates(fence.forcedAt)',
    'false',
  ],
  'forced-before-repair': ['nothing is forced', 'admin/recover.ts', 'waiting.includes(nodeOf(id))', 'false'],
  'full-follower-is-flooded': ['a leader with a full disk', 'src/sender.ts', 'this.#pausedTicks === 0', 'true'],
  'leader-stays-unrecorded': ['a restored record lacks', 'src/supervisor.ts', 'record.leader === undefined', 'false'],
  'contested-epoch-stays': ['an epoch is issued twice', 'src/supervisor.ts', 'leader.isEpochContested', 'false'],
  'unfillable-hole-blocks-everyone': [
    'the only copy of a batch',
    'damaged-store.ts',
    'this.#usableEnd ?? this.#end',
    'this.#end',
  ],
  'stranded-batches-are-deleted': [
    'the only copy of a batch',
    'src/replica.ts',
    'damaged?.hasStrandedBatches',
    'false',
  ],
  'full-leader-stays': [
    'a leader with a full disk',
    'src/supervisor.ts',
    'this.#obstacleTicks > obstacleTicks',
    'false',
  ],
  'full-node-is-preferred': ['a leader with a full disk', 'src/supervisor.ts', 'sound.includes(node)', 'true'],
  'full-nodes-take-turns': [
    'most disks are full',
    'src/supervisor.ts',
    'isQuorum(record, fitVoters)',
    'fit.length > 0',
  ],
  'obstacle-wins-elections': ['a leader that cannot call', 'core/epochs.ts', 'obstacle === undefined', 'true'],
  'inbound-links-are-not-checked': [
    'a leader that cannot be called',
    'peer-watch.ts',
    'uncalled?.includes(peers.name.node!)',
    'false',
  ],
  'coordinator-is-not-relayed': ['a node without the coordinator', 'src/relay.ts', 'others.length === 0', 'true'],
}

/** Call before the cluster's code is imported. Returns a function that breaks one guard and restores the others. */
export function prepareGuards(
  guards: Readonly<Record<string, readonly [unknown, ...Edit]>> = brokenRecoveryGuards,
): (name: string | undefined) => void {
  const edits = Object.entries(guards).map(
    ([name, [, file, from, to]]): Edit => [file, from, `(globalThis.brokenGuard === '${name}' ? ${to} : ${from})`],
  )
  applyOnLoad(edits)
  return (name) => void Object.assign(globalThis, { brokenGuard: name })
}

/** Call before the cluster's code is imported. */
export function breakRule(name: string): void {
  const wide = Object.entries({ ...brokenWideRules, ...brokenSnapshotRules }).map(
    ([rule, [, ...edit]]): [string, Edit[]] => [rule, [edit]],
  )
  const rules = { ...brokenRules, ...brokenTransactionRules, ...brokenRedisRules, ...Object.fromEntries(wide) }
  const edits = rules[name]
  assert.ok(edits, `--break must be one of ${Object.keys(rules).join(', ')}`)
  applyOnLoad(edits)
}

function applyOnLoad(edits: readonly Edit[]): void {
  // Bundles would bypass the hook.
  delete process.env.TEST_BUNDLES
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
