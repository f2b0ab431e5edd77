/** Each test changes the backup target under a running cluster, reads the status, and then restores what it promises. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { clusterStatus, requestTransfer } from '@orbitkv/cluster'
import { BackupTarget } from '@orbitkv/restore'
import type { Clock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { Bucket } from './bucket.ts'
import type { Life } from './life.ts'
import { rehearse } from './rehearsal.ts'
import { backupSettings } from './site.ts'
import { kill, withLife } from './with-life.ts'

// Otherwise the next scheduled backup would repair the target by chance. The file therefore runs in its own process.
Object.assign(backupSettings, { incrementalEvery: 3_600_000, fullEvery: 3_600_000 })

async function assertNoticed({ primary: site, clock }: Life, problem: RegExp): Promise<void> {
  await clock.sleep(4 * backupSettings.archiveEvery)
  const { restorableUpTo, shards } = await clusterStatus(site.connect())
  assert.equal(restorableUpTo, 0)
  assert.match(shards.map((shard) => shard.problem).join(), problem)
}

async function assertRestorable({ primary: site, clock, clients }: Life): Promise<void> {
  await clients.write(4)
  const writtenAt = clock.now()
  await clock.sleep(5 * backupSettings.archiveEvery)
  assert.ok((await clusterStatus(site.connect())).restorableUpTo! > writtenAt)
  kill(site)
  const ids = (await rehearse(site, site.id, undefined)).keys.map((key) => key.split('}')[1])
  assert.deepEqual(
    clients.model.writes.filter(({ id, state }) => state === 'kept' && !ids.includes(id)),
    [],
  )
}

function remove({ objects }: Bucket, pattern: RegExp): void {
  const keys = [...objects.keys()].filter((key) => pattern.test(key))
  assert.ok(keys.length > 0)
  for (const key of keys) objects.delete(key)
}

for (const [what, pattern] of Object.entries({
  pieces: /\/data\//,
  "the full backup's manifest": /\/manifests\/\d+0000$/,
  everything: /./,
})) {
  test(`the loss of ${what} ends the promise, until a full backup has replaced it`, () =>
    withLife(
      async (life) => {
        await life.clock.sleep(backupSettings.archiveEvery)
        remove(life.bucket, pattern)
        life.bucket.refused = /manifests\/\d+0000$|manifests\/0+1$/
        await assertNoticed(life, /is no longer in .*the next full backup replaces it/)
        life.bucket.refused = undefined
        await assertRestorable(life)
      },
      { nodes: 1, replicas: 1, shards: 2 },
    ))
}

test('lost member records are written again', () =>
  withLife(
    async (life) => {
      remove(life.bucket, /^sets\/|\/members\//)
      await assertRestorable(life)
    },
    { nodes: 1, replicas: 1 },
  ))

test('a target that keeps losing objects is not filled with full backups', () =>
  withLife(
    async (life) => {
      const { objects } = life.bucket
      const countFull = (): number =>
        [...objects.keys()].filter((key) => /^shard-000.*manifests\/\d+0000$/.test(key)).length
      const before = countFull()
      remove(life.bucket, /\/data\//)
      objects.set = (key, body) => (key.includes('/data/') ? objects : Map.prototype.set.call(objects, key, body))
      await life.clock.sleep(10 * backupSettings.archiveEvery)
      await assertNoticed(life, /is no longer in/)
      assert.equal(countFull(), before + 2)
    },
    { nodes: 1, replicas: 1 },
  ))

for (const pattern of [/\/data\//, /\/log-1\//]) {
  test(`a leader without a backup of its own notices the loss of ${pattern}`, () =>
    withLife(async (life) => {
      const { primary: site, clock } = life
      const next = site.machines.find((machine) => machine !== site.cluster.leaderOf(0))!
      await life.clients.write(120)
      site.slowShards = [0]
      const client = site.connect()
      await client.metadata.refresh()
      await requestTransfer(client, 0, next.name)
      await life.clients.write(8)
      await clock.sleep(4 * backupSettings.archiveEvery)
      assert.ok((await clusterStatus(client)).restorableUpTo! > 0)
      remove(life.bucket, pattern)
      await assertNoticed(life, /is no longer in/)
    }))
}

for (const [who, shape] of [
  ['a follower', { nodes: 3, replicas: 3, shards: 1 }],
  ['the leader of another shard', { nodes: 2, replicas: 1, shards: 2 }],
] as const) {
  test(`${who} with a target of its own ends the promise, until it has the shared one`, (t) =>
    withLife(async (life) => {
      const { primary: site, bucket, world } = life
      const machine = site.machines.find((one) => one !== site.cluster.leaderOf(0))!
      const restart = (): void => {
        site.switchOff(machine)
        site.switchOn(machine)
      }
      const local = new Bucket(world.random)
      const { mock } = t.mock.method(bucket, 'connect', local.connect.bind(local))
      restart()
      await assertNoticed(
        life,
        /lacks what the leader of shard \d has backed up; give every node the same backup.target/,
      )
      mock.restore()
      restart()
      await assertRestorable(life)
    }, shape))
}

test('a follower with another key ends the promise', (t) =>
  withLife(
    async (life) => {
      const { primary: site, bucket } = life
      const machine = site.machines.find((one) => one !== site.cluster.leaderOf(0))!
      const options = { disk: new SimulatedDisk(), randomUint32: () => 1, key: new Uint8Array(32) }
      const withKey = (clock: Clock) => new BackupTarget('s3://backups', bucket.connect(clock), { ...options, clock })
      t.mock.method(site, 'backupTarget', withKey)
      site.switchOff(machine)
      site.switchOn(machine)
      await assertNoticed(life, /the leader of shard 0 uses another backup key/)
    },
    { nodes: 3, replicas: 3, shards: 1 },
  ))

test('objects that the bucket does not list yet are not lost', () =>
  withLife(
    async ({ primary: site, bucket, clock, clients }) => {
      const fulls = (): string[] => [...bucket.objects.keys()].filter((key) => /manifests\/\d+0000$/.test(key))
      const before = fulls()
      bucket.unlisted = /./
      for (let interval = 0; interval < 5; interval++) {
        await clients.write(2)
        await clock.sleep(backupSettings.archiveEvery)
        assert.ok((await clusterStatus(site.connect())).restorableUpTo! > 0)
      }
      bucket.unlisted = undefined
      assert.deepEqual(fulls(), before)
    },
    { nodes: 3, replicas: 3, shards: 1 },
  ))

test('the checks of an idle shard with three replicas make at most 216 requests a day, and resume with a write', (t) =>
  withLife(
    async (life) => {
      const { bucket, clock, clients } = life
      await clock.sleep(20 * backupSettings.archiveEvery)
      const before = bucket.requestCount
      await clock.sleep(60 * backupSettings.archiveEvery)
      const requestsPerDay = 24 * (bucket.requestCount - before)
      t.diagnostic(`${requestsPerDay} requests in 1,440 intervals`)
      assert.ok(requestsPerDay > 0 && requestsPerDay <= 216, `${requestsPerDay} requests`)
      remove(bucket, /\/data\//)
      bucket.refused = /manifests\/\d+0000$/
      await clients.write(2)
      await assertNoticed(life, /is no longer in/)
    },
    { nodes: 3, replicas: 3, shards: 1 },
  ))
