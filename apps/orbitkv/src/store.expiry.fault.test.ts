/**
 * Power cuts while keys expire, on a disk that loses, tears and reorders unsynced writes. After each cut, acknowledged keys
 * exist until their expiry and not after it, and exactly the keys with an expiry have an entry in the expiry index.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { type CrashMode, eitherDisk, SimulatedClock, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { open, type Store } from './index.ts'
import { entriesOf, expiryKeyspace, smallSegments, turn } from './store-suite.ts'

const modes: readonly CrashMode[] = ['random', 'prefix', 'drop-all', 'keep-all']
const keysPerRound = 2400
/** Few distinct times, so that more keys expire together than one slice removes. */
const ttls = [undefined, 100, 200]

/** The expiry time of each key, or 0 for none. `put` covers all puts, and `acknowledged` only those that resolved. */
interface Keys {
  readonly put: Map<string, number>
  readonly acknowledged: Map<string, number>
}

async function write(store: Store, clock: SimulatedClock, random: Random, { put, acknowledged }: Keys): Promise<void> {
  for (let i = 0; i < keysPerRound; i += 50) {
    const batch = store.batch()
    const written: [string, number][] = []
    for (let j = 0; j < 50; j++) {
      const ttl = random.pick(ttls)
      const key = `key-${put.size}`
      const expiresAt = ttl === undefined ? 0 : clock.now() + ttl
      batch.put(key, String(expiresAt), ttl === undefined ? {} : { ttl })
      put.set(key, expiresAt)
      written.push([key, expiresAt])
    }
    await batch.commit()
    for (const [key, expiresAt] of written) acknowledged.set(key, expiresAt)
  }
}

function check(store: Store, now: number, { put, acknowledged }: Keys): void {
  const found = new Map(entriesOf(store))
  for (const [key, value] of found) {
    const expiresAt = put.get(key) as number
    assert.equal(value, String(expiresAt))
    assert.ok(expiresAt === 0 || expiresAt > now, `${key} expired at ${expiresAt} but exists at ${now}`)
  }
  for (const [key, expiresAt] of acknowledged) {
    if (expiresAt === 0 || expiresAt > now) assert.ok(found.has(key), `${key} was acknowledged`)
  }
  store.owner.beginTurn()
  // Expired keys that are not removed yet are invisible, but still count.
  const staying = [...found.keys()].filter((key) => put.get(key) === 0).length
  assert.equal(store.owner.count(expiryKeyspace), store.owner.count(0) - staying)
}

/** Returns whether a power cut happened while only some of the expired keys had been removed. */
async function run(seed: number): Promise<boolean> {
  const random = new Random(seed)
  const disk = eitherDisk({ seed })
  disk.syncsInline = seed % 2 === 0
  const clock = new SimulatedClock()
  const options = { ...smallSegments, disk, clock }
  const keys: Keys = { put: new Map(), acknowledged: new Map() }
  let cutAmid = false
  for (let cuts = random.between(1, 3); cuts > 0; cuts--) {
    const store = await open('/store', options)
    check(store, clock.now(), keys)
    await write(store, clock, random, keys)
    clock.advance(random.pick([50, 100, 101, 200]))
    for (let turns = random.below(8); turns > 0; turns--) await turn()
    check(store, clock.now(), keys)
    const shown = entriesOf(store).length
    cutAmid ||= store.stats().keysExpired > 0 && store.owner.count(0) > shown
    disk.crash({ mode: random.pick(modes), random })
    await Promise.allSettled([store.close()])
  }
  const last = await open('/store', options)
  check(last, clock.now(), keys)
  await clock.advanceAwaiting(2000)
  check(last, clock.now(), keys)
  assert.equal(last.owner.count(expiryKeyspace), 0, 'all keys with an expiry are gone')
  assert.deepEqual((await last.verify()).faults, [])
  await last.close()
  return cutAmid
}

test('power cuts while keys expire', async () => {
  const seeds = seedsFor('expiry-cuts', { kept: [], fresh: 12 })
  let cutAmid = 0
  for (const seed of seeds) {
    const wasAmid = await run(seed).catch((error: unknown) => {
      throw new Error(`seed ${seed} (ORBIT_SEED=${seed} runs it alone)`, { cause: error })
    })
    if (wasAmid) cutAmid++
  }
  if (seeds.length > 1) assert.ok(cutAmid > seeds.length / 4, 'cuts fall while keys expire')
})

for (const damaged of ['record', 'due entry']) {
  test(`a damaged ${damaged} of an expired key fails neither the process nor any write, with every read checked`, async () => {
    const disk = simulatedServerDisk()
    const clock = new SimulatedClock()
    const store = await open('/store', { ...smallSegments, imageBytesMax: 0, checksums: 'always', disk, clock })
    await store.put('session', 'v', { ttl: 1000 })
    await store.put('later', 'v', { ttl: 2000 })
    // Fill the first log segment, because reads do not verify checksums in the newest one.
    for (let i = 0; i < 40; i++) await store.put(`k${i}`, 'v'.repeat(600), { durability: 'none' })
    const path = '/store/log-00/0000000001.log'
    const file = disk.open(path, 'read')
    const bytes = Buffer.alloc(file.size())
    file.read(bytes, 0, bytes.length, 0)
    file.close()
    // The key appears twice in the log: first in its expiry index entry, then in its own record.
    const entry = bytes.indexOf('session')
    disk.flipBit(path, damaged === 'record' ? bytes.indexOf('session', entry + 1) + 'session'.length : entry - 1, 1)
    await clock.advanceAwaiting(3000)
    assert.equal(store.get('later'), undefined)
    if (damaged === 'record') assert.equal(store.stats().keysExpired, 1, 'the undamaged key is removed')
    await store.put('again', 'v', { ttl: 1000 })
    assert.ok(store.has('again'))
    await store.close()
  })
}
