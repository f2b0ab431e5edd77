/**
 * Compaction must keep a delete record while another segment may hold an older value of its key. These tests check that
 * such records are eventually dropped.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { type Change, copyValue, deleteChange, deleteRangeChange, type Engine, putChange } from '@orbitkv/engine'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }

function commit(engine: Engine, ...changes: Change[]): void {
  const revision = engine.appendedRevision + 1
  engine.append({ changes, revision, time: 1000 + revision })
  engine.write()
  engine.publish(engine.appendedPosition)
}

function put(key: string, value: string): Change {
  return putChange(0, encodeText(key), encodeText(value))
}

function read(engine: Engine, key: string): string | undefined {
  const bytes = encodeText(key)
  const record = engine.get(0, bytes, 0, bytes.length)
  return record === undefined ? undefined : decodeText(copyValue(record))
}

/** Drops all history, and repeats compaction until it frees no more space. */
async function compactGarbage(engine: Engine): Promise<void> {
  await engine.sync()
  while (!engine.retain(engine.publishedRevision));
  while ((await engine.compact('garbage')) > 0);
}

describe('compaction and deletes', () => {
  for (const [what, deleteOf] of [
    ['keys', (key: string) => deleteChange(0, encodeText(key))],
    ['ranges', (key: string) => deleteRangeChange(0, encodeText(key), encodeText(`${key}!`))],
  ] as const) {
    test(`deletes of ${what} outlive a compaction that leaves the deleted records`, async () => {
      const options = { disk: new SimulatedDisk(), config: { ...config, checkpointBytes: 0 } }
      const engine = await openLogEngine('/store', options)
      commit(engine, put('a', 'old'), ...Array.from({ length: 20 }, (_, i) => put(`a${i}`, '.'.repeat(600))))
      await compactGarbage(engine)
      await engine.compact('all')
      commit(engine, deleteOf('a'))
      for (let i = 0; i < 100; i++) commit(engine, put('b', '.'.repeat(600)))
      await compactGarbage(engine)
      await engine.close()
      const reopened = await openLogEngine('/store', options)
      assert.equal(read(reopened, 'a'), undefined)
      await reopened.close()
    })

    test(`deletes of short-lived ${what} do not accumulate beside long-lived data with little garbage`, async () => {
      const disk = new SimulatedDisk()
      let engine = await openLogEngine('/store', { disk, config })
      commit(engine, put('a', 'old'), ...Array.from({ length: 20 }, (_, i) => put(`a${i}`, '.'.repeat(600))))
      await engine.sync()
      while (!engine.retain(engine.publishedRevision));
      await engine.compact('all')
      commit(engine, put('a', 'new'))
      for (let round = 0; round < 40; round++) {
        for (let i = 0; i < 50; i++) {
          commit(engine, put(`b${i}`, '.'.repeat(300)))
          commit(engine, deleteOf(`b${i}`))
        }
        await compactGarbage(engine)
      }
      assert.ok(engine.storedBytes < 4 * config.segmentBytes, `${engine.storedBytes} bytes for 12 KiB`)
      engine.validate()
      await engine.close()
      engine = await openLogEngine('/store', { disk, config })
      assert.equal(read(engine, 'a'), 'new')
      assert.equal(read(engine, 'b7'), undefined)
      assert.equal(engine.count(0, {}), 21)
      await engine.close()
    })
  }

  test('deletes do not accumulate beside more data than one compaction takes', async () => {
    const disk = new SimulatedDisk()
    let engine = await openLogEngine('/store', { disk, config })
    const coldKeys = Array.from({ length: 1000 }, (_, i) => `a${(i * 7919) % 1000}`)
    for (const key of coldKeys) commit(engine, put(key, '.'.repeat(600)))
    await engine.sync()
    while (!engine.retain(engine.publishedRevision));
    await engine.compact('all')
    const coldBytes = engine.storedBytes
    let mostBytes = 0
    for (let round = 0; round < 200; round++) {
      // Overwrite a few long-lived keys in each round, so that every segment always holds some garbage.
      for (let i = 0; i < 20; i++) {
        const key = coldKeys[(20 * round + i) % coldKeys.length]
        commit(engine, put(key, `${round}`.padEnd(600, '.')))
      }
      for (let i = 0; i < 100; i++) {
        commit(engine, put(`b${round}.${i}`, '.'))
        commit(engine, deleteChange(0, encodeText(`b${round}.${i}`)))
      }
      await engine.sync()
      while (!engine.retain(engine.publishedRevision));
      await engine.compact('garbage')
      mostBytes = Math.max(mostBytes, engine.storedBytes)
    }
    assert.ok(mostBytes < 1.6 * coldBytes, `${mostBytes} bytes for ${coldBytes}`)
    engine.validate()
    await engine.close()
    engine = await openLogEngine('/store', { disk, config })
    assert.equal(engine.count(0, {}), coldKeys.length)
    assert.equal(read(engine, 'a0'), '150'.padEnd(600, '.'))
    await engine.close()
  })

  test('deletes that must be kept are not rewritten repeatedly', async () => {
    const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), config })
    const coldKeys = Array.from({ length: 400 }, (_, i) => `a${i}`)
    for (const key of coldKeys) commit(engine, put(key, '.'.repeat(600)))
    await engine.sync()
    while (!engine.retain(engine.publishedRevision));
    await engine.compact('all')
    // The deletes below all share one revision, which stays the oldest retained one.
    commit(engine, put('b', ''))
    const revision = engine.publishedRevision
    for (let i = 0; i < 5000; i++) {
      engine.append({ changes: [deleteChange(0, encodeText(`b${i}`))], revision, time: 1000 + revision })
    }
    engine.write()
    engine.publish(engine.appendedPosition)
    // The oldest retained revision still needs the values that these writes replace.
    for (let i = 0; i < 400; i += 12) commit(engine, put(coldKeys[i], '.'.repeat(600)))
    await engine.sync()
    while (!engine.retain(revision));
    const compactedBytes: unknown[] = []
    for (let i = 0; i < 12; i++) {
      await engine.compact('garbage')
      compactedBytes.push(engine.stats().details.compactedBytes)
    }
    assert.equal(compactedBytes.at(-1), compactedBytes.at(-4), `compaction does not end: ${compactedBytes}`)
    await engine.close()
  })

  test('deletes of absent keys also count as garbage', async () => {
    const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), config })
    const absent = Array.from({ length: 50 }, (_, i) => encodeText(`absent${i}`))
    for (let i = 0; i < 100; i++) {
      commit(engine, ...absent.map((key) => (i % 2 === 0 ? deleteChange(0, key) : deleteRangeChange(0, key, key))))
      while (!engine.retain(engine.publishedRevision));
    }
    await compactGarbage(engine)
    assert.ok(engine.storedBytes < 2 * config.segmentBytes, `${engine.storedBytes} bytes in an empty store`)
    await engine.close()
  })
})
