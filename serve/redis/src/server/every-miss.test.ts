/**
 * A command means the same wherever it misses. Every command that can miss runs once on data in memory, and then once for
 * each of its reads, with that read on disk. It does so alone, in a transaction, in a script and in a pipeline, beside a
 * subscriber, a blocked client and a watching client. All that any of them can observe must be equal.
 *
 * The commands come from the table, and their samples from their syntax. One without a sample that succeeds fails the test.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { injectMisses } from '@orbitkv/engine/suite'
import { allCommands } from '../commands/index.ts'
import type { Command } from '../core/command.ts'
import { RandomCommands } from './random-commands-suite.ts'
import { encode, startTestServer } from './server-suite.ts'

type Words = readonly (string | number)[]

const keys = ['a', 'b', 'c', 'd', '{a}e']
const wordsOf = (line: string): Words => line.split(' ')
/** What `a` and `b` hold, by the group of the command. The key `c` is a string, and the others are missing. */
const contents: Readonly<Record<string, readonly string[]>> = {
  generic: ['RPUSH KEY x y 1 2', 'PEXPIRE KEY 5000000'],
  string: ['SET KEY 12', 'PEXPIRE KEY 5000000'],
  hash: ['HSET KEY x 1 y 2'],
  list: ['RPUSH KEY x y 1 2'],
  set: ['SADD KEY x y 1'],
  'sorted-set': ['ZADD KEY 1 x 2 y 3 z'],
  geo: ['GEOADD KEY 13.4 38.1 x 13.5 38.2 y'],
  hyperloglog: ['PFADD KEY x y'],
  stream: ['XADD KEY 1-1 x 1', 'XADD KEY 2 y 2', 'XGROUP CREATE KEY g 0', 'XREADGROUP GROUP g x COUNT 1 STREAMS KEY >'],
}
/** For the commands whose valid arguments are rarely guessed. */
const written: Readonly<Record<string, string>> = {
  evalsha: 'EVALSHA SHA 1 a',
  evalsha_ro: 'EVALSHA_RO SHA 1 a',
  exec: 'PING',
  'orbit.range': 'ORBIT.RANGE - +',
  'orbit.txn': 'ORBIT.TXN 1 d 0 3 SET d x 2 GET a',
  restore: 'RESTORE d 0 PAYLOAD',
  'restore-asking': 'RESTORE-ASKING d 0 PAYLOAD',
  sort: 'SORT a ALPHA BY * GET * STORE d',
  sort_ro: 'SORT_RO a ALPHA BY * GET *',
  watch: 'WATCH a b',
  xsetid: 'XSETID a 9-9',
}
/** Their replies show counters, revisions or random choices, so only their effects are compared. */
const varying = /rand|^spop|^info|^time$|^memory|^orbit\.|^object\|(idle|freq)/
/** The set of elements that they remove is random too. */
const randomEffects = /^spop/
/** They need a cluster, a setting or a file that this server lacks. Their refusals are compared. */
const refused = /^(cluster\||object\|freq|fcall|function|migrate|pfdebug|pfselftest)/

const commands = [...allCommands().values()]
  .flatMap((command) => [command, ...(command.byName?.values() ?? [])])
  .filter((command) => command.run !== undefined && command.isRestartable)
const readScript = "return redis.call('GET', KEYS[1])"
const stateScript = `local state = {}
  for i, key in ipairs(KEYS) do state[i] = {redis.call('DUMP', key), redis.call('PTTL', key)} end
  return state`

const settings: Readonly<Record<string, (words: Words) => Words[]>> = {
  alone: (words) => [words],
  'in a transaction': (words) => [['MULTI'], ['INCR', 'c'], words, ['GET', 'c'], ['EXEC']],
  'in a script': (words) => [['EVAL', "redis.call('INCR', 'c') return redis.pcall(unpack(ARGV))", 0, ...words]],
  'in a pipeline, after a WATCH': (words) => [['WATCH', '{a}e'], words, ['INCR', 'c']],
}

async function startScene() {
  const server = await startTestServer({ durability: 'none' })
  const nowMs = server.clock.now()
  server.clock.now = () => nowMs
  const injected = injectMisses(server.store, { seed: 1, share: 0, clock: server.clock, delayMsMax: 0.05 })
  const [client, other, blocked, subscriber] = await Promise.all(Array.from({ length: 4 }, () => server.connect()))
  await subscriber.say('CONFIG SET notify-keyspace-events KEAmn\r\nPSUBSCRIBE *\r\n')
  const blockedId = (await blocked.call('CLIENT', 'ID')).slice(1, -2)
  const placeholders: Record<string, string> = {
    SHA: (await other.call('SCRIPT', 'LOAD', readScript)).split('\r\n')[1],
    PAYLOAD: (await other.say('SET a 1\r\nDUMP a\r\n')).replace(/^\+OK\r\n\$\d+\r\n/, '').slice(0, -2),
  }
  const send = (to: typeof client, lines: readonly Words[]) => to.say(lines.map(encode).join(''), 8)

  /** Runs the lines on fresh data. With `missAt`, that read and those during its load miss. */
  async function observe({ group }: Command, lines: readonly Words[], missAt?: number) {
    const fills = ['a', 'b'].flatMap((key) =>
      (contents[group] ?? contents.string).map((one) => one.replace('KEY', key)),
    )
    await send(other, [['UNWATCH'], ...['FLUSHALL', ...fills, 'SET c 5', 'WATCH a d'].map(wordsOf)])
    await send(blocked, [['BLPOP', 'd', 0]])
    subscriber.received = ''
    const missesBefore = injected.count
    injected.readsUntilMiss = missAt
    const replies = await send(
      client,
      lines.map((words) => words.map((word) => placeholders[word] ?? word)),
    )
    injected.readsUntilMiss = undefined
    const seen = {
      events: subscriber.received,
      woken: blocked.received,
      data: await send(other, [['MULTI'], ['EXEC'], ['EVAL', stateScript, keys.length, ...keys], ['DBSIZE']]),
      // The connection's database, and whether it watches `a` and `b` as keys that exist.
      session:
        (await send(other, [['DEL', 'a', 'b']])) +
        (await send(client, ['MULTI', 'DBSIZE', 'EXEC', 'SELECT 0'].map(wordsOf))),
    }
    await send(other, [['CLIENT', 'UNBLOCK', blockedId]])
    return { replies, seen, hasMissed: injected.count > missesBefore }
  }

  /** The first generated sample that succeeds and finds data, or else one that succeeds. */
  async function sampleOf(command: Command): Promise<Words> {
    if (command.fullName in written) return wordsOf(written[command.fullName])
    const generator = new RandomCommands(new Random(1), ({ fullName }) => fullName === command.fullName)
    let found: Words | undefined
    for (let tries = 0; tries < (found === undefined ? 400 : 12); tries++) {
      const words = generator.next()
      if (refused.test(command.fullName)) return words
      if (command.keys !== undefined && !words.includes('a') && !words.includes('b')) continue
      const { replies } = await observe(command, [words])
      if (replies === '' || replies.startsWith('-')) continue
      if (!/^(:0|\*0|[$*]-1)\r/.test(replies)) return words
      found ??= words
    }
    return found ?? assert.fail(`add a sample of ${command.fullName} to \`written\``)
  }

  return { observe, sampleOf, close: () => server.close() }
}

for (const [group, members] of Map.groupBy(commands, (command) => command.group)) {
  test(`${group}: no command depends on which of its reads miss`, async (t) => {
    const { observe, sampleOf, close } = await startScene()
    t.after(close)
    let misses = 0
    for (const command of members) {
      const sample = await sampleOf(command)
      for (const [setting, linesOf] of Object.entries(settings)) {
        const warm = await observe(command, linesOf(sample))
        for (let read = 0; ; read++, misses++) {
          const cold = await observe(command, linesOf(sample), read)
          if (!cold.hasMissed) break
          const what = `${sample.join(' ')} ${setting}, with a miss at read ${read}`
          if (!varying.test(command.fullName)) assert.equal(cold.replies, warm.replies, what)
          if (!randomEffects.test(command.fullName)) assert.deepEqual(cold.seen, warm.seen, what)
        }
      }
    }
    assert.ok(misses >= members.length, `${misses} misses`)
  })
}
