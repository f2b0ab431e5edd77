/** The frames that the client's WebSocket puts on the wire. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { WebSocketServer } from 'ws'
import { openNodeSocket } from './node-socket.ts'

test('each frame has a mask of its own, also on loopback', async (t) => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 })
  t.after(() => server.close())
  await once(server, 'listening')
  const opened = Promise.withResolvers<unknown>()
  const events = { onOpen: opened.resolve, onMessage() {}, onClose() {} }
  const url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}`
  const socket = openNodeSocket(url, { authorization: undefined, tls: undefined }, events)
  t.after(() => socket.destroy())
  const [[, request]] = await Promise.all([once(server, 'connection'), opened.promise])
  const masks = new Set<number>()
  for (let count = 0; count < 3; count++) {
    socket.send(Uint8Array.of(1))
    const [frame] = await once(request.socket, 'data')
    masks.add(frame.readUInt32LE(2))
  }
  assert.equal(masks.size, 3)
})
