/** Random operations agree with a sorted map under each strategy, through reopening, failed I/O and power cuts. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { retryCold } from '@orbitkv/engine'
import { realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import type { LsmConfig } from './config.ts'
import { applyTo, get, type Operation, openTree, scan, sorted, write } from './tree-suite.ts'

const variants: Partial<LsmConfig>[] = [
  { lsmLevelPercent: 200, lsmTuning: 'read_heavy' },
  { lsmTuning: 'write_heavy' },
  { lsmLevelsMax: 1, lsmBloomFilter: false, lsmCompression: 'none' },
  { lsmCompaction: 'universal', lsmUniversalPercent: 110, lsmTuning: 'read_heavy' },
]
const keyOf = (number: number) =>
  `key:${String(number).padStart(4, '0')}${'x'.repeat(number % 500 === 0 ? 8000 : number % 3)}`

function randomBatch(random: Random): Operation[] {
  const first = random.below(3000)
  if (random.chance(8)) return Array.from({ length: random.below(150) }, (_, i) => [keyOf(first + i), undefined])
  return Array.from({ length: random.below(30) }, () => {
    const bytes = Buffer.from(random.bytes(random.chance(300) ? 12_000 : random.below(60)))
    return [keyOf(random.below(3000)), random.chance(6) ? undefined : bytes.toString('hex')]
  })
}

for (const seed of seedsFor('lsm', { kept: [1, 4], fresh: 1 })) {
  test(`the tree agrees with a sorted map, seed ${seed}`, async () => {
    const random = new Random(seed)
    const disk = new SimulatedDisk({ seed })
    let tree = await openTree(disk, '/tree', variants[seed % variants.length])
    let model = new Map<string, string>()
    let flushed = new Map(model)
    let unflushed: Operation[][] = []
    for (let step = 0; step < 600; step++) {
      const batch: Operation[] = [...randomBatch(random), ['step', String(step)]]
      write(tree, batch)
      applyTo(model, batch)
      unflushed.push(batch)
      const key = keyOf(random.below(3000))
      disk.readsAreResident = step % 100 < 50
      assert.equal(await retryCold(() => get(tree, key)), model.get(key))
      if (random.chance(6)) {
        const range = {
          start: key,
          end: keyOf(random.below(3200)),
          reverse: random.chance(2),
          limit: random.below(200),
        }
        const expected = sorted(model).filter(([key]) => key >= range.start && key < range.end)
        assert.deepEqual(
          await retryCold(() => scan(tree, range)),
          (range.reverse ? expected.reverse() : expected).slice(0, range.limit),
        )
      }
      await realClock.turn()
      if (random.chance(60)) {
        await (random.chance(6) ? tree.compact() : tree.flush())
        flushed = new Map(model)
        unflushed = []
      }
      if (!random.chance(60)) continue
      const operation = (['write', 'sync', 'rename', 'syncDirectory'] as const)[random.below(4)]!
      disk.fail({ operation, nth: random.between(1, 4), error: 'failed' })
      const interrupted = tree.flush().catch(() => {})
      for (let turns = random.below(12); turns > 0; turns--) await realClock.turn()
      await tree.close()
      await interrupted
      disk.crash()
      disk.clearFaults()
      tree = await openTree(disk, '/tree', variants[random.below(variants.length)])
      const survivors = unflushed.findIndex((batch) => batch.at(-1)?.[1] === get(tree, 'step')) + 1
      model = applyTo(flushed, unflushed.slice(0, survivors).flat())
      flushed = new Map(model)
      unflushed = []
      assert.deepEqual(scan(tree), sorted(model))
    }
    assert.deepEqual(scan(tree, { reverse: true }), sorted(model).reverse())
    assert.deepEqual((await tree.verify?.())?.faults, [])
    await tree.close()
  })
}
