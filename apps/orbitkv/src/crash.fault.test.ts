/**
 * Power cuts at random points of random histories, on a disk that loses, tears and reorders unsynced writes.
 *
 * After each cut the store must open without repair, pass verification, and hold exactly the state after some prefix of
 * the writes. With durability `always`, that prefix includes every acknowledged write. A canary test runs on a disk
 * that ignores syncs, to prove that these checks can fail.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import { type CrashMode, eitherDisk, SimulatedClock, type SimulatedDisk } from '@orbitkv/runtime/simulated'
import type { Durability, Store } from '@orbitkv/store'
import { open } from './index.ts'

const runs = 1000
const modes: readonly CrashMode[] = ['random', 'prefix', 'drop-all', 'keep-all']

/** Segments of a few dozen writes, so that cuts also fall on their boundaries. */
const settings = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }

const watermarkPath = '/deep/store/log-00/durable'

type State = ReadonlyMap<string, string>

class History {
  /** The state after each revision. */
  readonly states: State[] = [new Map()]
  /** The highest revision that must survive: acknowledged or, under weaker durability, flushed. */
  promised = 0

  write(changes: readonly (readonly [string, string | undefined])[]): number {
    const state = new Map(this.states.at(-1))
    for (const [key, value] of changes) {
      if (value === undefined) state.delete(key)
      else state.set(key, value)
    }
    this.states.push(state)
    return this.states.length - 1
  }
}

async function someWrites(store: Store, history: History, random: Random, durability: Durability): Promise<void> {
  const acknowledged: Promise<void>[] = []
  for (let i = random.between(1, 30); i > 0; i--) {
    const key = `key-${random.below(12)}`
    const value = 'v'.repeat(random.chance(12) ? random.between(500, 6000) : random.between(0, 60)) + random.uint32()
    const other = `key-${random.below(12)}`
    const changes: [string, string | undefined][] = [[key, value]]
    if (random.chance(3)) changes.push([other, undefined])
    if (random.chance(5)) changes.push([`${key}-more`, value])
    const batch = store.batch()
    for (const [name, text] of changes) text === undefined ? batch.delete(name) : batch.put(name, text)
    const revision = history.write(changes)
    acknowledged.push(
      batch.commit().then(
        () => {
          if (durability === 'always') history.promised = Math.max(history.promised, revision)
        },
        () => {},
      ),
    )
    // Run a few microtasks: enough for a sync to start, to finish, or neither.
    await turn(random.below(random.pick([2, 12])))
  }
  if (random.chance(3)) await Promise.all(acknowledged)
  if (durability !== 'always' && random.chance(3)) {
    const revision = history.states.length - 1
    await store.flush()
    history.promised = revision
  }
}

/** Yields to the microtask queue `times` times. All operations of the simulated disk run as microtasks. */
async function turn(times: number): Promise<void> {
  for (let turns = times; turns > 0; turns--) await undefined
}

function readState(store: Store): State {
  return new Map(
    Array.from(store.range(), ({ key, value }) => [Buffer.from(key).toString(), Buffer.from(value).toString()]),
  )
}

/** Runs one history with several power cuts. Throws if a guarantee is violated. */
async function run(seed: number, durability: Durability, disk: SimulatedDisk): Promise<void> {
  const random = new Random(seed)
  const history = new History()
  const clock = new SimulatedClock()
  for (let cuts = random.between(1, 3); cuts >= 0; cuts--) {
    const options = { ...settings, disk, clock, durability, directCommits: seed % 4 < 2 ? 'on' : 'off' } as const
    if (random.chance(3)) {
      const opening = open('/deep/store', options)
      await turn(random.between(0, 40))
      disk.crash({ mode: random.pick(modes), random })
      await Promise.allSettled([opening.then((store) => store.close())])
    }
    const store = await open('/deep/store', options)
    const { revision, details } = store.stats()
    assert.equal(details.readOnly, '', 'a power cut is not damage')
    assert.ok(revision >= history.promised, `revision ${history.promised} was durable, but ${revision} was recovered`)
    assert.deepEqual(readState(store), history.states[revision], `the state matches revision ${revision}`)
    assert.deepEqual((await store.verify()).faults, [])
    // Forget the lost writes, and continue from the recovered state.
    history.states.length = revision + 1
    history.promised = revision
    if (cuts === 0) {
      await store.close()
      return
    }
    // A late ENOSPC drops what the sync covered, as an I/O error does. The store must write it again.
    if (seed % 3 === 0) disk.fail({ operation: 'sync', nth: random.between(1, 4), pathEnd: '.log', error: 'full' })
    const hold = random.chance(3) ? disk.holdSyncs() : undefined
    const writing = someWrites(store, history, random, durability)
    if (hold === undefined) await writing
    else await turn(random.between(20, 200))
    disk.crash({ mode: random.pick(modes), random })
    // The crashed store still runs in this process. Its remaining operations must fail without side effects.
    await Promise.allSettled([store.close(), writing])
    disk.clearFaults()
    // The watermark is only a lower bound, so its loss is no damage.
    if (seed % 5 === 0 && disk.exists(watermarkPath)) disk.spoil(watermarkPath, 0)
  }
}

describe('power cuts', () => {
  for (const durability of ['always', 'interval', 'none'] as const) {
    const fresh = durability === 'always' ? runs : 100
    test(`${fresh} histories with durability ${durability}`, async () => {
      for (const seed of seedsFor(`crash-${durability}`, { kept: [], fresh })) {
        const disk = eitherDisk({ seed })
        disk.syncsInline = seed % 2 === 0
        await run(seed, durability, disk).catch((error: unknown) => {
          throw new Error(`seed ${seed} (ORBIT_SEED=${seed} runs it alone)`, { cause: error })
        })
      }
    })
  }

  test('canary: a disk that ignores syncs fails them', async () => {
    let caught = 0
    for (let seed = 1; seed <= 50; seed++) {
      const disk = eitherDisk({ seed })
      disk.syncLies = true
      await run(seed, 'always', disk).catch(() => caught++)
    }
    assert.ok(caught >= 25, `${caught} of 50 histories noticed`)
  })
})
