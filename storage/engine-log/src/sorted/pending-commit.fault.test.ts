/** Compaction of a store that keeps its checkpoint: power cuts, failed operations, copies, and what a pass reads. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, Random } from '@orbitkv/base'
import type { Engine, RecordView } from '@orbitkv/engine'
import { exportSnapshot, installSnapshot } from '@orbitkv/log'
import { type Disk, diskErrors, type MemoryShare } from '@orbitkv/runtime'
import type { CrashMode } from '@orbitkv/runtime/simulated'
import { assertRefusal, closeCrashed } from '../crashed-engine-suite.ts'
import { openLogEngine } from '../open.ts'
import { BlankingDisk, slicingClock, Workload } from '../upkeep-suite.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, imageBytesMax: 0 }
const shard = '/store/shard-000'

function open(disk: Disk, settings: object = {}, { path = '/store', readOnly = false } = {}) {
  const [random, memory] = [new Random(1), { bytes: 64 * KiB } as MemoryShare]
  const options = { disk, clock: slicingClock(), memory, readOnly, randomUint32: (): number => random.uint32() }
  return openLogEngine(path, { ...options, config: { ...config, checkpointBytes: 64 * KiB, ...settings } })
}

/** Opens a store that has a checkpoint and garbage. */
async function storeWithGarbage(keys = 300, overwrites = (2 * keys) / 3) {
  const [disk, workload] = [new BlankingDisk(), new Workload(new Random(1), keys)]
  const loader = await open(disk)
  workload.load(loader)
  workload.write(loader, overwrites / 10, 8)
  await loader.close()
  const engine = await open(disk)
  assert.equal(engine.stats().details.openedFromCheckpoint, true)
  engine.retain(engine.publishedRevision)
  return { disk, workload, engine }
}

/** Fails every change to a directory after the first `operations`, as if the machine had stopped there. */
function cutPowerAfter(disk: Disk, operations: number): { isCut(): boolean; restore(): void } {
  let left = operations
  const names = ['rename', 'remove', 'syncDirectory'] as const
  for (const name of names) {
    const run = disk[name].bind(disk) as (...paths: string[]) => never
    disk[name] = (...paths: string[]) => {
      if (left-- <= 0) throw diskErrors.failed({ operation: name, path: paths[0], reason: 'the power was cut' })
      return run(...paths)
    }
  }
  return { isCut: () => left < 0, restore: () => names.forEach((name) => void Reflect.deleteProperty(disk, name)) }
}

const pendingBytes = (engine: Engine): number => Number(engine.stats().details.pendingCompactionBytes)

describe('pending compactions', () => {
  for (const mode of ['random', 'keep-all'] satisfies CrashMode[]) {
    test(`after a power cut at any operation, the store opens from a checkpoint (${mode})`, async () => {
      let stagedUses = 0
      for (let operations = 1, isCut = true; isCut; operations++) {
        const { disk, workload, engine } = await storeWithGarbage(150)
        const power = cutPowerAfter(disk, operations)
        await engine.compact('all').catch(assertRefusal)
        isCut = power.isCut()
        await closeCrashed(engine)
        power.restore()
        disk.crash({ mode, random: new Random(operations) })
        if (disk.exists(`${shard}/checkpoint.new`) && disk.exists(`${shard}/contents`)) stagedUses++
        // The second round checks what the first one's clean-up left.
        for (let round = 0; round < 2; round++) {
          const reopened = await open(disk)
          assert.equal(reopened.stats().details.openingProblem, '', `after ${operations} operations`)
          workload.assertHeldBy(reopened)
          disk.crash({ mode, random: new Random(operations) })
          await closeCrashed(reopened)
        }
      }
      assert.ok(stagedUses > 0, 'some cut fell between the manifest and the checkpoint')
    })
  }

  const faults = [
    { operation: 'write', pathEnd: 'checkpoint.new', isPoisoned: false },
    { operation: 'rename', pathEnd: 'contents.new', isPoisoned: true },
    { operation: 'rename', pathEnd: 'checkpoint.new', isPoisoned: true },
  ] as const
  for (const { isPoisoned, ...fault } of faults) {
    test(`a failed ${fault.operation} of ${fault.pathEnd} loses nothing`, async () => {
      const { disk, workload, engine } = await storeWithGarbage()
      disk.fail({ ...fault, error: 'failed', lasting: true })
      await engine.compact('all').catch(assertRefusal)
      assert.equal(engine.health?.status, isPoisoned ? 'failed' : 'ok')
      if (!isPoisoned) assert.equal(pendingBytes(engine), 0, 'the compaction is committed without a checkpoint')
      workload.assertHeldBy(engine)
      await engine.close()
      disk.clearFaults()
      const reopened = await open(disk)
      assert.equal(reopened.stats().details.openedFromCheckpoint, isPoisoned)
      workload.assertHeldBy(reopened)
      await reopened.close()
    })
  }

  test('a reader, a copy and a close all get the whole store while a compaction is pending', async () => {
    const { disk, workload, engine } = await storeWithGarbage(1500)
    await engine.compact('garbage')
    assert.ok(pendingBytes(engine) > 0)
    const reader = await open(disk, {}, { readOnly: true })
    assert.equal(reader.count(0, {}), workload.revisions.size)
    await reader.close()
    workload.write(engine, 3, 8)

    const hold = await (engine as Required<Engine>).holdFiles()
    await installSnapshot(disk, '/copy', exportSnapshot(disk, hold, (fault) => new Error(fault.problem)).chunks)
    await hold.release()
    const copy = await open(disk, {}, { path: '/copy' })
    workload.assertHeldBy(copy)
    await copy.close()

    const logFiles = disk.list('/store/log-00').length
    await engine.close()
    assert.ok(disk.list('/store/log-00').length < logFiles, 'closing commits the compaction')
    const reopened = await open(disk)
    assert.equal(reopened.stats().details.openingReplayedBytes, 0)
    workload.assertHeldBy(reopened)
    await reopened.close()
  })

  test('the checkpoint is kept while the disk has less free space than garbage', async () => {
    const { disk, workload, engine } = await storeWithGarbage(1500, 6000)
    const freeBytes = (engine.space?.().deadBytes as number) * 0.9
    disk.freeBytes = () => freeBytes
    for (let pass = 0; pass < 12; pass++) {
      assert.ok((await engine.compact('garbage')) > 0)
      assert.ok(disk.exists(`${shard}/checkpoint`), `after pass ${pass}`)
    }
    workload.assertHeldBy(engine)
    await engine.close()
  })

  test('moving values to the cold tier keeps the checkpoint, and is committed before objects are listed', async () => {
    const { disk, engine } = await storeWithGarbage(600)
    const { tiers } = engine as Required<Engine>
    const pointer = { object: '0123456789abcdef', offset: 0, bytes: 400, checksum: 0 }
    const writer = {
      accepts: ({ revision }: RecordView) => revision % 4 === 0,
      add: () => pointer,
      isFull: false,
      upload: async () => {},
    }
    const pause = async (): Promise<void> => assert.ok(disk.exists(`${shard}/checkpoint`))
    await tiers?.offload({ time: 0, revision: engine.publishedRevision }, writer, pause)
    await engine.compact('all', pause)
    await tiers?.recall({ read: () => assert.fail(), fetch: async () => new Uint8Array(400) }, pause)
    assert.deepEqual(await tiers?.referencedObjects(pause), new Set())
    disk.crash({ mode: 'random', random: new Random(1) })
    await closeCrashed(engine)
    const reopened = await open(disk)
    assert.equal(reopened.stats().details.openedFromCheckpoint, true)
    assert.deepEqual(await reopened.tiers?.referencedObjects(pause), new Set())
    await reopened.close()
  })

  test('the inputs are given up when the disk runs short', async () => {
    const { disk, workload, engine } = await storeWithGarbage(1500)
    await engine.compact('garbage')
    const heldBytes = pendingBytes(engine)
    assert.ok(heldBytes > 0)
    disk.freeBytes = () => heldBytes
    assert.equal(await engine.compact('garbage'), heldBytes)
    assert.equal(pendingBytes(engine), 0)
    workload.assertHeldBy(engine)
    await engine.close()
  })
})

describe('compaction of a store that is larger than its memory', () => {
  test('a pass reads only its inputs', async () => {
    const { disk, workload, engine } = await storeWithGarbage(1500)
    disk.blank((path) => !path.endsWith(disk.list('/store/log-00').find((name) => name.endsWith('.log')) as string))
    disk.reads = { count: 0, bytes: 0 }
    assert.ok((await engine.compact('garbage')) > 0)
    disk.restore()
    assert.equal(disk.reads.bytes, pendingBytes(engine))
    workload.assertHeldBy(engine)
    await engine.close()
  })

  test('a full compaction reads the store once, in passes that fit in memory', async () => {
    const { disk, workload, engine } = await storeWithGarbage()
    const { storedBytes } = engine
    disk.reads = { count: 0, bytes: 0 }
    await engine.compact('all')
    assert.ok(disk.reads.bytes <= storedBytes, `${disk.reads.bytes} of ${storedBytes} bytes`)
    assert.ok(Number(engine.stats().details.compactions) >= storedBytes / config.segmentBytes)
    assert.equal(engine.space?.().deadBytes, 0)
    workload.assertHeldBy(engine)
    await engine.close()
  })
})
