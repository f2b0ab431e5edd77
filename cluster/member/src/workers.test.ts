/** Calls that reach the wrong worker of a node, over real sockets. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { type Network, realClock, realNetwork, realRandomUint32 } from '@orbitkv/runtime'
import { type AppendBody, Peers } from '@orbitkv/transport'
import type { NodeOptions } from './options.ts'
import { WorkerState } from './worker-state.ts'
import { Workers } from './workers.ts'

const host = '127.0.0.1'

test('a forwarded append keeps its batches while later frames arrive', async (t) => {
  let allowForwarding = (): void => {}
  const mayForward = new Promise<void>((resolve) => {
    allowForwarding = resolve
  })
  const held: Network = { ...realNetwork, connect: (to) => mayForward.then(() => realNetwork.connect(to)) }
  const [leader, ...own] = [realNetwork, held, held].map((network) => {
    const peers = new Peers({
      secret: '',
      clock: realClock,
      network,
      randomUint32: realRandomUint32,
      timeoutMs: 600_000,
    })
    t.after(() => peers.close())
    return peers
  })
  const state = new WorkerState(2)
  const listening = own.map((peers, index) => {
    const listen = { host, port: 0 }
    const options = { clock: realClock, nodeId: 'n', advertisedHost: host, listen, worker: { index, state } }
    const workers = new Workers(options as unknown as NodeOptions, peers)
    peers.name = { node: 'n' }
    workers.handleShard<AppendBody>(
      'append',
      ([shard]) => shard,
      ([, , , batches]) => 10 * batches![0] + index,
    )
    return workers.listen(undefined)
  })
  const [{ peer }] = await Promise.all(listening)
  await leader.call(peer, 'ping')
  /** The answer is ten times the byte that the handler has seen, plus its worker. */
  const append = (shard: number, byte: number): Promise<number> =>
    new Promise((onDurable, onError) => leader.append(peer, [shard, 'e', 0, Buffer.of(byte)], { onDurable, onError }))
  const forwarded = append(1, 7)
  // The two frames have the same layout, so the second overwrites the first one's batches.
  assert.equal(await append(0, 8), 80)
  await Promise.all([append(0, 9), append(0, 9)])
  allowForwarding()
  assert.equal(await forwarded, 71)
})
