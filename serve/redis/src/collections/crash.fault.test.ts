/**
 * Power cuts during commands of every kind. Afterwards, the store must be in the state after some complete command, no older
 * than the last acknowledged one. After garbage collection, no orphaned element may remain.
 *
 * `ORBIT_FUZZ_SEEDS=200 npm test -- crash.fault` runs 200 seeds.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { eitherDisk } from '@orbitkv/runtime/simulated'
import { PastOwner } from '../commands/orbit/past-owner.ts'
import { RandomCommands } from '../server/random-commands-suite.ts'
import { encode, startTestServer, type TestServer } from '../server/server-suite.ts'
import { contentsOf } from './contents-suite.ts'

const fresh = Number(process.env.ORBIT_FUZZ_SEEDS ?? 4)
const modes = ['drop-all', 'keep-all', 'random', 'prefix'] as const
const cuts = 6
const commandsPerCut = 80
/**
 * Each random time to live is below this or far above it. Keys with the shorter ones may expire during the test, and
 * are not compared.
 */
const horizonMs = 600_000
/** Long enough for a command to arrive and run. */
const commandMs = 5

/** Each of these commands changes several records, so a partial write would be visible. */
function compoundOf(random: Random): (string | number)[] {
  const some = (): number => random.below(30)
  const [stream, group, consumer] = [random.pick(['s', 't']), random.pick(['g', 'h']), random.pick(['ann', 'bob'])]
  return random.pick<() => (string | number)[]>([
    () => ['RPUSH', 'list', some(), some(), some()],
    () => ['LPOP', 'list', 2],
    () => ['LTRIM', 'list', 0, 9],
    () => ['SADD', 'set', some(), some(), some()],
    () => ['SREM', 'set', some(), some()],
    () => ['ZADD', 'scores', some(), some(), some(), some()],
    () => ['ZPOPMIN', 'scores', 2],
    () => ['HSET', 'hash', some(), some(), some(), some()],
    () => ['HDEL', 'hash', some(), some()],
    () => ['SUNIONSTORE', 'set', 'set', 'copy'],
    () => ['COPY', random.pick(['set', 's', 'list']), 'copy', 'REPLACE'],
    () => ['RENAME', random.pick(['copy', 's']), random.pick(['set', 't', 'list'])],
    () => ['MSET', 'a', some(), 'b', some(), 'c', some()],
    () => ['XADD', stream, 'MAXLEN', 12, '*', 'field', some()],
    () => ['XADD', stream, 'MAXLEN', 12, '*', 'field', some()],
    () => ['XTRIM', stream, 'MAXLEN', 6],
    // Add enough entries that a later trim leaves them to the garbage collector.
    () => ['EVAL', "for i = 1, 600 do redis.call('XADD', KEYS[1], '*', 'f', i) end", 1, stream],
    () => ['XGROUP', 'CREATE', stream, group, '0', 'MKSTREAM'],
    () => ['XGROUP', 'SETID', stream, group, '0'],
    () => ['XGROUP', random.pick(['DESTROY', 'DELCONSUMER']), stream, group, consumer].slice(0, random.between(4, 5)),
    // Sometimes read so many entries that deleting the group or consumer leaves them to the garbage collector.
    () => ['XREADGROUP', 'GROUP', group, consumer, 'COUNT', random.pick([3, 900]), 'STREAMS', stream, '>'],
    () => ['XAUTOCLAIM', stream, group, consumer, 0, '-', 'COUNT', 2],
    () => ['EVAL', "redis.call('INCR','a') redis.call('LPUSH','list',1,2) redis.call('DEL','set')", 0],
    () => ['SWAPDB', 0, 1],
    () => [random.pick(['DEL', 'UNLINK']), random.pick(['list', 'set', 'scores', 'hash', 's', 't'])],
  ])()
}

for (const seed of seedsFor('redis commands and power cuts', { kept: [3], fresh })) {
  test(`no command is partially applied after a power cut, ORBIT_SEED=${seed}`, async () => {
    const random = new Random(seed)
    const anything = new RandomCommands(random, ({ isWrite, flags }) => isWrite && !flags.includes('blocking'))
    const disk = eitherDisk({ seed })
    /** The valid outcomes: the acknowledged state and every later one, each with the command that produced it. */
    let possible = new Map([['', 'nothing']])
    let acknowledgedRevision = 0
    for (let cut = 0; cut < cuts; cut++) {
      const setup = await startTestServer({ seed, disk })
      const label = `seed ${seed}, cut ${cut}`
      // Check every revision: if a command wrote two batches, a power cut could keep only the first.
      for (let revision = acknowledgedRevision; revision <= setup.store.stats().revision; revision++) {
        const known = [...possible.values()].join('\n')
        assert.ok(
          possible.has(stateOf(setup, revision)),
          `${label}: revision ${revision} is not the result of any command:\n${known}`,
        )
      }
      await setup.pass(5000)
      assert.equal(contentsOf(setup.store.owner).orphans, 0, `${label}: orphaned elements`)
      assert.deepEqual((await setup.store.verify()).faults, [], label)
      const client = await setup.connect()
      const acknowledged = random.below(commandsPerCut)
      possible = new Map()
      for (let count = 0; count < commandsPerCut; count++) {
        if (count === acknowledged) {
          acknowledgedRevision = setup.store.stats().revision
          possible.set(stateOf(setup, acknowledgedRevision), 'what was acknowledged')
          disk.holdSyncs()
        }
        const command = random.chance(3) ? anything.next() : compoundOf(random)
        client.send(encode(command))
        await setup.pass(commandMs)
        if (count >= acknowledged) possible.set(stateOf(setup), command.join(' ').slice(0, 100))
      }
      disk.crash({ mode: random.pick(modes), random })
    }
  })
}

/** The state at a revision, or the latest state, acknowledged or not. */
function stateOf({ store, clock }: TestServer, revision?: number): string {
  const { owner } = store
  const time = clock.now()
  owner.beginTurn()
  const view = revision === undefined ? owner : new PastOwner(owner, { revision, time })
  return [...contentsOf(view, time + horizonMs).keys].map((entry) => entry.join(': ')).join('\n')
}
