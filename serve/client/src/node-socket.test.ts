/** When the WebSocket of a Node client masks its frames. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { AddressInfo } from 'node:net'
import { test } from 'node:test'
import { WebSocketServer } from 'ws'
import { needsMasking, openNodeSocket } from './node-socket.ts'

test('frames are masked unless the connection is encrypted or local', () => {
  const masked = ['ws://db.example', 'ws://10.0.0.1:80', 'ws://127.0.0.1.example', 'ws://localhost@db.example']
  const plain = ['wss://db.example', 'ws://localhost:1/v1', 'ws://127.0.0.1', 'ws://[::1]:1']
  assert.deepEqual([...masked, ...plain].filter(needsMasking), masked)
})

test('a local frame has a key of zero, and so carries its bytes unchanged', async (t) => {
  const server = new WebSocketServer({ host: '127.0.0.1', port: 0 })
  t.after(() => server.close())
  await once(server, 'listening')
  const url = `ws://127.0.0.1:${(server.address() as AddressInfo).port}`
  const events = { onOpen: () => socket.send(Uint8Array.of(7, 8)), onMessage() {}, onClose() {} }
  const socket = openNodeSocket(url, { authorization: undefined, tls: undefined }, events)
  t.after(() => socket.destroy())
  const [, request] = await once(server, 'connection')
  const [frame] = await once(request.socket, 'data')
  assert.deepEqual([...frame], [0x82, 0x82, 0, 0, 0, 0, 7, 8])
})
