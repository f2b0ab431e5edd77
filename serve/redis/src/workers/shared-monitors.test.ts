/** MONITOR shows the commands of every worker and node, once each. Node a leads the key `s`, and b leads `t`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import type { TestClient } from '../server/server-suite.ts'
import { TestCluster } from './cluster-suite.ts'
import { Lane } from './lane.ts'
import { startTestWorkers } from './workers-suite.ts'

const script = "return redis.call('GET',ARGV[1])"
const shown = ({ received }: TestClient): string[] =>
  Array.from(received.matchAll(/\[0 (lua)?.*?\] (.*)/g), ([, lua, words]) =>
    `${lua ?? ''} ${words.replaceAll('"', '')}`.trim(),
  )

async function assertShowsAll(monitor: TestClient, clients: TestClient[], [s, t]: string[]): Promise<void> {
  assert.equal(await monitor.say('MONITOR\r\n', 100), '+OK\r\n')
  const plain = [
    `SET ${s} 1`,
    `SET ${t} 1`,
    `MGET ${s} ${t}`,
    'MULTI',
    `INCR ${t}`,
    'EXEC',
    'MULTI',
    `DEL ${s} ${t}`,
    'EXEC',
  ]
  for (const client of clients) {
    monitor.received = ''
    await client.say(`${plain.join('\r\n')}\r\n`, 300)
    assert.deepEqual(shown(monitor), plain)
    for (const key of [s, t]) {
      monitor.received = ''
      await client.say(`EVAL "${script}" 1 ${t} ${key}\r\n`, 300)
      assert.deepEqual(shown(monitor).sort(), [`EVAL ${script} 1 ${t} ${key}`, `lua GET ${key}`])
    }
  }
}

test('on several workers', async (t) => {
  const workers = await startTestWorkers({ workers: 3 })
  t.after(() => workers.close())
  const clients = [await workers.connect(0), await workers.connect(1), await workers.connect(2)]
  await assertShowsAll(await workers.connect(0), clients, [workers.keyOf(0), workers.keyOf(1)])
})

test('in a cluster, whose nodes stop sending when the monitor leaves', async (t) => {
  const cluster = await TestCluster.start(t)
  const [monitor, clients] = [await cluster.connect('a'), [await cluster.connect('b'), await cluster.connect('c')]]
  await assertShowsAll(monitor, clients, ['s', 't'])
  monitor.connection.end()
  await cluster.pass(100)
  const sends = t.mock.method(Lane.prototype, 'sendWords').mock
  await clients[0].call('GET', 't')
  assert.equal(sends.callCount(), 0)
})
