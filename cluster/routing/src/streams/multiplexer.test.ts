/** Streams that share a simulated connection. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import type { Connection } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedNetwork } from '@orbitkv/runtime/simulated'
import { loopback } from './loopback.ts'
import { Multiplexer, windowBytes } from './multiplexer.ts'

async function connected() {
  const clock = new SimulatedClock()
  const network = new SimulatedNetwork({ clock, seed: 1, cutsOneIn: 64, windowBytes: 256 * 1024 })
  const accepted: { stream: Connection; chunks: Buffer[]; isClosed: boolean }[] = []
  const { address } = await network.listen({ host: 'b', port: 1 }, (connection) => {
    new Multiplexer(connection).onStream = (stream) => {
      const end = { stream, chunks: [] as Buffer[], isClosed: false }
      stream.onData = (bytes, start, stop) => end.chunks.push(Buffer.from(bytes.subarray(start, stop)))
      stream.onClose = () => Object.assign(end, { isClosed: true })
      accepted.push(end)
    }
  })
  const pass = (ms = 20) => clock.advanceSettling(ms)
  const [connection] = await Promise.all([network.host('a').connect(address), pass()])
  const multiplexer = new Multiplexer(connection)
  const retired = { count: 0 }
  multiplexer.onRetire = () => retired.count++
  return { network, multiplexer, accepted, retired, pass }
}

test('a paused stream takes one window and holds up no other, and its end follows its data', async () => {
  const { multiplexer, accepted, pass } = await connected()
  const random = new Random(1)
  const [slow, fast] = [multiplexer.open()!, multiplexer.open()!]
  const bytes = Buffer.from(Uint32Array.from({ length: windowBytes * 0.6 }, () => random.uint32()).buffer)
  await pass()
  accepted[0].stream.pause()
  let drains = 0
  fast.onDrain = () => drains++
  for (const stream of [slow, fast]) assert.equal(stream.send(bytes, 0, bytes.length), false)
  slow.end()
  await pass(1000)
  assert.ok(Buffer.concat(accepted[1].chunks).equals(bytes), 'the bytes differ')
  assert.deepEqual([drains, accepted[0].chunks.length, slow.pendingBytes], [1, 0, bytes.length - windowBytes])
  accepted[0].stream.resume()
  await pass(1000)
  assert.ok(Buffer.concat(accepted[0].chunks).equals(bytes), 'the bytes differ')
  assert.deepEqual([accepted[0].isClosed, accepted[1].isClosed], [true, false])
})

test('a paused reader gets the last data of a closed stream, and the connection closes with its last stream', async () => {
  const { multiplexer, accepted, pass } = await connected()
  const stream = multiplexer.open()!
  await pass()
  accepted[0].stream.pause()
  stream.send(Buffer.from('last'), 0, 4)
  stream.end()
  await pass()
  assert.deepEqual([accepted[0].isClosed, multiplexer.open()], [false, undefined])
  accepted[0].stream.resume()
  await pass()
  assert.deepEqual([accepted[0].chunks.join(''), accepted[0].isClosed], ['last', true])
})

test('a connection is retired when a new stream hears nothing, and its failure closes every stream', async () => {
  const { network, multiplexer, accepted, retired, pass } = await connected()
  const [kept, answered] = [multiplexer.open()!, multiplexer.open()!]
  await pass()
  accepted[0].stream.send(Buffer.from('x'), 0, 1)
  await pass()
  answered.destroy()
  assert.equal(retired.count, 0)
  network.part('a', 'b')
  multiplexer.open()!.destroy()
  assert.equal(retired.count, 1)
  const closed = new Promise((resolve) => Object.assign(kept, { onClose: resolve }))
  network.cut('a')
  assert.match(String(await closed), /connection reset/)
  assert.ok(accepted[0].isClosed)
})

test('the frames of one run are one write with the documented bytes, and an invalid frame closes the connection', async () => {
  const [ours, theirs] = loopback()
  const writes: string[] = []
  theirs.onData = (bytes, start, end) => writes.push(Buffer.from(bytes.subarray(start, end)).toString('hex'))
  const multiplexer = new Multiplexer(ours)
  const [first, second] = [multiplexer.open()!, multiplexer.open()!]
  first.send(Buffer.from('hi'), 0, 2)
  first.end()
  await Promise.resolve()
  assert.deepEqual(writes, [
    '010000000100000000' + '020000000100000000' + '0100000002020000006869' + '010000000400000000',
  ])
  const closed = new Promise((resolve) => Object.assign(second, { onClose: resolve }))
  theirs.send(Buffer.alloc(9), 0, 9)
  assert.match(String(await closed), /invalid frame of kind 0/)
})

test('a reader returns credit with the documented bytes', async () => {
  const [ours, theirs] = loopback()
  const writes: string[] = []
  theirs.onData = (bytes, start, end) => writes.push(Buffer.from(bytes.subarray(start, end)).toString('hex'))
  new Multiplexer(ours).onStream = (stream) => Object.assign(stream, { onData() {} })
  const frames = Buffer.concat([
    Buffer.from('010000000100000000' + '010000000200001000', 'hex'),
    Buffer.alloc(windowBytes),
  ])
  theirs.send(frames, 0, frames.length)
  await new Promise(setImmediate)
  assert.deepEqual(writes, ['010000000300001000'])
})
