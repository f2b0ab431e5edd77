/** Another program removes, replaces or copies the files of a store, on every backend. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { hour, MiB } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { open, repairStore, type Store, verifyStore } from './index.ts'

const root = fs.mkdtempSync(join(tmpdir(), 'orbit-surroundings-'))
after(() => fs.rmSync(root, { recursive: true, force: true }))
const options = { segmentBytes: MiB, checkpointBytes: MiB, reserveBytes: 0 }
const value = 'v'.repeat(20_000)
const stored = ['compacted', 'logged']
const skip = process.platform !== 'linux' && 'this system has other tools for copying'

const newPath = (): string => join(fs.mkdtempSync(join(root, 'store-')), 'data')
const filesOf = (path: string): string[] =>
  fs
    .globSync('**', { cwd: path })
    .filter((name) => fs.statSync(join(path, name)).isFile())
    .sort()
const keysOf = (store: Store): string[] => Array.from(store.range(), ({ key }) => Buffer.from(key).toString())

async function assertHolds(path: string, keys: readonly string[], what: string): Promise<void> {
  assert.deepEqual((await verifyStore(path)).faults, [], what)
  const store = await open(path, options)
  assert.deepEqual(keysOf(store), keys.toSorted(), what)
  await store.close()
}

async function untilReason(store: Store, pattern: RegExp): Promise<void> {
  for (let tries = 0; tries < 3000 && !pattern.test(store.health.reason); tries++) await sleep(20)
  assert.match(store.health.reason, pattern)
  await assert.rejects(store.put('refused', ''), /was removed, moved or replaced/)
}

const changes: Record<string, (file: string) => void> = {
  removed: (file) => fs.rmSync(file),
  replaced(file) {
    fs.writeFileSync(`${file}.other`, 'of another program')
    fs.renameSync(`${file}.other`, file)
  },
}

const copies = ['cp -al $0 $1', 'cp -r $0 $1', 'mkdir $1 && tar c -C $0 . | tar x -C $1']

for (const backend of ['mmap', 'lsm_tree', 'btree', 'rocksdb'] as const) {
  test(backend, { skip }, async (t) => {
    const original = newPath()
    {
      const store = await open(original, { ...options, backend })
      await store.put('compacted', value)
      await store.compact()
      await store.put('logged', value)
      await store.close()
    }
    const clone = (): string => {
      const path = newPath()
      fs.cpSync(original, path, { recursive: true })
      return path
    }

    for (const [how, change] of Object.entries(changes)) {
      await t.test(`no write is lost if any one file is ${how} just before the store closes`, async () => {
        for (let index = 0; ; index++) {
          let path = clone()
          const store = await open(path, { ...options, durability: 'none' })
          assert.deepEqual(keysOf(store), stored)
          // All backends treat the other files alike.
          const name = filesOf(path).filter((one) => backend === 'mmap' || /^table\/(?!LOG)|\.log$/.test(one))[index]
          if (name === undefined) return store.close()
          change(join(path, name))
          await store.put('later', value)
          await store.close()
          if (/^table\/(CURRENT|manifest)$/.test(name)) {
            assert.match(store.health.reason, /cannot be put back.*orbit repair/)
            await repairStore(path, { target: `${path}.repaired` })
            path += '.repaired'
          }
          await assertHolds(path, [...stored, 'later'], name)
        }
      })
    }

    await t.test('it notices by itself, and its files are back before a crash', async () => {
      const [path, crashed] = [clone(), newPath()]
      const store = await open(path, options)
      assert.deepEqual(keysOf(store), stored)
      for (const name of filesOf(path)) if (/\.(log|json|sorted|sst|mdb)$/.test(name)) fs.rmSync(join(path, name))
      const later = await store.put('later', value).then(
        () => ['later'],
        () => [],
      )
      await untilReason(store, /has put everything back, so restart it/)
      // Without the addon, the lock names this process, which a real crash would have ended.
      fs.cpSync(path, crashed, { recursive: true, filter: (file) => !file.startsWith(join(path, 'lock')) })
      await assertHolds(crashed, [...stored, ...later], backend)
      await store.close()
    })

    await t.test('each way to copy it gives an independent store, or a refusal', async () => {
      for (const command of backend === 'mmap' ? copies : copies.slice(0, 1)) {
        const paths = [clone(), newPath()]
        execFileSync('sh', ['-c', command, ...paths])
        const stores = [await open(paths[0], options), await open(paths[1], options)]
        for (const [index, store] of stores.entries()) await store.put(`own ${index}`, value)
        for (const store of stores) await store.close()
        for (const [index, path] of paths.entries()) await assertHolds(path, [...stored, `own ${index}`], command)
      }
      const [links, copy] = [newPath(), newPath()]
      execFileSync('cp', ['-as', original, links])
      await assert.rejects(open(links), { code: 'open.linked_copy', message: /cp -aL/ })
      execFileSync('cp', ['-aL', links, copy])
      await assertHolds(copy, stored, 'cp -aL')
    })
  })
}

for (const [what, change] of Object.entries({
  'an emptied log': (path: string) => fs.truncateSync(join(path, 'log-00/0000000001.log')),
  'a removed directory': (path: string) => fs.rmSync(path, { recursive: true }),
})) {
  test(`after ${what}, the store stops writing, and its data can still be read out`, { skip }, async () => {
    const path = newPath()
    const store = await open(path, { ...options, backend: 'mmap' })
    await store.put('key', value)
    change(path)
    await untilReason(store, /cannot be put back.*copy the data out/)
    assert.notDeepEqual((await store.verify()).faults, [])
    assert.deepEqual(keysOf(store), ['key'])
    await store.close()
  })
}

test('close fails if the directory of its last writes is gone, whether or not the store has noticed', {
  skip,
}, async () => {
  for (const hasNoticed of [false, true]) {
    const store = await open(newPath(), { ...options, backend: 'mmap', durability: 'none' })
    await store.put('key', value)
    fs.rmSync(store.path, { recursive: true })
    if (hasNoticed) assert.notDeepEqual((await store.verify()).faults, [])
    await assert.rejects(store.close(), { code: 'disk.not_found' })
    assert.equal(fs.existsSync(store.path), false)
  }
})

test('an idle store goes on once its directory has been moved back', { skip }, async () => {
  const path = newPath()
  const store = await open(path, { ...options, backend: 'mmap' })
  fs.renameSync(path, `${path}.moved`)
  await store.verify()
  assert.equal(store.health.status, 'failed')
  fs.renameSync(`${path}.moved`, path)
  await store.put('key', value)
  for (let tries = 0; tries < 3000 && store.health.reason !== ''; tries++) await sleep(20)
  assert.equal(store.health.status, 'ok')
  await store.close()
  await assertHolds(path, ['key'], 'moved back')
})

test('a compaction that is not yet committed takes the place of its removed inputs', { skip }, async () => {
  const path = newPath()
  const sizes = { historyMs: 0, garbageBytesMin: MiB, garbagePercentMax: 5, checkpointBytes: 8 * MiB }
  const loader = await open(path, { ...options, ...sizes, backend: 'mmap', durability: 'none', compaction: false })
  const keys = Array.from({ length: 2000 }, (_, index) => `key ${index}`)
  for (const key of [...keys, ...keys.slice(0, 300).filter((_, index) => index % 2 === 0)]) await loader.put(key, value)
  await loader.close()
  const store = await open(path, { ...options, ...sizes })
  for (let tries = 0; tries < 30_000 && !store.stats().details.pendingCompactionBytes; tries++) await sleep(2)
  assert.notEqual(store.stats().details.pendingCompactionBytes, 0)
  for (const name of filesOf(path)) if (name.endsWith('.log')) fs.rmSync(join(path, name))
  await store.close()
  assert.match(store.health.reason, /has put everything back/)
  await assertHolds(path, keys, 'compacted')
})

for (const place of ['indexOf', 'lastIndexOf'] as const) {
  test(`other keys still expire after damage to ${place === 'indexOf' ? 'an entry of the expiry index' : 'an expiring key'}`, async () => {
    const path = newPath()
    let offsetMs = 0
    const clock = { ...realClock, now: () => Date.now() + offsetMs }
    const settings = { ...options, backend: 'mmap', durability: 'none', clock } as const
    {
      const store = await open(path, settings)
      for (let key = 0; key < 100; key++) {
        await store.put(key === 50 ? 'the damaged key' : `session ${key}`, '', { ttl: hour + 10 * key })
        await store.flush()
      }
      for (let key = 0; key < 150; key++) await store.put(`page ${key}`, value)
      await store.close()
    }
    const file = join(path, 'log-00/0000000001.log')
    const bytes = fs.readFileSync(file)
    bytes[bytes[place]('the damaged key') + 5] ^= 1
    fs.writeFileSync(file, bytes)
    const store = await open(path, settings)
    offsetMs = 2 * hour
    for (let tries = 0; tries < 1000 && store.stats().keysExpired < 99; tries++) await sleep(20)
    assert.equal(store.stats().keysExpired, 99)
    await store.close()
  })
}
