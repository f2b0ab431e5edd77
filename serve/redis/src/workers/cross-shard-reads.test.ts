/** MGET and EXISTS across shards see one state, and take no locks unless a write overlaps them. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { Router } from '@orbitkv/routing'
import { coordinate } from '@orbitkv/transactions'
import type { TestClient } from '../server/server-suite.ts'
import { TestCluster } from './cluster-suite.ts'
import { Lane } from './lane.ts'
import { slotOfText } from './routed-keys.ts'
import { startTestWorkers, type TestWorkersOptions } from './workers-suite.ts'

async function start(t: TestContext, options: TestWorkersOptions = {}) {
  const workers = await startTestWorkers(options)
  t.after(() => workers.close())
  const calls = t.mock.method(Router.prototype, 'callSlot').mock
  const keys = workers.stores.map((_, shard) => workers.keyOf(shard))
  return { workers, keys, client: await workers.connect(0), transactions: () => calls.callCount() }
}

function flat(reply: string): string {
  return reply
    .replace(/\$\d+\r\n/g, '')
    .trim()
    .replaceAll('\r\n', ' ')
}

async function ask(client: TestClient, commands: string): Promise<string> {
  return flat(await client.say(`${commands.replaceAll('; ', '\r\n')}\r\n`, 300))
}

test('a read needs no transaction, although other keys are written and deleted, and asks the only other worker once', async (t) => {
  const { workers, keys, client, transactions } = await start(t)
  const [a, b] = keys
  await ask(client, `SET ${b} 2`)
  const writer = await workers.connect(1)
  const sends = t.mock.method(Lane.prototype, 'send').mock
  assert.equal(await ask(client, `MGET ${b} ${a} ${b}`), '*3 2 $-1 2')
  assert.equal(sends.callCount(), 4)
  for (let step = 0; step < 100; step++) {
    writer.send(`SET other:${step} 1 EX 100\r\nDEL other:${step - 1}\r\n`)
    client.send(`EXISTS ${a} ${b}\r\n`)
    await workers.pass(0.05)
  }
  await workers.pass(100)
  assert.equal(client.received.match(/:1/g)?.length, 100)
  assert.equal(transactions(), 0)
})

test('a pipeline keeps its order around reads', async (t) => {
  const { keys, client } = await start(t)
  const [a, b] = keys
  const both = `MGET ${a} ${b}`
  assert.equal(
    await ask(client, `${both}; SET ${b} 1; ${both}; EXISTS ${b}; SET ${a} 2; ${both}; SELECT 1; ${both}`),
    '*2 $-1 $-1 +OK *2 $-1 1 :1 +OK *2 2 1 +OK *2 $-1 $-1',
  )
})

for (const [name, come] of Object.entries({
  'is deleted': (a: string, b: string) => [`MSET ${a} 1 ${b} 1`, `DEL ${a} ${b}`],
  'is flushed': (a: string, b: string) => [`MSET ${a} 1 ${b} 1`, 'MULTI; FLUSHDB; EXEC'],
  expires: (a: string, b: string) => [`MULTI; SET ${a} 1 PX 5000; SET ${b} 1 PX 5000; EXEC`, 'PING'],
})) {
  test(`a key that is created and ${name} between the rounds counts as changed`, async (t) => {
    const { workers, keys, client } = await start(t)
    const [writer, [create, remove]] = [await workers.connect(1), come(keys[0], keys[1])]
    // Holds back the second shard's read, and then the first one's check.
    const { send } = Lane.prototype
    const held: (() => void)[] = []
    let count = 0
    t.mock.method(Lane.prototype, 'send', function (this: Lane, ...args: Parameters<Lane['send']>) {
      if (args[2] !== undefined && ++count > 2) held.push(() => send.apply(this, args))
      else send.apply(this, args)
    })
    await ask(client, `MGET ${keys.join(' ')}`)
    await ask(writer, create)
    held.pop()!()
    await workers.pass(10)
    await ask(writer, remove)
    workers.clock.stepWall(5000)
    held.pop()!()
    await workers.pass(100)
    assert.equal(flat(client.received), '*2 $-1 $-1')
  })
}

for (const seed of seedsFor('reads across shards', { kept: [1, 2, 3, 4], fresh: 2 })) {
  test(`pipelined reads see whole writes, in their order, ORBIT_SEED=${seed}`, async (t) => {
    const random = new Random(seed)
    const options = { seed, workers: random.between(2, 3), shards: random.between(3, 4), missShare: (seed % 2) * 0.1 }
    const { workers, keys, client } = await start(t, options)
    const writer = await workers.connect(1)
    for (let round = 1; round <= 60; round++) {
      writer.send(
        random.chance(3) ? `DEL ${keys.join(' ')}\r\n` : `MSET ${keys.map((key) => `${key} ${round}`).join(' ')}\r\n`,
      )
      for (let step = 0; step < 4; step++) {
        client.send(`MGET ${keys.join(' ')}\r\n`.repeat(random.between(1, 3)))
        await workers.pass(random.below(2 ** random.below(12)) / 100)
      }
    }
    await workers.pass(60_000)
    const reads = flat(client.received)
      .split(/ ?\*\d /)
      .slice(1)
    for (const read of reads) assert.equal(new Set(read.split(' ')).size, 1, read)
    const rounds = reads.map((read) => Number.parseInt(read, 10)).filter(Boolean)
    assert.deepEqual(
      rounds,
      rounds.toSorted((a, b) => a - b),
    )
    assert.ok(reads.length >= 240 && new Set(rounds).size > 3)
  })
}

test('a transaction whose parts have plain commands, as those of older releases have, runs', async (t) => {
  const cluster = await TestCluster.start(t)
  const client = await cluster.connect('c')
  const workOf = (...words: string[]) => ({ database: 0, protocol: 2, user: undefined, commands: [words], watched: [] })
  const { host } = cluster.nodes.a
  void host.router.callSlot(slotOfText('s'), 'redis', { kind: 'exec', work: workOf('MSET', 's', '1', 't', '1') })
  await cluster.pass(300)
  void coordinate(host.shard(0)!, {
    service: 'redis',
    parts: new Map(['s', 't'].map((key, shard) => [shard, { slots: [slotOfText(key)], work: workOf('INCR', key) }])),
    acknowledgement: 'quorum',
    decide: (_, records) => {
      host.shard(0)!.store.owner.write(records!)
      return { isCommitted: true, value: undefined }
    },
  })
  await cluster.pass(300)
  assert.equal(await ask(client, 'MGET s t'), '*2 1 2')
})
