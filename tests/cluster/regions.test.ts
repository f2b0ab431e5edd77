/** A standby region of real processes, as its operator sees it. */

import assert from 'node:assert/strict'
import { globSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { connect } from '@orbitkv/client'
import { schemas } from '@orbitkv/node'
import { asDatabase, utf8 } from 'orbitkv'
import { RawClient } from '../redis/resp.ts'
import { parseDocument, preferThisProcess } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { missingEtcd } from './harness.ts'
import { failOver, startRegions } from './region-drill.ts'

preferThisProcess()

test('a standby region', { skip: missingEtcd }, async (t) => {
  const regions = await startRegions(t, 1, 50)
  const { primary, standby, command } = regions
  const [node] = standby.nodes

  await t.test('serves stale reads, refuses writes and reports its lag', async () => {
    assert.ok((await fetch(`${primary.nodes[0].url}/v1/kv/greeting`, { method: 'PUT', body: 'hello' })).ok)
    const redis = await RawClient.connect(node.ports.redis)
    t.after(() => redis.close())
    await redis.call('READONLY')
    await eventually(async () => JSON.stringify(await redis.call('GET', 'greeting')).includes('hello'))
    const refused = await fetch(`${node.url}/v1/kv/greeting`, { method: 'PUT', body: 'bye' })
    assert.deepEqual([refused.status, /region\.read_only/.test(await refused.text())], [409, true])
    assert.match((await standby.command('status', '--wait', '2m')).stdout, /is a read-only standby/)
    await eventually(async () => /"health":"standby"/.test(await (await fetch(`${node.url}/v1/status`)).text()))
    assert.equal((await fetch(`${node.url}/readyz`)).status, 200)
    const metrics = await (await fetch(`http://127.0.0.1:${node.ports.metrics}/metrics`)).text()
    assert.match(metrics, /^orbit_cluster_leaderless_shards 0$/m)
    assert.equal(metrics.match(/^orbit_region_lag_seconds\{shard="\d"\} [\d.]+$/gm)?.length, 3)
    parseDocument((await command('status', '--json')).stdout, schemas.regionStatus.fields)
  })

  await t.test('has an index ready only if the primary has built it', async (t) => {
    const [east, west] = await Promise.all(
      [primary.nodes[0], node].map(async ({ url }) => asDatabase(await connect(url))),
    )
    t.after(() => Promise.all([east.close(), west.close()]))
    const all = { by: (name: string) => name }
    const definition = { key: utf8, value: utf8, indexes: { all } }
    await east.keyspace('names', definition).put('1', 'Ann')
    await east.keyspace('names', definition).index('all').ready()
    const index = west.keyspace('names', definition).index('all')
    await eventually(() => index.get('Ann', { consistency: 'eventual' }))
    await index.ready()
    const missing = west.keyspace('names', { ...definition, indexes: { other: all } }).index('other')
    await assert.rejects(missing.ready(), { code: 'region.read_only' })
  })

  await t.test('has the stored users of its primary, and refuses to change them', async (t) => {
    const [east, west] = await Promise.all([primary.nodes[0], node].map(({ ports }) => RawClient.connect(ports.redis)))
    t.after(() => east.close())
    t.after(() => west.close())
    await east.ok('ACL', 'SETUSER', 'ada')
    await eventually(async () => JSON.stringify(await west.call('ACL', 'USERS')).includes('ada'))
    assert.match(JSON.stringify(await west.call('ACL', 'DELUSER', 'ada')), /read-only standby/)
  })

  await t.test('will take read leases, as its primary does', async () => {
    const admin = await standby.admin()
    await admin.metadata.refresh()
    assert.equal(admin.config.readLeases, true)
  })

  await t.test('is not promoted while the primary is alive, and goes on following', async () => {
    assert.match((await command('promote')).stderr, /region\.primary_alive/)
    assert.ok((await fetch(`${primary.nodes[0].url}/v1/kv/later`, { method: 'PUT', body: 'hello' })).ok)
    const client = await connect(node.url)
    t.after(() => client.close())
    await eventually(() => client.has('later', { consistency: 'eventual' }))
    await assert.rejects(client.put('later', 'bye'), { code: 'region.read_only' })
  })

  await t.test(
    'is promoted with a split and whole transactions, and the former primary lists the rest and stops',
    async () => {
      const { lost, promotion } = await failOver(regions, async () => {
        assert.equal((await primary.command('split', '0')).code, 0)
        const admin = await standby.admin()
        await eventually(() => admin.metadata.refresh().then(() => admin.config.slots.ranges.length === 4))
      })
      assert.equal((await standby.status()).shards.length, 4)
      parseDocument(promotion, schemas.regionPromote.fields)
      const report = await command('failback', '--data', primary.nodes[0].data, '--json')
      assert.equal(report.code, 0, report.stdout + report.stderr)
      for (const line of report.stdout.split('\n').filter(Boolean))
        parseDocument(`${line}\n`, schemas.regionFailback.fields)
      for (const id of lost) assert.ok(report.stdout.includes(`"transfer:${id}"`))
      const [former] = primary.nodes
      await former.start().catch(() => {})
      assert.equal(await former.exited, 4)
      assert.match(former.output, /region\.deposed/)
      for (const path of globSync(`${former.data}/cluster/replicas/0/store-*/log-*/*.log`)) {
        writeFileSync(path, 'damaged header', { flag: 'r+' })
      }
      const partial = await command('failback', '--data', former.data)
      assert.notEqual(partial.code, 0)
      assert.match(partial.stderr, /shard 0: its replica cannot be read.*\nshard 1: \d+ writes? never reached/)
    },
  )

  await t.test('recovers a lost coordinator from a node that has started since', async () => {
    const [etcd] = standby.etcd.members
    await Promise.all([node.kill(), etcd.wipe()])
    await etcd.start()
    const starting = node.start()
    await eventually(() => node.output.includes('coordinator.state_lost'))
    const { code, stderr } = await standby.command('recover', '--peers', `127.0.0.1:${node.ports.peer}`)
    assert.equal(code, 0, stderr)
    await starting
    assert.match(await (await fetch(`${node.url}/v1/kv/greeting`)).text(), /hello/)
  })
})
