/** A scan in file order finds every key, in large reads, also while compaction moves records. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { copyKey, putChange, type ScanStep, stepsAsync } from '@orbitkv/engine'
import { type Clock, type MemoryShare, realClock } from '@orbitkv/runtime'
import { openLogEngine } from './open.ts'
import { BlankingDisk, slicingClock, Workload } from './upkeep-suite.ts'

const config = { segmentBytes: 64 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, imageBytesMax: 0 }

/** Opens a store with sorted segments, garbage and deletes. Its checkpoint leaves the marks of garbage inexact. */
async function agedStore(random: Random, compression: 'none' | 'zstd', clock: Clock = slicingClock()) {
  const [disk, workload] = [new BlankingDisk(), new Workload(random, 2000)]
  const options = { disk, clock, memory: { bytes: 16 * KiB } as MemoryShare }
  const open = () =>
    openLogEngine('/store', { ...options, config: { ...config, compression, checkpointBytes: 64 * KiB } })
  const loader = await open()
  workload.load(loader)
  for (let round = 0; round < 4; round++) {
    workload.write(loader, 40, 8)
    await loader.compact('garbage')
  }
  await loader.close()
  const engine = await open()
  workload.write(engine, 40, 8)
  return { disk, workload, engine }
}

for (const compression of ['none', 'zstd'] as const) {
  test(`each key is visited once, and each file is loaded in one read (compression ${compression})`, async () => {
    const { disk, workload, engine } = await agedStore(new Random(1), compression)
    engine.append({
      changes: [putChange(7, encodeText('other'), encodeText(''))],
      revision: engine.appendedRevision + 1,
      time: 0,
    })
    assert.equal(engine.scanFiles?.(7), undefined, 'few keys are read faster in key order')
    disk.readsAreResident = false
    disk.reads = { count: 0, bytes: 0 }
    const found: [string, number][] = []
    for await (const record of stepsAsync(engine.scanFiles?.(0) as ScanStep, realClock)) {
      assert.deepEqual(
        record.bytes.slice(record.valueStart, record.valueStart + record.valueBytes),
        new Uint8Array(400).fill(record.revision),
      )
      found.push([decodeText(copyKey(record)), record.revision])
    }
    assert.deepEqual(found.toSorted(), [...workload.revisions].toSorted())
    assert.ok(disk.reads.count > 0 && disk.reads.count <= engine.stats().segments, `${disk.reads.count} reads`)
    await engine.close()
  })
}

for (const seed of seedsFor('file scan', { kept: [], fresh: 2 })) {
  test(`no key is missed while compaction runs, seed ${seed}`, async () => {
    const random = new Random(seed)
    const { workload, engine } = await agedStore(random, 'none')
    const found = new Map<string, number>()
    let step = engine.scanFiles?.(0)
    const advance = (): void => {
      step = step?.((record) => found.set(decodeText(copyKey(record)), record.revision))
    }
    await engine.compact('all', async () => void (random.chance(100) && advance()))
    assert.ok(found.size > 0)
    while (step !== undefined) advance()
    assert.deepEqual(found, workload.revisions)
    await engine.close()
  })
}
