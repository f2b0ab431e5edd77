/** The slot map, the router's retries and deadlines, and channels. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import {
  type Call,
  type CallOptions,
  Channel,
  Job,
  Router,
  routingErrors,
  SlotMap,
  shardOfSlot,
  slotCount,
} from './index.ts'

test('an even slot map places every slot as the sharded directory format does', () => {
  for (const count of [1, 3, 7, 1024]) {
    const map = new SlotMap(JSON.parse(JSON.stringify(SlotMap.even(count))))
    for (let slot = 0; slot < slotCount; slot++) assert.equal(map.shardOfSlot(slot), shardOfSlot(slot, count))
  }
  assert.equal(SlotMap.even(4).shardOfKey(Buffer.from('{user:1}:cart')), 2)
})

test('a slot map with a gap, an overlap or a short end is refused', () => {
  for (const [first, last] of [
    [11, 16_383],
    [9, 16_383],
    [10, 16_382],
  ] as const) {
    const ranges = [
      { shard: 0, first: 0, last: 9 },
      { shard: 1, first, last },
    ]
    assert.throws(() => new SlotMap({ version: 2, ranges }), { code: 'routing.bad_slot_map' })
  }
})

test('an abandoned job gets its first attempt, but does not follow its slot through a split', async () => {
  const clock = new SimulatedClock()
  let attempts = 0
  async function call(): Promise<never> {
    attempts++
    throw routingErrors.wrong_shard({ shard: 0, slot: 0 })
  }
  const router = new Router({ slots: SlotMap.even(1), locate: () => ({ call }) }, clock)
  const job = new Job()
  job.abandon()
  const refused = assert.rejects(router.callSlot(0, 'echo', 'ok', { job }), { code: 'routing.unavailable' })
  await clock.turn()
  await clock.advanceAwaiting(20_000)
  await refused
  assert.equal(attempts, 1)
})

/** Routes one call to a shard that fails with these errors first. */
async function route(failures: Error[], options: CallOptions = {}) {
  const clock = new SimulatedClock()
  const asked: string[] = []
  const locate = (_: number, replica: string) => ({
    async call({ request }: Call) {
      asked.push(replica)
      if (failures.length > 0) throw failures.shift()
      return { value: request, revision: 1 }
    },
  })
  const outcome = new Router({ slots: SlotMap.even(1), locate }, clock).call(0, 'echo', 'ok', options).then(
    ({ value }) => value,
    ({ code }) => code,
  )
  await clock.advanceAwaiting(20_000)
  assert.equal(clock.nextTimerMs(), undefined)
  return { outcome: await outcome, asked }
}

const refused = routingErrors.not_leader({ shard: 0 })
const unknown = routingErrors.outcome_unknown({ reason: 'test' })

test('a call that may have run is repeated only if it is idempotent', async () => {
  assert.equal((await route([refused, refused])).outcome, 'ok')
  assert.deepEqual(await route([unknown]), { outcome: 'routing.outcome_unknown', asked: ['leader'] })
  assert.equal((await route([unknown], { idempotent: true })).outcome, 'ok')
})

test('at the deadline, the error says whether the call may have run', async () => {
  assert.equal((await route(Array(1000).fill(refused))).outcome, 'routing.unavailable')
  assert.equal((await route([unknown, ...Array(1000).fill(refused)], { idempotent: true })).outcome, 'routing.timeout')
})

test('a session read that a replica refuses goes to the leader', async () => {
  assert.deepEqual((await route([refused], { consistency: 'session' })).asked, ['any', 'leader'])
})

function connect(serve: (request: unknown) => unknown) {
  const clock = new SimulatedClock()
  const batchSizes: number[] = []
  const server: Channel<unknown, unknown> = new Channel({
    clock,
    serve,
    send: (batch) => client.receive(structuredClone(batch)),
  })
  const client = new Channel({
    clock,
    serve,
    send(batch) {
      server.receive(structuredClone(batch))
      batchSizes.push(batch.length)
    },
  })
  return { client, batchSizes }
}

test('calls of one turn travel as one batch', async () => {
  const { client, batchSizes } = connect((n) => Number(n) * 2)
  assert.deepEqual(await Promise.all([1, 2, 3].map((n) => client.call(n))), [2, 4, 6])
  assert.deepEqual(batchSizes, [3])
})

test('an error keeps its code, details and text across a channel', async () => {
  const error = routingErrors.no_such_service({ shard: 3, service: '{shard}' })
  const { code, details, message } = error
  await assert.rejects(connect(() => Promise.reject(error)).client.call(1), { code, details, message })
})

test('an unencodable request or reply fails only its own call', async () => {
  const { client } = connect((request) => (request === 'bad reply' ? Symbol() : request))
  const results = await Promise.allSettled([Symbol(), 'bad reply', 'good'].map((request) => client.call(request)))
  assert.deepEqual(
    results.map(({ status }) => status),
    ['rejected', 'rejected', 'fulfilled'],
  )
})

test('closing a channel tells calls in flight from later ones', async () => {
  const { client } = connect(() => new Promise(() => {}))
  const inFlight = client.call(1)
  client.close('reset')
  await assert.rejects(inFlight, { code: 'routing.outcome_unknown' })
  await assert.rejects(client.call(2), { code: 'routing.disconnected' })
})

test('no split changes the ancestor of a slot', () => {
  const even = SlotMap.even(3)
  let map = even
  for (const first of [100, 16_000, 50, 8000, 12_000]) {
    map = map.split(first, map.shards.length)
    for (let slot = 0; slot < slotCount; slot += 7) assert.equal(map.ancestorOfSlot(slot), even.shardOfSlot(slot))
  }
})
