/**
 * Each guard against restored coordinators, wrong clocks, sick nodes and stale reads under a lease, when it is removed, fails a scenario.
 * The switches are written into the source as it is loaded, so production code has none.
 */

import assert from 'node:assert/strict'
import { registerHooks } from 'node:module'
import { test } from 'node:test'
import { stripVTControlCharacters } from 'node:util'

type Guard = readonly [scenario: string, failure: RegExp, file: string, expression: string, whenBroken: string]

const expiredEarly = /\+ \[\].*- +'session'/s
const readAtOnce = /'present' !== 'waits'/
const staleLease = /holds a lease for epoch \d+ although epoch \d+ has a leader/

const guards: Readonly<Record<string, Guard>> = {
  'records go back': [
    'a change of users',
    /\+ 'old password'/,
    'coordination/src/metadata.ts',
    'this.#remembered !== undefined',
    'false',
  ],
  'recovery ignores the logs': [
    'found in the logs',
    /does not heal.*?"health":"unavailable"/,
    'restore-records.ts',
    'ownership?.has(shard)',
    'false',
  ],
  'recovery keeps an election that no quorum entered': [
    'whose epoch is issued again',
    /does not heal.*?"health":"unavailable"/,
    'admin/recover.ts',
    'Number(b.hasLeader) - Number(a.hasLeader)',
    '0',
  ],
  'status ignores slots': [
    'found in the logs',
    /\+ +'degraded'.*- +'unavailable'/s,
    'admin/status.ts',
    'isStuck || lastServed < last',
    'false',
  ],
  'a parent thaws without asking': [
    'missed the publication',
    /two shards own the slots/,
    'splitter.ts',
    'await this.#isUnpublished(freeze, record)',
    'true',
  ],
  'a freeze is taken for another split': [
    'that was frozen',
    /does not heal.*?"health":"moving"/,
    'admin/splits.ts',
    'split?.child === child && split.first === first',
    'split?.child === child',
  ],
  'a copy is taken for another split': [
    'that was copying',
    /replicas differ/,
    'split/copy.ts',
    'this.#readMarker()?.first',
    'undefined',
  ],
  'a jump reaches the stores': ['jumps by 28800000', expiredEarly, 'guarded-clock.ts', 'this.#offsetMs !== 0', 'false'],
  'a wrong clock leads': [
    'jumps by 28800000',
    /not to be reference-equal.*Machine/s,
    'node-health.ts',
    'clockProblem(storeClock)',
    'undefined',
  ],
  'an unchecked clock leads': [
    'cannot compare its clock',
    expiredEarly,
    'member/src/node.ts',
    'this.#checkClock(shard)',
    'undefined',
  ],
  'a follower keeps a wrong time': [
    'starts first with a wrong clock',
    expiredEarly,
    'steady-clock.ts',
    'this.#newest = 0',
    'undefined',
  ],
  'a sick node starts elections': [
    'a short pause of its leader',
    /^3 !== 2$/m,
    'src/supervisor.ts',
    'deputies.some((node) => node !== this.#context.node)',
    'false',
  ],
  'a restart does not wait for the preferred leader': [
    'the preferred leaders',
    /^4 !== 3$/m,
    'src/supervisor.ts',
    '!this.#hasHadLeader',
    'false',
  ],
  'a failed sync counts later': [
    'a follower whose sync has failed',
    /shard 0 has no reachable leader/,
    'log/src/log-writer.ts',
    'rewriteTail(this.#log, tail, isBlocking)',
    'undefined',
  ],
  'a lease never ends': ['until its lease ends', readAtOnce, 'core/lease.ts', 'nowMs < this.#endsAtMs', 'true'],
  'a read needs no lease': [
    'until its lease ends',
    readAtOnce,
    'shard/src/steps.ts',
    'owner.isCurrent === true',
    'true',
  ],
  'a lease covers uncommitted keys': [
    'until its lease ends',
    readAtOnce,
    'shard/src/steps.ts',
    'owner.uncommittedAccesses === mark',
    'true',
  ],
  'a lease needs no confirmation': ['a slow leader', staleLease, 'core/lease.ts', 'rounds[0].round <= round', 'true'],
  'a lease has no margin for drift': ['a slow leader', staleLease, 'core/lease.ts', 'leaseShare * holdMs', 'holdMs'],
  'followers vote at once': [
    'a slow leader',
    staleLease,
    'src/replica.ts',
    'this.#hold.waitOut(this.#directory.holdMs)',
    '0',
  ],
  'a hold is not renewed': ['a slow leader', staleLease, 'src/replica.ts', 'this.#hold.noteConfirmation()', '0'],
  'a lease stops during suspension': [
    'while it is suspended',
    staleLease,
    'src/leader.ts',
    'this.#context.clock.sinceBoot!()',
    'this.#context.clock.monotonic()',
  ],
  'a lease runs from the confirmation': [
    'confirmations reach',
    staleLease,
    'src/leader.ts',
    'progress.acknowledge(replica, durable, round)',
    '(progress.acknowledge(replica, durable, round), round > 0 && this.#lease?.startRound(round, this.#nowMs), round > 0 && this.#lease?.confirm(Infinity))',
  ],
  'a restart ends a hold': [
    'confirmed the lease restarts',
    staleLease,
    'vote-hold.ts',
    'clock.monotonic()',
    '-Infinity',
  ],
  'a hold is not stored': [
    'confirmed the lease restarts',
    staleLease,
    'src/directory.ts',
    'this.#save({ ...this.#state, holdMs })',
    'Object.defineProperty(this, "holdMs", { value: holdMs, configurable: true })',
  ],
  'any release ends a hold': [
    'arrives late',
    staleLease,
    'src/replica.ts',
    'election === this.#directory.fence.election',
    'true',
  ],
  'a handover releases before the lease ends': [
    'middle of a handover',
    staleLease,
    'src/replica.ts',
    'host.drain(shard)',
    '(leader.senders.forEach((_, node) => this.#context.call(node, "release", leader.fence.election).catch(() => {})), host.drain(shard))',
  ],
  'a handover does not release': [
    'do not wait it out',
    /leaves the shard without a leader/,
    'src/replica.ts',
    'this.#hold.release()',
    '0',
  ],
  'a heartbeat confirms the shards that were refused': [
    'a merged heartbeat',
    staleLease,
    'src/heartbeats.ts',
    '!refused.includes(beat.shard)',
    'true',
  ],
  'a heartbeat confirms any election': [
    'a merged heartbeat',
    staleLease,
    'src/heartbeats.ts',
    'this.#options.replica(shard).append(election, 0, undefined, isDormant)',
    'this.#options.replica(shard).append(this.#options.replica(shard).election, 0).catch(() => 0)',
  ],
  'a split leaves reads local': ['a change of slots', readAtOnce, 'hosted-shard.ts', 'store.owner.holdReads()', '0'],
}

registerHooks({
  load(url, context, nextLoad) {
    const loaded = nextLoad(url, context)
    for (const [name, [, , file, from, to]] of Object.entries(guards).filter(([, [, , file]]) => url.endsWith(file))) {
      assert.ok(String(loaded.source).includes(from), `${file} no longer contains ${from}`)
      // A statement that began with a parenthesis would continue the one before it.
      loaded.source = String(loaded.source).replace(
        from,
        `Array.of(globalThis.brokenGuard === '${name}' ? ${to} : ${from})[0]`,
      )
    }
    return loaded
  },
})
await Promise.all([
  import('./clocks-suite.ts'),
  import('./failed-syncs-suite.ts'),
  import('./health-suite.ts'),
  import('./leases-suite.ts'),
  import('./restores-suite.ts'),
])
const { scenarios } = await import('./scenario-suite.ts')

function run(title: string, brokenGuard: string | undefined): Promise<void> {
  const [[, scenario]] = [...scenarios].filter(([name]) => name.includes(title))
  Object.assign(globalThis, { brokenGuard })
  return scenario()
}

for (const [name, [title, failure]] of Object.entries(guards)) {
  test(`canary: ${name}`, async () => {
    const cause = await run(title, name).then(
      () => 'nothing failed',
      (error: Error) => String(error.cause),
    )
    assert.match(stripVTControlCharacters(cause), failure)
  })
}

test('with no guard removed, the rewritten code passes', () => run('starts first with a wrong clock', undefined))
