/** The nodes of a restore reach the state that one machine restores, whichever of them are killed and when. */

import assert from 'node:assert/strict'
import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { type TestContext, test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { type Coordinator, coordinatorErrors, type Entry, Metadata } from '@orbitkv/coordination'
import { type Change, putChange } from '@orbitkv/engine'
import { type ClusterProgress, ClusterRestore, type ClusterRestoreOptions, pickSet } from '@orbitkv/restore'
import { clusterVersionMax, SlotMap } from '@orbitkv/routing'
import { type Clock, realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { readPrepared } from '@orbitkv/transactions'
import { open, type Store } from 'orbitkv'
import type { Configuration } from '../../config/load.ts'
import { Repository } from './repository.ts'
import { restoreSet } from './restore-set.ts'

type Log = readonly (readonly Change[])[]

const killed = new Error('killed')
const small = { segmentBytes: 65_536, zeroAheadBytes: 4096, reserveBytes: 0 }
/** A thousand times faster, so that pauses are short and progress is reported. */
const clock: Clock = {
  ...realClock,
  sleep: () => realClock.sleep(2),
  after: (ms, run) => realClock.after(ms / 1000, run),
}

const put = (key: string): Change => putChange(0, Buffer.from(key), Buffer.from('x'))
const owns = (record: object): Change =>
  putChange(292, Buffer.alloc(0), Buffer.from(JSON.stringify({ version: 1, ...record })))
/** A record of version 1 whose value is the integer 0. A restore reads only the keys of transaction records. */
const placeholder = Buffer.from([1, 5, 0, 0, 0, 0, 0, 0, 0, 0])
const prepares = (id: string): Change => putChange(289, Buffer.from(`${id}\0\0\0\0`), placeholder)
const decides = (id: string): Change => putChange(290, Buffer.from(id), placeholder)

function needs(shard: number, revision: number): Change {
  const value = Buffer.alloc(8)
  value.writeBigUInt64BE(BigInt(revision))
  return putChange(291, Uint8Array.of(0, shard), value)
}

/** A repository with one shard for each log, and an empty coordinator. */
async function setUp(t: TestContext, logs: readonly Log[], firstShards = logs.length) {
  const root = mkdtempSync(`${tmpdir()}/orbit-restore-`)
  t.after(() => rmSync(root, { recursive: true }))
  const settings: Record<string, string> = { 'backup.target': `${root}/backups`, 'backup.key_file': '' }
  const config = { get: (key: string) => settings[key] } as unknown as Configuration
  const repository = await Repository.open({ config, env: {}, clock: realClock }, '--from')
  for (const [shard, batches] of logs.entries()) {
    const directory = `shard-00${shard}`
    const store = await open(`${root}/${directory}`, { ...small, durability: 'none' })
    for (const changes of batches) {
      store.owner.beginTurn()
      store.owner.write(changes)
      await new Promise((resolve) => store.owner.settle(resolve))
    }
    const { storeId } = await store.backup(`${root}/backups/${directory}`)
    await store.close()
    await repository.top.writeMember({
      set: 'old',
      shard,
      directory,
      storeId,
      slots: SlotMap.even(firstShards).toJSON(),
    })
  }
  const entries = new Map<string, Entry>()
  let revision = 0
  /** After `writesLeft` writes, the next one takes effect without a reply, and all later requests fail. */
  const connect = (writesLeft = Infinity): Coordinator =>
    ({
      list: async () => (writesLeft < 0 ? Promise.reject(killed) : { entries: [...entries.values()], revision }),
      async swap({ key, expected, value }) {
        if (writesLeft < 0) throw killed
        if (entries.get(key)?.value !== expected) return undefined
        entries.set(key, { key, value, revision: ++revision })
        if (!key.includes('/progress/') && --writesLeft < 0) throw killed
        return revision
      },
    }) as Coordinator
  const restore = (id: string, more: Partial<ClusterRestoreOptions> = {}) =>
    new ClusterRestore({
      ...{ repository, clock, setId: undefined, moment: undefined, patienceMs: 0, size: 3, replicas: 3 },
      path: `${root}/${id}`,
      disk: realDisk(),
      randomUint32: realRandomUint32,
      remove: (path) => rm(path, { recursive: true, force: true }),
      coordinator: connect(),
      node: { id, zone: id, endpoints: { peer: { host: '127.0.0.1', port: 1 } }, serviceShards: [] },
      open: ({ path }) => open(path, small),
      warn: () => {},
      report: () => {},
      ...more,
    }).run()
  return { root, repository, connect, restore }
}

type World = Awaited<ReturnType<typeof setUp>>

async function stateOf(path: string): Promise<string> {
  const store: Store = await open(path, small)
  const keys = Array.from(store.range(), ({ key }) => Buffer.from(key).toString())
  const prepared = readPrepared(store.owner).map(({ id }) => `prepared ${id}`)
  await store.close()
  return [...keys, ...prepared].join()
}

/** Restores onto three nodes, each of which is killed twice and may lose its disk. Resolves to the state of each shard. */
async function restoreWithKills({ root, connect, restore }: World, random: Random): Promise<string[]> {
  await Promise.all(
    ['a', 'b', 'c'].map(async (id) => {
      for (const writes of [random.below(6), random.below(6), Infinity]) {
        const error = await restore(id, { coordinator: connect(writes) }).then(
          () => undefined,
          (cause) => cause,
        )
        if (error === undefined) return
        if (error !== killed) throw error
        if (random.chance(3)) rmSync(`${root}/${id}`, { recursive: true, force: true })
      }
    }),
  )
  const metadata = new Metadata(connect())
  await metadata.refresh()
  const { shards } = new SlotMap(metadata.cluster!.slots)
  assert.equal(metadata.all('shards').size, shards.length)
  assert.equal(metadata.all('nodes').size, 3)
  assert.equal(metadata.cluster!.clusterVersion, clusterVersionMax)
  const held = ['a', 'b', 'c'].flatMap((id) =>
    readdirSync(`${root}/${id}/cluster`, { recursive: true, encoding: 'utf8' }),
  )
  assert.equal(held.filter((name) => /^replicas\/\d+$/.test(name)).length, shards.length, 'each is restored once')
  const states: string[] = []
  for (const shard of shards.toSorted()) {
    const [node] = metadata.get('shards', shard)!.members[0].split('/')
    states.push(await stateOf(`${root}/${node}/cluster/replicas/${shard}/store-restored`))
  }
  return states
}

// Slots: b 3300 and f 3168, c 7365, a 15495 and d 11298.
const frozen = [
  owns({ first: 0, last: 8191, isSwept: true, freeze: { child: 2, first: 4096, attempt: 1, position: 2 } }),
]
const shared = [[put('b'), put('c')], frozen]
const parent = [...shared, [owns({ first: 0, last: 4095, isSwept: false })], [put('f')]]
const child = [...shared, [owns({ first: 4096, last: 8191, isSwept: false })], [put('{c}2')]]

for (const seed of seedsFor('cluster restore', { kept: [1], fresh: 1 })) {
  test(`shards whose backups end at different times are cut as one machine cuts them, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const logs: Change[][][] = [[], [], [], [], []]
    for (let i = 0; i < 100; i++) {
      const [shard, other] = [random.below(5), random.below(5)]
      logs[shard].push([put(`${i}`), ...(shard === other ? [] : [needs(other, logs[other].length)])])
    }
    const world = await setUp(
      t,
      logs.map((log) => log.slice(0, -random.between(1, 8))),
    )
    const { root, repository } = world
    const path = `${root}/alone`
    const alone = await restoreSet({
      ...{ repository, path, clock, moment: undefined, set: await pickSet(repository, undefined), progress: () => {} },
      open: ({ directory }) => open(`${path}/${directory}`, small),
    })
    const expected = await Promise.all(alone.map(({ directory }) => stateOf(`${path}/${directory}`)))
    assert.deepEqual(await restoreWithKills(world, random), expected)
  })

  test(`a split that its parent lacks is undone, with what depends on it, seed ${seed}`, async (t) => {
    const world = await setUp(t, [shared, [[put('a')], [put('d'), needs(2, 4)]], child], 2)
    assert.deepEqual(await restoreWithKills(world, new Random(seed)), ['b,c', 'a'])
  })
}

test('a completed split is kept, and only undecided transactions are aborted', async (t) => {
  const other = [[put('a'), prepares('decided'), prepares('open')]]
  const world = await setUp(t, [[...parent, [decides('decided')]], other, child], 2)
  assert.deepEqual(await restoreWithKills(world, new Random(1)), ['b,c,f', 'a,prepared decided', 'b,c,{c}2'])
})

test('the records of version 1', async (t) => {
  const { connect, restore } = await setUp(t, [[[put('b'), decides('t')]], [[put('a')], [put('d'), needs(0, 2)]]])
  const { cluster } = await restore('a', { size: 1, replicas: 1 })
  const { entries } = await connect().list()
  const kept = entries.filter(({ key }) => /^restore\/(agreement|shards)/.test(key))
  const records = Object.fromEntries(kept.map(({ key, value }) => [key, JSON.parse(value!.replace(cluster, 'ID'))]))
  const golden = new URL('../../../../../fixtures/restore-v1/records.json', import.meta.url)
  const expected = JSON.parse(readFileSync(golden, 'utf8'))
  // Release 0.5.0 neither writes nor reads these optional fields.
  const { droppedFrom } = records['restore/shards/1']
  assert.ok(droppedFrom > 0)
  Object.assign(expected['restore/shards/0'], { held: 1 })
  Object.assign(expected['restore/shards/1'], { held: 2, droppedFrom })
  for (const key of ['restore/shards/0', 'restore/shards/1']) {
    const { heldAt } = records[key]
    assert.ok(heldAt > 0 && heldAt <= droppedFrom)
    Object.assign(expected[key], { heldAt, jumps: [] })
  }
  assert.deepEqual(records, expected)
})

test('a repeated restore accepts neither another state, nor a directory that lacks its shards', async (t) => {
  const { root, restore } = await setUp(t, [[[put('a')]]])
  const alone = { size: 1, replicas: 1 }
  await restore('a', alone)
  for (const other of [{ moment: { time: 1 } }, { setId: 'another' }]) {
    await assert.rejects(restore('a', { ...alone, ...other }), { code: 'node.cluster_exists' })
  }
  rmSync(`${root}/a/cluster/replicas/0`, { recursive: true })
  await assert.rejects(restore('a', alone), { code: 'backup.not_empty' })
  // With only its lock left, the directory counts as a new disk.
  rmSync(`${root}/a/cluster/replicas`, { recursive: true })
  assert.equal((await restore('a', alone)).shards.length, 1)
})

test('a node that has lost its disk restores a shard again while it is forming, and not once it has served', async (t) => {
  const { root, connect, restore } = await setUp(t, [[[put('a')]]])
  const restoreAll = () => Promise.all(['a', 'b', 'c'].map((id) => restore(id)))
  await restoreAll()
  const metadata = new Metadata(connect())
  for (const forming of [true, false]) {
    await metadata.refresh()
    const elect = { epoch: forming ? 7 : 9, election: 'held', forming }
    const [lost] = (await metadata.update('shards', 0, (record) => ({ ...record!, ...elect }))).members
    rmSync(`${root}/${lost.split('/')[0]}`, { recursive: true })
    const restored = (await restoreAll()).flatMap(({ shards }) => shards)
    await metadata.refresh()
    const { epoch, members } = metadata.get('shards', 0)!
    assert.deepEqual([restored.length, epoch, members.includes(lost)], forming ? [1, 8, false] : [0, 9, true])
  }
})

test('the replicas of an abandoned restore are removed, and an unavailable coordinator is reported', async (t) => {
  const { root, connect, restore } = await setUp(t, [[[put('a')]]])
  await assert.rejects(restore('a', { size: 1, replicas: 1, coordinator: connect(0) }), killed)
  mkdirSync(`${root}/a/cluster/replicas/7`, { recursive: true })
  const warnings: Error[] = []
  const down = coordinatorErrors.unavailable({ endpoints: 'etcd', reason: 'down' })
  const working = connect()
  const coordinator = { ...working, list: () => (warnings.length === 0 ? Promise.reject(down) : working.list()) }
  await restore('a', { size: 1, replicas: 1, coordinator, patienceMs: 60_000, warn: (error) => warnings.push(error) })
  assert.deepEqual([warnings, existsSync(`${root}/a/cluster/replicas/7`)], [[down], false])
})

test('a node reports whom it waits for, and other settings or another cluster are refused', async (t) => {
  const { connect, restore } = await setUp(t, [[[put('a')]], [[put('b')]]])
  const reports: ClusterProgress[] = []
  let onWait = (): void => {}
  const waiting = new Promise<void>((resolve) => {
    onWait = resolve
  })
  const report = (progress: ClusterProgress): void => {
    if (reports.push(progress) > 0 && progress.awaited === '1 more of 2 nodes') onWait()
  }
  const first = restore('a', { size: 2, replicas: 2, report })
  await waiting
  await assert.rejects(restore('b', { size: 3 }), { code: 'node.restore_differs', message: /cluster.size 2/ })
  await assert.rejects(restore('b', { size: 2, replicas: 2, moment: { time: 1 } }), /--at/)
  const { cluster } = await restore('b', { size: 2, replicas: 2 })
  assert.equal((await first).cluster, cluster)
  assert.ok(reports.some(({ own }) => own.bytesDone > 0 && own.bytesDone === own.bytesTotal))
  for (const id of ['a', 'late']) assert.deepEqual(await restore(id, { size: 2, replicas: 2 }), { cluster, shards: [] })

  const metadata = new Metadata(connect())
  await metadata.refresh()
  await metadata.update('cluster', 'config', (record) => ({ ...record!, id: 'another' }))
  await assert.rejects(restore('c'), { code: 'node.cluster_exists' })
})
