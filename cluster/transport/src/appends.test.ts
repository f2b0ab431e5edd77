/** Fixed frames against a reader written from docs/formats/peer-v3.md, and appends over real sockets. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { crc32 } from 'node:zlib'
import { MiB, Random, seedsFor } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import { type Connection, realClock, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type AppendBody, Appends } from './appends.ts'
import { decode, encode } from './codec.ts'
import { Link } from './link.ts'
import { Peers } from './peers.ts'

const golden = {
  append: '2100000080e4d57c1a00000080000000010000000700000000000000000008406531000000000000ff',
  acknowledgement: '1800000099304792180000008100000001000000000000000000000000001040',
}

function endOf(serve: (body: AppendBody) => unknown, random = new Random(1)) {
  const writes: Buffer[] = []
  // A connection that cannot send at once keeps the sender's bytes. Otherwise the sender may reuse them.
  const send = (bytes: Buffer, start: number, end: number) => {
    const isOut = random.chance(2)
    writes.push(isOut ? Buffer.from(bytes.subarray(start, end)) : bytes.subarray(start, end))
    connection.pendingBytes = isOut ? 0 : end - start
    return isOut
  }
  const connection = { pendingBytes: 0, send, destroy() {} } as unknown as Connection & { pendingBytes: number }
  const link = Object.assign(new Link(connection, new SimulatedClock(), 1000), { isAuthenticated: true })
  const appends = new Appends(link, serve, realClock.turn)
  link.onFixed = (payload, checkedBytes) => appends.receive(payload, checkedBytes)
  const receive = (stream: Buffer) => {
    for (let start = 0, end = 0; start < stream.length; start = end) {
      end = Math.min(stream.length, start + random.between(1, 2 ** random.between(1, 20)))
      connection.onData(stream, start, end)
    }
  }
  const sent = async () => {
    for (const _ of [1, 2]) await realClock.turn()
    return Buffer.concat(writes.splice(0))
  }
  return { link, appends, receive, sent }
}

function* readAppends(stream: Buffer) {
  for (let at = 0; at < stream.length; at += 8 + stream.readUInt32LE(at)) {
    const payload = stream.subarray(at + 8, at + 8 + stream.readUInt32LE(at))
    const checked = payload.readUInt32LE(0)
    assert.deepEqual([stream.readUInt32LE(at + 4), payload.readUInt32LE(4)], [crc32(payload.subarray(0, checked)), 128])
    const batches = payload.length > checked ? payload.subarray(8 * Math.ceil(checked / 8)) : undefined
    yield [payload.readUInt32LE(12), payload.toString('utf8', 24, checked), payload.readDoubleLE(16), batches]
  }
}

test('an append and its acknowledgement have the documented bytes', async () => {
  const [leader, follower] = [endOf(() => assert.fail('served')), endOf(() => 4)]
  const positions: number[] = []
  leader.appends.send([7, 'e1', 3, Buffer.of(255)], { onDurable: (at) => positions.push(at), onError: assert.fail })
  assert.equal((await leader.sent()).toString('hex'), golden.append)
  follower.receive(Buffer.from(golden.append, 'hex'))
  assert.equal((await follower.sent()).toString('hex'), golden.acknowledgement)
  leader.receive(Buffer.from(golden.acknowledgement, 'hex'))
  assert.deepEqual(positions, [4])
})

for (const seed of seedsFor('fixed frames', { kept: [], fresh: 1 })) {
  test(`appends arrive as the codec would carry them, at sizes past every buffer, seed ${seed}`, async () => {
    const random = new Random(seed)
    const noise = Buffer.alloc(5 * MiB, random.bytes(4099))
    const bodies = Array.from({ length: 200 }, (_, index): AppendBody => {
      const size = index === 99 ? noise.length : random.below(2 ** random.between(0, 19))
      const election = 'é-1'.repeat(random.below(12))
      return [random.uint32(), election, 2 ** 40 + index, size === 0 ? undefined : noise.subarray(-size)]
    })
    let served = 0
    const serve = (body: AppendBody) => {
      assert.deepEqual(body, decode(encode(bodies[served])))
      return served++
    }
    const [leader, follower] = [endOf(() => assert.fail('served'), random), endOf(serve, random)]
    const positions: number[] = []
    for (const body of bodies) {
      leader.appends.send(body, { onDurable: (at) => positions.push(at), onError: assert.fail })
      if (random.chance(5)) await realClock.turn()
    }
    const stream = await leader.sent()
    assert.deepEqual([...readAppends(stream)], bodies)
    follower.receive(stream)
    leader.receive(await follower.sent())
    assert.deepEqual(positions, [...bodies.keys()])
  })
}

test('a damaged, short or unknown fixed frame closes the link and is not served', async () => {
  const frameOf = (tag: number, checkedBytes: number, bytes: number) => {
    const frame = Buffer.alloc(8 + bytes)
    frame.writeUInt32LE(bytes, 0)
    frame.writeUInt32LE(checkedBytes, 8)
    frame[12] = tag
    frame.writeUInt32LE(crc32(frame.subarray(8, 8 + checkedBytes)), 4)
    return frame
  }
  const damaged = Buffer.from(golden.append, 'hex').fill(9, 20, 21)
  for (const frame of [
    damaged,
    frameOf(128, 16, 16),
    frameOf(128, 26, 30),
    frameOf(129, 24, 32),
    frameOf(130, 24, 24),
  ]) {
    const { link, receive } = endOf(() => assert.fail('served'))
    receive(frame)
    assert.equal(((await link.closed) as { code?: string }).code, 'peer.bad_message')
  }
})

test('an append reports the position, the refusal or the broken connection', async (t) => {
  const world = { secret: '', clock: realClock, network: realNetwork, randomUint32: realRandomUint32 }
  const [leader, follower] = [0, 1].map(() => new Peers({ ...world, timeoutMs: 600_000 }))
  t.after(() => Promise.all([leader.close(), follower.close()]))
  follower.handle('append', ([shard, election, , batches]: AppendBody) => {
    if (election === 'old') throw routingErrors.not_leader({ shard })
    return election === 'last' ? follower.close() : batches![0]
  })
  const peer = await follower.listen({ host: '127.0.0.1', port: 0 })
  const append = (election: string, position: number) =>
    new Promise((onDurable, onError) => {
      const batches = Buffer.of(position)
      leader.append(peer, [1, election, 0, batches], { onDurable, onError })
      batches.fill(0)
    })
  await assert.rejects(append('new', 4), { code: 'routing.disconnected' })
  assert.equal(await leader.call(peer, 'append', [1, 'new', 0, Buffer.of(5)]), 5)
  assert.deepEqual(await Promise.all([append('new', 6), append('new', 7)]), [6, 7])
  await assert.rejects(append('old', 8), { code: 'routing.not_leader' })
  await assert.rejects(append('last', 9), { code: 'routing.outcome_unknown' })
  await assert.rejects(append('new', 10), { code: 'routing.disconnected' })
})
