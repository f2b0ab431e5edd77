/**
 * Random command sequences from several clients, against one server and against several workers. Other clients must still
 * get prompt replies, no internal error may be logged, and every collection must be consistent at the end.
 *
 * `ORBIT_FUZZ_SEEDS=200 npm test -- random-commands` runs 200 seeds.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import type { EngineStore } from '@orbitkv/store'
import { contentsOf } from '../collections/contents-suite.ts'
import type { Command } from '../core/command.ts'
import { ReplyScanner } from '../protocol/reply-scanner.ts'
import { startTestWorkers } from '../workers/workers-suite.ts'
import { RandomCommands } from './random-commands-suite.ts'
import { encode, startTestServer, type TestClient } from './server-suite.ts'

const fresh = Number(process.env.ORBIT_FUZZ_SEEDS ?? 1)
const missShare = 0.2
const clientsMax = 4
const rounds = 200
const commandsPerRound = 20
/** CPU time, so that machine load does not matter. Only a hang exceeds it. */
const roundMicrosMax = 5_000_000

/** Commands that may legitimately pause or disconnect the observing clients. */
const excluded = /^(client\|(pause|kill)|acl\|(setuser|deluser|load)|config\|set|debug|shutdown)$/
const isIncluded = ({ fullName }: Command): boolean => !excluded.test(fullName)

/** Commands that have no reply, reply late, or close the connection. */
const unanswered =
  /^(client\|reply|quit|auth|hello|reset|xread|xreadgroup|wait|waitaof|monitor|orbit\.watch|.*subscribe)$/
const isAnswered = (command: Command): boolean =>
  isIncluded(command) && !unanswered.test(command.fullName) && !command.flags.includes('blocking')

/** The system under test: one server, or several workers. */
interface Subject {
  readonly stores: readonly EngineStore[]
  connect(): Promise<TestClient>
  pass(ms: number): Promise<void>
  close(): Promise<void>
  /** The internal errors that were logged. */
  faults(): readonly unknown[]
}

async function oneServer(seed: number): Promise<Subject> {
  const setup = await startTestServer({ seed, durability: 'none', missShare })
  const { close, connect, log, pass, store } = setup
  return { stores: [store], connect, pass, close, faults: () => log.filter(({ level }) => level === 'error') }
}

async function threeWorkers(seed: number): Promise<Subject> {
  const workers = await startTestWorkers({ seed, workers: 3, shards: 4, durability: 'none', missShare })
  const { close, connect, log, pass, stores } = workers
  const random = new Random(seed)
  return {
    stores,
    connect: () => connect(random.below(3)),
    pass,
    close,
    faults: () => log.filter((line) => line.startsWith('error')),
  }
}

for (const [name, start] of Object.entries({ 'one server': oneServer, 'three workers': threeWorkers })) {
  for (const seed of seedsFor(`redis random commands, ${name}`, { kept: [], fresh })) {
    test(`${name}: random commands neither crash nor stall it, ORBIT_SEED=${seed}`, async () => {
      const random = new Random(seed)
      const subject = await start(seed)
      const steady = await subject.connect()
      await sendRandom(random, subject, steady, `seed ${seed}`)
      await subject.pass(3000)
      for (const store of subject.stores) {
        assert.equal(contentsOf(store.owner).orphans, 0, 'orphaned elements')
        assert.deepEqual((await store.verify()).faults, [])
      }
      await subject.close()
    })
  }
}

for (const [name, start] of Object.entries({ 'one server': oneServer, 'three workers': threeWorkers })) {
  for (const seed of seedsFor(`redis replies, ${name}`, { kept: [], fresh })) {
    test(`${name}: every command has one reply, ORBIT_SEED=${seed}`, async () => {
      const subject = await start(seed)
      const client = await subject.connect()
      const commands = new RandomCommands(new Random(seed), isAnswered)
      for (let round = 0; round < rounds; round++) {
        const sent = Array.from({ length: commandsPerRound }, () => commands.next())
        const received = await client.say(sent.map(encode).join(''), 50)
        assert.equal(countReplies(received), sent.length, `seed ${seed}, round ${round}: ${JSON.stringify(sent)}`)
      }
      await subject.close()
    })
  }
}

for (const seed of seedsFor('redis replies, a failed disk', { kept: [], fresh })) {
  test(`under disk faults, each command is answered or its connection is closed, ORBIT_SEED=${seed}`, async () => {
    const random = new Random(seed)
    const workers = await startTestWorkers({ seed, workers: 3, shards: 4 })
    const commands = new RandomCommands(random, isAnswered)
    const failsAt = random.below(rounds)
    let client = await workers.connect(0)
    for (let round = 0; round < rounds; round++) {
      if (round === failsAt) workers.disks[random.below(4)]?.fail({ operation: 'sync', error: 'failed' })
      const sent = Array.from({ length: commandsPerRound }, () => commands.next())
      let received = await client.say(sent.map(encode).join(''), 50)
      // A transaction on the failed shard keeps its locks, so a command may wait for one until it gets TRYAGAIN.
      if (round >= failsAt && !client.isClosed && countReplies(received) < sent.length) {
        received += await client.say('', 10_000)
        assert.match(received, /^-TRYAGAIN /m)
      }
      const told = `seed ${seed}, round ${round} of ${failsAt}: ${JSON.stringify(sent)}`
      assert.ok(client.isClosed || countReplies(received) === sent.length, told)
      if (client.isClosed || random.chance(5)) {
        client.connection.destroy()
        client = await workers.connect(random.below(3))
      }
    }
  })
}

function countReplies(text: string): number {
  const bytes = Buffer.from(text, 'latin1')
  const scanner = new ReplyScanner()
  let count = 0
  for (let at = 0; at < bytes.length; ) {
    at = scanner.scan(bytes, at, bytes.length)
    if (scanner.isDone) count++
  }
  return count
}

async function sendRandom(random: Random, subject: Subject, steady: TestClient, seed: string): Promise<void> {
  const commands = new RandomCommands(random, isIncluded)
  const clients: TestClient[] = []
  for (let round = 0; round < rounds; round++) {
    if (clients.length < clientsMax) clients.push(await subject.connect())
    const client = random.pick(clients)
    const sent = Array.from({ length: commandsPerRound }, () => commands.next())
    const told = `${seed}, round ${round}: ${JSON.stringify(sent)}`
    const before = process.cpuUsage()
    client.send(sent.map(encode).join(''))
    await subject.pass(50)
    assert.equal(await steady.call('ECHO', round), `$${String(round).length}\r\n${round}\r\n`, told)
    assert.ok(process.cpuUsage(before).user < roundMicrosMax, told)
    assert.deepEqual(subject.faults(), [], told)
    client.received = ''
    // The client may be blocked or subscribed, or may have turned replies off.
    if (client.isClosed || random.chance(3)) {
      client.connection.destroy()
      clients.splice(clients.indexOf(client), 1)
    }
  }
  for (const client of clients) client.connection.destroy()
}
