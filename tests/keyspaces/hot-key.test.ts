/** A program writes one key from many callers, which do not wait for each other. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { openShards, serve } from '@orbitkv/http/suite'
import { realClock } from '@orbitkv/runtime'
import { connect, utf8 } from 'orbitkv/client'
import { mockSend } from './places.ts'

/** Connects a client whose requests with a body wait until `release`. */
async function start(t: TestContext) {
  const server = await serve(t, await openShards(t, 1))
  const db = await connect(server.url, { timeout: 60_000 })
  const { promise, resolve: release } = Promise.withResolvers<void>()
  const held: unknown[] = []
  mockSend(t, db, async (request, send) => {
    if (request.method === 'POST' && held.push(request)) await promise
    return send(request)
  })
  t.after(() => db.close())
  return { db, held, release }
}

test('puts and batches of one key are in flight together, also with idempotency keys', async (t) => {
  const { db, held, release } = await start(t)
  const writes: Promise<number>[] = []
  for (const idempotencyKey of ['first', 'second']) {
    writes.push(db.put('hot', 'put'), db.batch().put('hot', 'batch').commit({ idempotencyKey }))
    for (let turns = 0; turns < 3; turns++) await realClock.turn()
  }
  const inFlight = held.length
  release()
  await Promise.all(writes)
  assert.equal(inFlight, writes.length)
})

test('a write fails at its own timeout while an earlier write of its key is stalled', async (t) => {
  const { db, release } = await start(t)
  const texts = db.keyspace('texts', { key: utf8, value: utf8 })
  const stalled = texts.put('hot', 'first')
  await realClock.turn()
  const options = { timeout: 50 }
  const later = [texts.put('hot', '', options), texts.merge('hot', () => '', options)]
  const codes = await Promise.all(later.map((write) => write.catch(({ code }) => code)))
  release()
  assert.ok((await stalled) > 0)
  assert.deepEqual(codes, ['client.timeout', 'client.timeout'])
})
