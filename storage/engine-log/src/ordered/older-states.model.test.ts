/**
 * Model test of scans, counts and offsets at current and older revisions. The model keeps a copy of the state for each
 * revision. The workload includes deletes, log truncation, dropping old revisions, compaction, checkpoints taken during
 * writes, and reopening.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import {
  type Change,
  copyKey,
  deleteChange,
  deleteRangeChange,
  latest,
  published,
  putChange,
  type RecordView,
} from '@orbitkv/engine'
import { realClock } from '@orbitkv/runtime'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const names = Array.from({ length: 800 }, (_, i) => `queue:${i >>> 7}:job:${String(i).padStart(4, '0')}`)
const keyOf = (i: number): Uint8Array => encodeText(names[i] ?? 'z')
const show = (record: RecordView): string => `${decodeText(copyKey(record))}@${record.revision}`

/**
 * Generates random changes and returns them. It also applies them to `state`, the model, which holds the revision at
 * which each key was last written, or 0 if the key is absent.
 */
function someChanges(random: Random, state: number[], revision: number, count: number): Change[] {
  if (random.chance(12) && revision > 1) {
    const from = random.below(names.length)
    const to = from + 1 + random.below(random.pick([5, 5, 400]))
    state.fill(0, from, to)
    return [deleteRangeChange(0, keyOf(from), keyOf(to))]
  }
  return Array.from({ length: count }, () => {
    const i = random.below(names.length)
    if (random.chance(10)) return random.chance(2) ? putChange(1, keyOf(i), keyOf(i)) : deleteChange(1, keyOf(i))
    state[i] = random.chance(3) ? 0 : revision
    return state[i] === 0 ? deleteChange(0, keyOf(i)) : putChange(0, keyOf(i), keyOf(i))
  })
}

/** Returns a random range and the result expected from scanning it in `state`. */
function someQuery(random: Random, state: readonly number[]) {
  const [low, high] = [random.below(400), 300 + random.below(500)]
  const [from, lowBound] = random.pick([
    [0, {}],
    [low, { gte: keyOf(low) }],
    [low + 1, { gt: keyOf(low) }],
  ] as const)
  const [to, highBound] = random.pick([
    [names.length, {}],
    [high, { lt: keyOf(high) }],
    [high + 1, { lte: keyOf(high) }],
  ] as const)
  const reverse = random.chance(2)
  const offset = random.pick([0, random.below(20), random.below(400)])
  const limit = random.pick([1, 20, 1000])
  const rows = state.flatMap((revision, i) => (revision > 0 && i >= from && i < to ? `${names[i]}@${revision}` : []))
  if (reverse) rows.reverse()
  return { range: { ...lowBound, ...highBound, reverse, offset, limit }, rows: rows.slice(offset, offset + limit) }
}

for (const seed of seedsFor('long-histories', { kept: [1, 2], fresh: 1 })) {
  test(`every retained version of a few hot keys is found, seed ${seed}`, async () => {
    const random = new Random(seed)
    const disk = new SimulatedDisk()
    const config = { segmentBytes: 32 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 16 * KiB }
    let engine = await openLogEngine('/store', { disk, config })
    const states = [[0, 0, 0]]
    for (let round = 0; round < 30; round++) {
      for (let writes = 0; writes < 200; writes++) {
        const [key, revision, kind] = [random.below(3), states.length, random.below(10)]
        const deletes = [deleteChange(0, keyOf(key)), deleteRangeChange(0, keyOf(key), keyOf(key + 1))]
        states.push((states.at(-1) as number[]).with(key, kind < 2 ? 0 : revision))
        const changes = [deletes[kind] ?? putChange(0, keyOf(key), keyOf(key))]
        if (kind === 2) changes.push(putChange(1, keyOf(key), keyOf(key)))
        engine.append({ changes, revision, time: 0 })
        if (writes < 100) engine.publish(revision)
      }
      for (let reads = round % 3 === 0 ? 0 : 200; reads > 0; reads--) {
        const [key, revision] = [random.below(3), random.between(engine.oldestRevision, engine.publishedRevision)]
        const read = (at: number): number => engine.get(0, keyOf(key), 0, keyOf(key).length, at)?.revision ?? 0
        assert.equal(read(revision), states[revision]?.[key])
        assert.equal(read(published), states[engine.publishedRevision]?.[key])
      }
      await engine.truncateAfter(engine.publishedPosition)
      states.length = engine.publishedRevision + 1
      if (random.chance(4)) engine.retain(Math.max(0, engine.publishedRevision - random.below(1000)))
      if (random.chance(6)) await engine.compact('all')
      if (random.chance(5)) {
        await engine.close()
        engine = await openLogEngine('/store', { disk, config })
      }
    }
    await engine.close()
  })
}

for (const seed of seedsFor('older-states', { kept: [1, 2], fresh: 2 })) {
  test(`older states agree with a map, seed ${seed}`, async () => {
    const random = new Random(seed)
    const config = {
      segmentBytes: 32 * KiB,
      zeroAheadBytes: 4 * KiB,
      reserveBytes: 0,
      checkpointBytes: 16 * KiB,
      pointIndex: seed % 2 === 1,
    }
    const disk = new SimulatedDisk()
    let engine = await openLogEngine('/store', { disk, config })
    const states = [names.map(() => 0)]
    const write = (count: number): void => {
      const state = [...(states.at(-1) as number[])]
      const revision = states.push(state) - 1
      engine.append({ changes: someChanges(random, state, revision, count), revision, time: 0 })
      if (random.chance(2)) engine.publish(revision)
    }
    const someRevision = (): number =>
      Math.max(engine.oldestRevision, engine.publishedRevision - random.below(random.pick([4, 60])))
    write(2000)
    for (let step = 0; step < 200; step++) {
      write(random.pick([1, 8, 100]))
      const older = someRevision()
      for (const [at, revision] of [
        [latest, engine.appendedRevision],
        [published, engine.publishedRevision],
        [older, older],
      ] as const) {
        const { range, rows } = someQuery(random, states[revision])
        assert.equal(engine.count(0, { ...range, at }), rows.length)
        const scanned = Array.from(engine.range(0, { ...range, at }), (record) => {
          const row = show(record)
          if (at >= 0 && random.chance(40)) write(8)
          return row
        })
        assert.deepEqual(scanned, rows)
      }
      await realClock.turn()
      if (random.chance(20)) {
        await engine.truncateAfter(engine.publishedPosition)
        states.length = engine.publishedRevision + 1
      }
      if (random.chance(15)) engine.retain(someRevision())
      if (random.chance(40)) await engine.compact(random.pick(['garbage', 'all']), async () => write(8))
      if (random.chance(30)) {
        engine.validate()
        engine.publish(await engine.sync())
        await engine.close()
        engine = await openLogEngine('/store', { disk, config })
      }
    }
    engine.validate()
    await engine.close()
  })
}
