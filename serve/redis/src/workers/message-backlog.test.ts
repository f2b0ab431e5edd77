/** A burst of messages slows its publisher, and reaches every node that replies. Node a leads the key `s`. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { encode } from '../server/server-suite.ts'
import { TestCluster } from './cluster-suite.ts'

const count = 600
const text = (i: number) => `{s}<${i}>${'x'.repeat(2000)}`
const numbersIn = (received: string) => [...received.matchAll(/<(\d+)>/g)].map((match) => Number(match[1]))
const ways = {
  PUBLISH: (i: number) => encode(['PUBLISH', 'news', text(i)]),
  'a script': (i: number) => encode(['EVAL', "return redis.call('PUBLISH', 'news', ARGV[1])", 1, 's', text(i)]),
  'a transaction': (i: number) => `MULTI\r\nGET s\r\n${encode(['PUBLISH', 'news', text(i)])}EXEC\r\n`,
  'a keyspace notification': (i: number) => encode(['SET', text(i), 1]),
}

async function start(t: TestContext) {
  // Frequent cuts would grind a long transfer into single bytes.
  const cluster = await TestCluster.start(t, 1, [], 100)
  const [publisher, subscriber] = [await cluster.connect('a'), await cluster.connect('c')]
  const settings = ['notify-keyspace-events', 'E$', 'client-output-buffer-limit', 'pubsub 20000 0 0']
  assert.equal(await publisher.call('CONFIG', 'SET', ...settings), '+OK\r\n')
  await subscriber.call('SUBSCRIBE', 'news', '__keyevent@0__:set')
  await publisher.call('PUBLISH', 'other', 'hello')
  return { cluster, publisher, subscriber }
}

for (const [way, command] of Object.entries(ways)) {
  const burst = `${Array.from({ length: count }, (_, i) => command(i)).join('')}PING\r\n`
  const all = Array.from({ length: count }, (_, i) => i)

  test(`${way}: only the publisher waits for a slow node, which misses nothing`, async (t) => {
    const { cluster, publisher, subscriber } = await start(t)
    const bystander = await cluster.connect('a')
    cluster.network.part('a', 'c')
    assert.doesNotMatch(await publisher.say(burst, 1000), /PONG/)
    assert.equal(await bystander.call('LPUSH', '{s}list', 1), ':1\r\n')
    cluster.network.heal()
    await cluster.pass(3000)
    assert.match(publisher.received, /PONG/)
    assert.deepEqual(numbersIn(subscriber.received), all)
  })

  test(`${way}: a silent node does not stop the messages to the others`, async (t) => {
    const { cluster, publisher, subscriber } = await start(t)
    cluster.network.part('a', 'b')
    assert.match(await publisher.say(burst, 4000), /PONG/)
    assert.deepEqual(numbersIn(subscriber.received), all)
  })
}
