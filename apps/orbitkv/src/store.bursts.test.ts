/** Upkeep reaches the disk in small pieces. These tests count the most bytes that it transfers in a simulated millisecond. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB, Random } from '@orbitkv/base'
import type { DiskFile, OpenMode } from '@orbitkv/runtime'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { type OpenOptions, open } from './index.ts'

const keyCount = 1000
const valueBytes = 8 * KiB

/** Work takes time on this clock: a little for each reading, and more for the bytes that are copied. */
class WorkClock extends SimulatedClock {
  workedMs = 0

  override monotonic(): number {
    this.workedMs += 0.001
    return super.monotonic() + this.workedMs
  }

  override turn(): Promise<void> {
    return this.sleep(0)
  }
}

/** Counts reads, and the written bytes that a sync or write-back sends to the device. Commits are no upkeep. */
class MeteredDisk extends SimulatedDisk {
  readonly bytesByMs = new Map<number, number>()
  readonly totals: Record<string, number> = {}
  readonly clock: WorkClock

  constructor(clock: WorkClock) {
    super({ schedule: (run) => void clock.after(0, run) })
    this.clock = clock
  }

  override open(path: string, mode: OpenMode): DiskFile {
    const file = super.open(path, mode)
    const kind = path.startsWith('/backups') ? 'backup' : /checkpoint|\w+$/.exec(path)![0]
    const before = (method: keyof DiskFile, note: (length: number) => void): void => {
      const run = (file[method] as (...args: number[]) => unknown).bind(file)
      const metered = (...args: number[]): unknown => {
        this.clock.workedMs += (args[2] ?? 0) / MiB
        note(args[2])
        return run(...args)
      }
      Object.assign(file, { [method]: metered })
    }
    const unsent: number[] = []
    for (const read of ['read', 'readAsync'] as const) before(read, (bytes) => this.#count(`read ${kind}`, bytes))
    if (kind === 'log') return file
    before('write', (bytes) => unsent.push(bytes))
    for (const send of ['sync', 'writeBack'] as const)
      before(send, () =>
        this.#count(
          `write ${kind}`,
          unsent.splice(0).reduce((sum, bytes) => sum + bytes, 0),
        ),
      )
    return file
  }

  #count(what: string, bytes: number): void {
    this.bytesByMs.set(this.clock.now(), (this.bytesByMs.get(this.clock.now()) ?? 0) + bytes)
    this.totals[what] = (this.totals[what] ?? 0) + bytes
  }
}

type Store = Awaited<ReturnType<typeof open>>

/** Runs a program on a new store, checks the largest burst, and returns the MiB that were transferred, by kind. */
async function transferredBy(options: OpenOptions, program: (store: Store, clock: WorkClock) => Promise<unknown>) {
  // A merge starts by reading ahead in each of its inputs.
  const burstBytesMax = options.backend === 'lsm_tree' ? 2 * MiB : 1.25 * MiB
  const clock = new WorkClock()
  const disk = new MeteredDisk(clock)
  const run = async () => {
    const store = await open('/store', {
      disk,
      clock,
      segmentBytes: 4 * MiB,
      historyMs: 0,
      reserveBytes: 0,
      ...options,
    })
    await program(store, clock)
    const burstBytes = Math.max(...disk.bytesByMs.values())
    const totals = Object.fromEntries(Object.entries(disk.totals).map(([what, bytes]) => [what, bytes / MiB]))
    await store.close()
    assert.ok(burstBytes <= burstBytesMax, `${burstBytes} bytes at once, of ${JSON.stringify(totals)}`)
    return totals
  }
  const running = run()
  for (;;) {
    const totals = await Promise.race([running, clock.advanceSettling(100)])
    if (totals !== undefined) return totals
  }
}

async function overwrite(store: Store, clock: WorkClock, count: number): Promise<void> {
  const random = new Random(1)
  const value = random.bytes(valueBytes)
  for (let index = 0; index < count; index++) {
    await store.put(`key ${index < keyCount ? index : random.below(keyCount)}`, value)
    await clock.sleep(4)
  }
}

test('compaction', async () => {
  const totals = await transferredBy({ garbageBytesMin: 4 * MiB, historyMs: 20_000 }, async (store, clock) => {
    await overwrite(store, clock, 3 * keyCount)
    await clock.sleep(30_000)
  })
  assert.ok(totals['read log'] > 8 && totals['write sorted'] > 2, JSON.stringify(totals))
})

test('a checkpoint', async () => {
  const totals = await transferredBy({ checkpointBytes: 3 * MiB }, async (store, clock) => {
    const batch = store.batch()
    for (let index = 0; index < 100_000; index++) batch.put(`key ${index}`, '')
    await batch.commit()
    await clock.sleep(5000)
  })
  assert.ok(totals['write checkpoint'] > 2, JSON.stringify(totals))
})

test('the flushes and merges of an LSM tree', async () => {
  const options = {
    backend: 'lsm_tree',
    lsmMemtableBytes: 8 * MiB,
    lsmTuning: 'read_heavy',
    compaction: false,
  } as const
  const totals = await transferredBy(options, async (store, clock) => {
    await overwrite(store, clock, 2.5 * keyCount)
    await clock.sleep(70_000)
    assert.ok(Number(store.stats().details.compactions) > 0)
  })
  assert.ok(totals['write sst'] > 16, JSON.stringify(totals))
})

test('a backup at the default rate, and a scrub', async () => {
  const totals = await transferredBy({ scrubEveryMs: 60_000 }, async (store, clock) => {
    await overwrite(store, clock, keyCount)
    const startedAt = clock.now()
    await store.backup('/backups', { bytesPerSecond: 32 * MiB })
    const simulatedMs = clock.now() - startedAt
    assert.ok(simulatedMs > 100 && simulatedMs < 300, `8 MiB took ${simulatedMs} ms`)
    await clock.sleep(200_000)
    assert.ok(Number(store.stats().details.scrubbedBytes) > 2 * MiB)
  })
  assert.ok(totals['write backup'] > 7, JSON.stringify(totals))
})

test('a directly written segment is read back in pieces when it must give up its image', async () => {
  const options = { durability: 'always', directCommits: 'on', imageBytesMax: 0 } as const
  const totals = await transferredBy(options, (store, clock) => overwrite(store, clock, keyCount))
  assert.ok(totals['read log'] > 3, JSON.stringify(totals))
})

test('compaction reads nothing of a directly written segment that still has its image', async () => {
  await transferredBy(
    { durability: 'always', directCommits: 'on', garbageBytesMin: 1 * MiB, historyMs: 20_000, garbagePercentMax: 10 },
    async (store, clock) => {
      await overwrite(store, clock, 1.4 * keyCount)
      await clock.sleep(30_000)
    },
  ).then((totals) => assert.ok(totals['read log'] < 0.1 && totals['write sorted'] > 2, JSON.stringify(totals)))
})
