/** The commands of docs/operating/disasters.md, run as printed on real nodes and etcd. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { connect } from '@orbitkv/client'
import { Redis } from 'ioredis'
import { root } from '../support/files.ts'
import { orbit, preferThisProcess } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { missingEtcd, TestCluster } from './harness.ts'

preferThisProcess()

const page = readFileSync(join(root, 'docs/operating/disasters.md'), 'utf8')
const printed = Array.from(page.matchAll(/(?:^|`)orbit ([^`#\n]+)/gm), ([, command]) => command.trim())
/** On shards 0 and 1. */
const keys = ['b', 'a']

test('the page on disasters', { skip: missingEtcd }, async (t) => {
  const cluster = new TestCluster(t, { env: { ORBIT_CLUSTER_SHARDS: '2' } })
  const env = { ORBIT_BACKUP_TARGET: join(cluster.directory, 'backups') }
  await cluster.start(() => ({ env }))
  const [n1, n2, n3] = cluster.nodes
  const client = await connect(n1.url, { reconnect: 'always' })
  t.after(() => client.close())
  const read = () => eventually(() => Promise.all(keys.map(async (key) => (await client.get(key)) !== undefined)))
  const blanks = { 'HOST:PORT': `127.0.0.1:${n1.ports.peer}`, NODE: 'n3', URL: `redis://127.0.0.1:${n1.ports.redis}` }
  const ran = new Set<string>()
  const run = async (command: string, { fails = false } = {}): Promise<string> => {
    const [name, ...args] = command.split(' ').map((word) => Reflect.get(blanks, word) ?? word)
    const { code, stdout, stderr } = await (name === 'cluster'
      ? cluster.command(...args)
      : orbit([name, ...args], { env }))
    assert.equal(code !== 0, fails, stdout + stderr)
    ran.add(command)
    return stdout + stderr
  }
  let lostRevision = 0

  await t.test('two of three nodes are gone', async () => {
    for (const key of keys) await client.put(key, 'kept')
    await n1.kill('SIGTERM')
    const other = await connect(n2.url)
    lostRevision = await eventually(() => other.put('b', 'lost'))
    await other.close()
    await Promise.all([n2.wipe(), n3.wipe()])
    await n1.start()
    assert.match(
      await run('cluster recover', { fails: true }),
      /shard 0 from the copy on n1, at revision \d+.*\n {2}lost: /,
    )
    // The other nodes may have archived the lost write before they stopped.
    const first = await cluster.command('recover', '--accept-data-loss')
    if (first.code !== 0) {
      assert.match(first.stderr, /--from-copy/)
      await run('cluster recover --accept-data-loss --from-copy 0')
    }
    assert.deepEqual(await read(), [true, true])
    // The client repeats a refused write, and reports a timeout if a repetition is in flight at its deadline.
    await eventually(async () => {
      await assert.rejects(client.put('b', 'unsafe', { timeout: 1000 }), { code: 'routing.too_few_copies' })
      return true
    })
    const redis = new Redis(blanks.URL, { retryStrategy: null })
    t.after(() => redis.disconnect())
    for (const write of [() => redis.set('b', 'unsafe'), () => redis.mset('a', 'unsafe', 'b', 'unsafe')])
      await assert.rejects(write, /NOREPLICAS|too few replicas/)
    assert.deepEqual(await redis.mget(keys), ['kept', 'kept'])
    redis.disconnect()
    assert.ok((await client.put('b', 'new', { ack: 'one' })) > lostRevision)
    await assert.rejects(client.put('b', 'stale', { ifRevision: lostRevision, ack: 'one' }), { code: 'store.conflict' })
  })

  await t.test('the recovery is finished', async () => {
    await Promise.all([n2.start(), (await cluster.addNode({ env })).start()])
    await eventually(() => run('cluster remove NODE'))
    await run('cluster status --wait 5m')
    await client.put('b', 'safe', { ack: 'all' })
    await run('cluster status')
    await run('cluster verify')
    await run('backup --full --url URL')
    assert.match(await run('backup verify'), /^valid: .*\nshard-000 restores to revision \d{11} of 2/)
  })

  await t.test('the coordinator is lost', async () => {
    const [etcd] = cluster.etcd.members
    await etcd.wipe()
    await etcd.start()
    await run('cluster recover --peers HOST:PORT')
    await run('cluster status --wait 5m')
  })

  await t.test('no replica is left', async () => {
    await Promise.all(cluster.nodes.map((node) => node.wipe()))
    await n1.start()
    assert.match(await run('cluster recover --accept-data-loss', { fails: true }), /Its backup reaches .*--restore 0/)
    for (const flags of ['--empty 0,x', '--empty=', '--restore 0,', '--restore=-1', '--restore 0 --empty 0']) {
      assert.match(await run(`cluster recover ${flags}`, { fails: true }), /the numbers of shards|needs a value/)
    }
    assert.match(await run('cluster recover --accept-data-loss --empty 7', { fails: true }), /it has no shard 7/)
    // Shard 1 is still lost afterwards.
    assert.match(await run('cluster recover --accept-data-loss --restore 0', { fails: true }), /^0 +restored +n1$/m)
    assert.match(await run('cluster recover --accept-data-loss --empty 1'), /^1 +emptied +n1$/m)
    assert.deepEqual(await read(), [true, false])
    await run('cluster rebalance --replicas 1')
    await client.put('a', 'on one copy')
  })

  await t.test('a node does not create an empty cluster beside the backups', async () => {
    await n1.wipe()
    const [etcd] = cluster.etcd.members
    await etcd.wipe()
    await etcd.start()
    assert.match((await orbit(['serve'], { env: n1.env })).stderr, /cli\.store_elsewhere/)
  })

  await t.test('no command of the page is left out', () => {
    assert.deepEqual(
      printed.filter((command) => !ran.has(command)),
      [],
    )
  })
})
