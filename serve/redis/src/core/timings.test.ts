/** Which calls of a command are timed. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { injectMisses } from '@orbitkv/engine/suite'
import { encode, startTestServer } from '../server/server-suite.ts'

test('a command whose cost scales with its arguments is sampled, but always timed with many arguments', async () => {
  const setup = await startTestServer()
  const client = await setup.connect()
  /** The number of calls in the histogram: its last cumulative count. */
  const accounted = async (): Promise<number> =>
    Number(/:(\d+)\r\n$/.exec(await client.call('LATENCY', 'HISTOGRAM', 'hset'))?.[1])
  const small = encode(['HSET', 'h', 'f', 'v'])
  await client.say(small.repeat(70))
  assert.equal(await accounted(), 64)
  const pairs = Array.from({ length: 10 }, (_, i) => [`f${i}`, 'v']).flat()
  await client.call('HSET', 'h', ...pairs)
  assert.equal(await accounted(), 65, 'a call with many arguments is timed and counts once')
  await client.say(small.repeat(60))
  assert.equal(await accounted(), 128, 'the next sample represents all calls since the previous one')
  await setup.close()
})

test('a slow turn is logged with its slowest command, and counted', async () => {
  const setup = await startTestServer()
  const client = await setup.connect()
  await client.call('HSET', 'big\nhash', 'field', 'secret')
  assert.equal(setup.log.length, 0)
  const { clock, store } = setup
  const [monotonic, range] = [clock.monotonic.bind(clock), store.owner.range.bind(store.owner)]
  let blockedMs = 0
  clock.monotonic = () => monotonic() + blockedMs
  store.owner.range = (keyspace, bounds) => {
    blockedMs = 150
    return range(keyspace, bounds)
  }
  await client.say('PING\r\nHGETALL "big\\nhash"\r\nPING\r\n', 500)
  assert.deepEqual(
    setup.log.map(({ level, message }) => `${level} ${message.replace(/:\d+,/, ',')}`),
    ['warn the event loop was blocked for 150 ms; slowest request: HGETALL "big\\nhash" from client, 150 ms'],
  )
  blockedMs += 300
  await setup.pass(500)
  assert.deepEqual(setup.log.at(-1)?.message, 'the event loop was blocked for 300 ms')
  const families = setup.server.families({ memoryTotalBytes: 0, storageFreeBytes: 0 })
  assert.deepEqual(families.find(({ name }) => name === 'orbit_slow_turns_total')?.samples, [
    { labels: { cause: 'request' }, value: 1 },
    { labels: { cause: 'other' }, value: 1 },
  ])
  await setup.close()
})

test('the histogram and the slow log count the wait for a load, and the slow log hides arguments from other users', async () => {
  const setup = await startTestServer()
  const client = await setup.connect()
  await client.say(encode(['GET', 'warm']).repeat(70))
  const injected = injectMisses(setup.store, { seed: 1, share: 0, clock: setup.clock, delayMsMax: 50 })
  injected.readsUntilMiss = 0
  await client.call('GET', 'secret')
  const families = setup.server.families({ memoryTotalBytes: 0, storageFreeBytes: 0 })
  const { samples } = families.find(({ name }) => name === 'orbit_command_duration_seconds')!
  const sum = samples.find(({ suffix, labels }) => suffix === '_sum' && labels?.command === 'get')!
  assert.equal(Math.round(1000 * sum.value), 50)
  assert.match(await client.call('SLOWLOG', 'GET'), /:500\d\d\r\n\*2\r\n\$3\r\nGET\r\n\$6\r\nsecret/)
  await client.say('ACL SETUSER support on nopass ~public:* +@all\r\nAUTH support any\r\n')
  assert.match(await client.call('SLOWLOG', 'GET'), /GET\r\n\$8\r\n\(hidden\)/)
  await setup.close()
})
