/** Which calls of a command are timed. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { encode, startTestServer } from '../server/server-suite.ts'

test('of a command that works by its arguments few calls are timed, but each with many of them', async () => {
  const setup = await startTestServer()
  const client = await setup.connect()
  /** How many calls the histogram accounts for: its last figure. */
  const accounted = async (): Promise<number> =>
    Number(/:(\d+)\r\n$/.exec(await client.call('LATENCY', 'HISTOGRAM', 'hset'))?.[1])
  const small = encode(['HSET', 'h', 'f', 'v'])
  await client.say(small.repeat(70))
  assert.equal(await accounted(), 64)
  const pairs = Array.from({ length: 10 }, (_, i) => [`f${i}`, 'v']).flat()
  await client.call('HSET', 'h', ...pairs)
  assert.equal(await accounted(), 65, 'one with many arguments is timed, and stands for itself')
  await client.say(small.repeat(60))
  assert.equal(await accounted(), 128, 'the next of the few stands for those since the last')
  await setup.close()
})
