/** How the settings size the budget of the clients' buffers. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ClientTable } from '@orbitkv/access'
import { GiB, KiB, MiB } from '@orbitkv/base'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { clientTableOptions } from './access.ts'
import type { WorkerContext } from './component.ts'

/** Lets nine Redis clients of a server with a memory budget of 512 MiB hold 100 MiB each, and returns how many are closed. */
function closedWith(buffersBytesMax: number): number {
  const values: Record<string, number> = {
    'store.memory_bytes_max': 512 * MiB,
    'redis.buffers_bytes_max': 1 * GiB,
    'server.buffers_bytes_max': buffersBytesMax,
  }
  const config = { get: (key: string) => values[key] }
  const worker = { config, clock: new SimulatedClock(), logger: { tell() {} }, workerCount: 1 }
  const table = new ClientTable(clientTableOptions(worker as unknown as WorkerContext))
  const connect = () => table.open('redis', { host: '127.0.0.1', port: 1 }, () => {})
  connect().hold(100 * MiB)
  assert.equal(connect().backlogBytesMax, 128 * KiB, 'streams pause early')
  for (let client = 1; client < 9; client++) connect().hold(100 * MiB)
  return table.dropped.buffers
}

test('the memory budget pauses streams, but only server.buffers_bytes_max closes a client that Redis would keep', () => {
  assert.deepEqual([closedWith(0), closedWith(256 * MiB)], [0, 7])
})
