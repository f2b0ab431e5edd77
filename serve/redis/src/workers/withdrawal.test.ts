/** What becomes of a write whose client leaves while it waits. Node a leads the shard of `s`, and node b that of `t` and `a`. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { injectMisses } from '@orbitkv/engine/suite'
import { slotOf } from '@orbitkv/routing'
import type { TestClient } from '../server/server-suite.ts'
import { TestCluster } from './cluster-suite.ts'
import { startTestWorkers } from './workers-suite.ts'

const otherOfB = 'a'

function end({ connection }: TestClient, way: string): void {
  const served = Object(connection).peer
  const { onClose } = served
  if (way === 'reset') {
    served.onClose = () => onClose(new Error('the connection was reset'))
    served.destroy()
  } else connection.end()
}

async function start(t: TestContext, node: string) {
  const cluster = await TestCluster.start(t)
  const [leaving, onA, onB] = [await cluster.connect(node), await cluster.connect('a'), await cluster.connect('b')]
  async function leave(way: string): Promise<void> {
    end(leaving, way)
    await cluster.pass(10)
  }
  function lock(leader: string, shard: number, key: string): () => void {
    return cluster.nodes[leader].host.shard(shard)!.locks.take([slotOf(Buffer.from(key), 0, key.length)])
  }
  return { cluster, leaving, onA, onB, leave, lock }
}

for (const way of ['close', 'reset']) {
  const outcome = `runs after a ${way}`
  const expected = '$3\r\nold\r\n'

  for (const command of ['SET t old', 'MSET s old t old']) {
    test(`${command} that waits for a leader ${outcome}`, async (t) => {
      const { cluster, leaving, onB, leave } = await start(t, 'c')
      const staying = await cluster.connect('c')
      cluster.depose(1)
      await staying.say('RPUSH {t}list 1\r\n', 10)
      await leaving.say(`${command}\r\n`, 100)
      staying.send('RPUSH {t}list 2\r\n')
      await leave(way)
      cluster.elect(1, 'b')
      await cluster.pass(500)
      assert.equal(await onB.say('GET t\r\n', 100), expected)
      assert.equal(await onB.say('LRANGE {t}list 0 -1\r\n', 100), '*2\r\n$1\r\n1\r\n$1\r\n2\r\n')
      assert.equal(staying.received, ':1\r\n:2\r\n')
    })
  }

  for (const commands of [
    'SET t old',
    'MULTI\r\nSET t old\r\nEXEC',
    `EVAL "return redis.call('SET', KEYS[1], 'old')" 1 t`,
  ]) {
    test(`${commands.split(/\s/)[0]} that waits behind another forwarded command ${outcome}`, async (t) => {
      const { cluster, leaving, onB, leave, lock } = await start(t, 'c')
      const staying = await cluster.connect('c')
      await staying.say(`RPUSH ${otherOfB} 1\r\n`, 100)
      const unlock = lock('b', 1, otherOfB)
      // Once the lane reports the wait, other clients get lanes of their own.
      await staying.say(`RPUSH ${otherOfB} 2\r\n`, 0.5)
      await leaving.say(`${commands}\r\n`, 100)
      staying.send(`RPUSH ${otherOfB} 3\r\n`)
      await leave(way)
      assert.equal(await onB.say('GET t\r\n', 100), '$-1\r\n')
      unlock()
      await cluster.pass(200)
      assert.equal(await onB.say('GET t\r\n', 100), expected)
      assert.equal(staying.received, ':2\r\n:3\r\n')
    })
  }

  test(`a write that waits for the disk of another worker ${outcome}`, async (t) => {
    const workers = await startTestWorkers()
    t.after(() => workers.close())
    const [leaving, staying, key] = [await workers.connect(0), await workers.connect(0), workers.keyOf(1)]
    await staying.call('SET', workers.keyOf(1, 'other'), 'x')
    injectMisses(workers.stores[1], { seed: 1, share: 0, clock: workers.clock, delayMsMax: 500 }).readsUntilMiss = 0
    assert.equal(await leaving.say(`APPEND ${key} old\r\n`, 10), '')
    end(leaving, way)
    await workers.pass(1000)
    assert.equal(await staying.call('GET', key), expected)
  })

  test(`a write that waits for a lock of its own server ${way === 'close' ? 'runs' : 'does not run'} after a ${way}`, async (t) => {
    const { cluster, leaving, onB, leave, lock } = await start(t, 'b')
    const unlock = lock('b', 1, 't')
    await leaving.say('SET t old\r\n', 100)
    await leave(way)
    unlock()
    await cluster.pass(100)
    assert.equal(await onB.say('GET t\r\n', 200), way === 'close' ? expected : '$-1\r\n')
  })
}

for (const command of ['SET t old', 'MSET s old t old']) {
  test(`${command} keeps its turn at the last lock that it needs after a reset`, async (t) => {
    const { cluster, leaving, onB, leave, lock } = await start(t, 'c')
    const unlock = lock('b', 1, 't')
    await leaving.say(`${command}\r\n`, 100)
    await leave('reset')
    assert.equal(await onB.say('GETSET t new\r\n', 100), '')
    unlock()
    await cluster.pass(200)
    assert.equal(onB.received, '$3\r\nold\r\n')
  })
}

test('a write across shards that waits for its first lock runs after a reset', async (t) => {
  const { cluster, leaving, onA, leave, lock } = await start(t, 'c')
  const unlock = lock('a', 0, 's')
  await leaving.say('MSET s old t old\r\n', 100)
  await leave('reset')
  unlock()
  await cluster.pass(200)
  assert.equal(await onA.say('MGET s t\r\n', 200), '*2\r\n$3\r\nold\r\n$3\r\nold\r\n')
})

test('writes whose clients were reset while they waited for a lock do not keep it from the next write', async (t) => {
  const { cluster, onB, lock } = await start(t, 'b')
  const unlock = lock('b', 1, 't')
  for (let count = 0; count < 20; count++) {
    const leaving = await cluster.connect('b')
    await leaving.say('SET t old\r\n', 10)
    end(leaving, 'reset')
  }
  assert.equal(await onB.say('GETSET t new\r\n', 10), '')
  unlock()
  await cluster.pass(100)
  assert.equal(onB.received, '$-1\r\n')
})
