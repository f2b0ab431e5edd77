/** Frames: their bytes, damage, and a connection that cannot send at once. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { Connection } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { Link } from './link.ts'

/** Its connection holds on to all that it is given, as one whose peer does not read. */
function newLink(isAuthenticated = true) {
  const sent: Uint8Array[] = []
  const received: unknown[] = []
  const connection = {
    pendingBytes: 0,
    send(bytes: Uint8Array, start: number, end: number) {
      sent.push(bytes.subarray(start, end))
      this.pendingBytes += end - start
      return false
    },
    destroy() {},
  }
  const link = new Link(connection as Connection, new SimulatedClock(), 1000)
  Object.assign(link, { isAuthenticated, onMessage: (message: unknown) => received.push(message) })
  const feed = (bytes: Uint8Array) => (connection as Connection).onData(bytes, 0, bytes.length)
  return { link, sent, received, feed }
}

test('a payload starts with its length as documented, except in the handshake', () => {
  const [first, second] = [false, true].map((isAuthenticated) => {
    const { link, sent } = newLink(isAuthenticated)
    link.send([Buffer.of(0xff)])
    return Buffer.concat(sent).toString('hex')
  })
  assert.equal(first.slice(16), '09010000000801000000ff')
  assert.equal(second, '0f00000091d1e5eb0f00000009010000000801000000ff')
})

test('frames that wait to be sent stay intact', () => {
  const [sender, receiver] = [newLink(), newLink()]
  const messages = [['a', Buffer.of(1, 2, 3)], ['b'], [Buffer.alloc(300_000, 5)], ['c']]
  for (const message of messages) sender.link.send(message)
  for (const [index, bytes] of sender.sent.entries()) {
    receiver.feed(bytes)
    assert.deepEqual(receiver.received.slice(index), [messages[index]])
  }
})

test('the bytes of a message outlive later frames', () => {
  const [sender, receiver] = [newLink(), newLink()]
  const values = [10_000, 10_000, 5_000_000, 5_000_000].map((length, index) => Buffer.alloc(length, index))
  for (const value of values) sender.link.send(value)
  for (const bytes of sender.sent) receiver.feed(bytes)
  for (const [index, value] of values.entries()) assert.ok(value.equals(receiver.received[index] as Buffer))
})

test('a flipped bit delivers nothing', () => {
  const sender = newLink()
  sender.link.send([Buffer.of(0xff)])
  const frame = Buffer.concat(sender.sent)
  for (let bit = 0; bit < 8 * frame.length; bit++) {
    const { received, feed } = newLink()
    feed(frame.map((byte, index) => (index === bit >> 3 ? byte ^ (1 << (bit & 7)) : byte)))
    assert.deepEqual(received, [])
  }
})
