/** The retry limit for commands that miss cold values. The store is real; the test decides how often a value is missed. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { coldMiss, coldRetriesMax, type RecordView } from '@orbitkv/engine'
import type { Owner } from '@orbitkv/store'
import { startTestWorkers } from '../workers/workers-suite.ts'

const coldValue = 'a cold value'
const coldError = '-[A-Z]+ [^\r]*cold storage[^\r]*\r\n'

/**
 * Makes the next `times` attempts to read `coldValue` miss. The dry run that follows a miss counts as the same attempt.
 */
function miss(owner: Owner, times: number): { misses: number } {
  const counter = { misses: 0 }
  let fetched: Promise<void> | undefined
  const get = owner.get.bind(owner)
  owner.get = (...args): RecordView | undefined => {
    const record = get(...args)
    if (record?.valueBytes !== coldValue.length || (counter.misses === times && fetched === undefined)) return record
    return new Proxy(record, {
      get(target, name) {
        if (name !== 'valueStart') return Reflect.get(target, name)
        if (fetched === undefined) counter.misses++
        fetched ??= Promise.resolve().then(() => {
          fetched = undefined
        })
        throw coldMiss(fetched)
      },
    })
  }
  return counter
}

for (const [name, times, reply] of [
  ['arrives at the last retry is returned', coldRetriesMax, `\\$12\r\n${coldValue}\r\n`],
  ['is never cached gives an error', Number.POSITIVE_INFINITY, coldError],
] as const) {
  const misses = Math.min(times, coldRetriesMax + 1)

  test(`in a command, a value that ${name}`, async () => {
    const workers = await startTestWorkers()
    const client = await workers.connect(0)
    const key = workers.keyOf(0)
    await client.call('SET', key, coldValue)
    const counter = miss(workers.stores[0].owner, times)
    assert.match(await client.say(`GET ${key}\r\n`, 5000), new RegExp(`^${reply}$`))
    assert.equal(counter.misses, misses)
    await workers.close()
  })

  for (const shard of [0, 1]) {
    test(`on shard ${shard} of a transaction, a value that ${name}, and the writes apply once`, async () => {
      const workers = await startTestWorkers()
      const client = await workers.connect(0)
      const [key, a, b] = [workers.keyOf(shard, 'cold'), workers.keyOf(0), workers.keyOf(1)]
      await client.call('SET', key, coldValue)
      const counter = miss(workers.stores[shard].owner, times)
      const replies = await client.say(`MULTI\r\nINCR ${a}\r\nINCR ${b}\r\nGET ${key}\r\nEXEC\r\n`, 5000)
      assert.match(replies, new RegExp(`\\*3\r\n:1\r\n:1\r\n${reply}$`))
      // The limit applies to each round. The coordinator has one round before the other shard's trial, and one after it.
      const rounds = shard === 0 ? 2 : 1
      assert.equal(counter.misses, Math.min(times, rounds * misses))
      assert.equal(await client.call('MGET', a, b), '*2\r\n$1\r\n1\r\n$1\r\n1\r\n')
      await workers.close()
    })
  }
}
