/** The peer protocol's bytes, and its refusals over real sockets. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { realClock, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { decode, encode } from './codec.ts'
import { Link } from './link.ts'
import { Peers } from './peers.ts'

const sample = [
  undefined,
  null,
  false,
  -0.5,
  2n ** 70n,
  'é',
  Buffer.of(0),
  new Map([[1, new Set([new Date(5)])]]),
  JSON.parse('{"__proto__":1}'),
]

test('version 1 bytes stay as documented, and truncated ones are refused', () => {
  assert.equal(encode({ a: [true, 1] }).toString('hex'), '0a0100000007010000006109020000000405000000000000f03f')
  const bytes = encode(sample)
  for (let end = 0; end < bytes.length; end++)
    assert.throws(() => decode(bytes.subarray(0, end)), { code: 'peer.bad_message' })
})

test('only a peer with the secret, the cluster and the node right is served', async (t) => {
  const [server, client, stranger] = ['right', 'right', 'wrong'].map((secret) => {
    const peers = new Peers({
      secret,
      clock: realClock,
      network: realNetwork,
      randomUint32: realRandomUint32,
      timeoutMs: 60_000,
    })
    t.after(() => peers.close())
    return peers
  })
  server.name = { cluster: 'c', node: 'n' }
  server.handle('echo', (body) => body)
  const peer = { ...(await server.listen({ host: '127.0.0.1', port: 0 })), ...server.name }
  await assert.rejects(stranger.call(peer, 'echo'), /secrets differ/)
  await assert.rejects(client.call({ ...peer, cluster: 'other' }, 'echo'), /expected cluster other/)
  await assert.rejects(client.call({ ...peer, node: 'other' }, 'echo'), /expected node other/)
  await assert.rejects(client.call(peer, 'newer'), { code: 'peer.no_such_method' })
  await assert.rejects(
    client.call(peer, 'echo', () => {}),
    { code: 'peer.bad_message' },
  )
  assert.deepEqual(await client.call(peer, 'echo', sample), sample)
})

test('a listener that offers only older protocols is refused, with the remedy', async (t) => {
  const listener = await realNetwork.listen({ host: '127.0.0.1', port: 0 }, (connection) =>
    new Link(connection, realClock, 600_000).send({ versions: [3, 2, 1], nonce: '' }),
  )
  const world = { secret: '', clock: realClock, network: realNetwork, randomUint32: realRandomUint32 }
  const peers = new Peers({ ...world, timeoutMs: 600_000 })
  t.after(() => peers.close().then(() => listener.close()))
  await assert.rejects(peers.call(listener.address, 'ping'), /between \[4\] and \[3,2,1\]; upgrade the older side/)
})

test('a call that is made just before the send goes out in the same turn', async (t) => {
  let sends = 0
  const connect: typeof realNetwork.connect = async (address) => {
    const connection = await realNetwork.connect(address)
    const send = connection.send.bind(connection)
    connection.send = (...bytes) => ++sends > 0 && send(...bytes)
    return connection
  }
  const network = { ...realNetwork, connect }
  const peers = new Peers({ secret: '', clock: realClock, network, randomUint32: realRandomUint32, timeoutMs: 600_000 })
  t.after(() => peers.close())
  peers.handle('echo', (body) => body)
  const address = await peers.listen({ host: '127.0.0.1', port: 0 })
  await peers.call(address, 'echo')
  sends = 0
  const calls: Promise<number>[] = []
  for (const body of [1, 2]) peers.beforeSend(() => calls.push(peers.call(address, 'echo', body)))
  assert.equal(calls.length, 0)
  await realClock.turn()
  assert.equal(sends, 1)
  assert.deepEqual(await Promise.all(calls), [1, 2])
})

test('during a rotation, nodes of neighbouring steps reach each other, and afterwards the old secret is refused', async (t) => {
  const steps = [{ secret: 'old' }, { secret: 'new', previousSecret: 'old' }, { secret: 'new' }]
  const nodes = await Promise.all(
    steps.map(async (step) => {
      const world = { clock: realClock, network: realNetwork, randomUint32: realRandomUint32 }
      const peers = new Peers({ ...step, ...world, timeoutMs: 60_000 })
      t.after(() => peers.close())
      peers.handle('echo', (body) => body)
      return { peers, address: await peers.listen({ host: '127.0.0.1', port: 0 }) }
    }),
  )
  for (const [from, { peers }] of nodes.entries()) {
    for (const [to, { address }] of nodes.entries()) {
      const call = peers.call(address, 'echo', 'hello')
      if (Math.abs(from - to) < 2) assert.equal(await call, 'hello')
      else await assert.rejects(call, /secrets differ/)
    }
  }
})

test('a reply may exceed a frame, and later replies pass it', async (t) => {
  const world = { secret: '', clock: realClock, network: realNetwork, randomUint32: realRandomUint32 }
  const [server, node] = [0, 1].map(() => new Peers({ ...world, timeoutMs: 600_000 }))
  t.after(() => Promise.all([server, node].map((peers) => peers.close())))
  node.name = { node: 'n' }
  // The pattern's length is prime, so that a misplaced part changes the result.
  const large = Buffer.alloc(129 * 2 ** 20, 'seven 7')
  let onRead = (): void => {}
  server.handle('read', (bytes: number) => {
    onRead()
    return large.subarray(0, bytes)
  })
  const address = await server.listen({ host: '127.0.0.1', port: 0 })
  const order: number[] = []
  const read = async (bytes: number): Promise<void> => {
    assert.ok((await node.call<Buffer>(address, 'read', bytes)).equals(large.subarray(0, bytes)))
    order.push(bytes)
  }
  const first = read(large.length)
  await new Promise<void>((resolve) => {
    onRead = resolve
  })
  await realClock.turn()
  await Promise.all([first, read(5)])
  assert.deepEqual(order, [5, large.length])
  await Promise.all([17, 18].map((size) => read(size * 2 ** 20)))
})

test('a flood of waiting calls leaves room for other methods', async (t) => {
  const world = { secret: '', clock: realClock, network: realNetwork, randomUint32: realRandomUint32 }
  const peers = new Peers({ ...world, timeoutMs: 600_000 })
  t.after(() => peers.close())
  const never = new Promise(() => {})
  peers.handle('wait', () => never)
  peers.handle('echo', (body) => body)
  const address = await peers.listen({ host: '127.0.0.1', port: 0 })
  for (let i = 0; i < 60_000; i++) peers.call(address, 'wait').catch(() => {})
  await assert.rejects(peers.call(address, 'wait'), { code: 'routing.overloaded' })
  assert.equal(await peers.call(address, 'echo', 1), 1)
})
