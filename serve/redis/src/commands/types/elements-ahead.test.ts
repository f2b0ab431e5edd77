/** In a pipeline the store is told which elements come next, and of nothing where the pipeline goes on elsewhere. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { elementHeadBytes } from '../../collections/element-keys.ts'
import { elementKeyspace } from '../../collections/keyspaces.ts'
import { encode, startTestServer } from '../../server/server-suite.ts'

/** The members that the store was told of while a pipeline ran, each behind its generation. */
async function aheadIn(t: TestContext, commands: readonly (readonly (string | number)[])[]): Promise<string[]> {
  const test = await startTestServer()
  t.after(() => test.close())
  const client = await test.connect()
  const { owner } = test.store
  const prefetch = owner.prefetch.bind(owner)
  const members: string[] = []
  owner.prefetch = (keyspace, bytes, spans, count) => {
    prefetch(keyspace, bytes, spans, count)
    for (let i = 0; i < count && keyspace === elementKeyspace; i++) {
      const [start = 0, end = 0] = spans.subarray(2 * i, 2 * i + 2)
      const key = Buffer.from(bytes.slice(start, end))
      members.push(`${key.readBigUInt64BE()} ${key.toString('latin1', elementHeadBytes)}`)
    }
  }
  await client.say(commands.map(encode).join(''))
  return members
}

test('fields of the hash that the pipeline goes on with', async (t) => {
  const commands = ['a', 'b', 'c', 'd'].map((field) => ['HSET', 'second', field, 'value'])
  assert.deepEqual(await aheadIn(t, [['HSET', 'first', 'a', 'value'], ...commands]), [])
  assert.deepEqual(await aheadIn(t, commands), ['1 b', '1 c', '1 d'])
})

test('members stand behind their scores', async (t) => {
  const commands = ['a', 'b', 'c'].map((member, score) => ['ZADD', 'sorted', score, member])
  assert.deepEqual(await aheadIn(t, commands), ['1 b', '1 c'])
})

test('none of another key, of a list, or too long to be worth it', async (t) => {
  const none = [
    ['SADD', 'one', 'a'],
    ['SADD', 'two', 'b'],
    ['SADD', 'two', 'c'],
  ]
  assert.deepEqual(await aheadIn(t, none), [])
  assert.deepEqual(await aheadIn(t, Array(4).fill(['LPUSH', 'list', 'item'])), [])
  assert.deepEqual(await aheadIn(t, [...Array(3).fill(['SADD', 'set', 'x'.repeat(500)]), ['SADD', 'set', 'y']]), [])
})
