/**
 * Tests `indexBytesMax`, the limit on index memory. Random writes never exceed the limit, a rejected batch changes
 * nothing, and deleting keys frees memory.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, MiB, Random, seedsFor } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { type Change, deleteChange, type Engine, latest, putChange } from '@orbitkv/engine'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'

type LogEngine = Engine & { validate(): void }

const indexBytesMax = 2 * MiB
const config = { segmentBytes: 256 * KiB, zeroAheadBytes: 64 * KiB, reserveBytes: 0, indexBytesMax }
const value = encodeText('v')

/** Key generators. Each stresses the index in a different way. */
const kindsOfKeys: ((number: number, random: Random) => Uint8Array)[] = [
  (_, random) => random.bytes(8),
  (number) => encodeText(`user:${number % 97}:item:${number}`),
  (number) => encodeText(String(number).padStart(12, '0')),
  (number, random) => encodeText(`${'long'.repeat(random.below(30))}${number}`),
]

function write(engine: LogEngine, changes: Change[]): void {
  const position = engine.append({ changes, revision: engine.appendedRevision + 1, time: 1 })
  engine.write()
  engine.publish(position)
}

/**
 * Writes random batches of new keys until the index is so full that keyspace 0 rejects even a single key. Returns the
 * keys that were added to keyspace 0.
 */
function fill(
  engine: LogEngine,
  random: Random,
  keyOf: (number: number) => Uint8Array,
  bytesMax: number = indexBytesMax,
  // Most keys go to the first keyspace, so that deleting them frees a noticeable amount.
  keyspaces: readonly number[] = [0, 0, 0, 1, 2],
): Uint8Array[] {
  const taken: Uint8Array[] = []
  // A smaller batch may still fit after a larger one is rejected.
  let most = 3000
  let before = engine.stats()
  for (let number = 0; ; ) {
    const length = 1 + random.below(random.below(20) === 0 ? most : Math.min(most, 20))
    const keys = Array.from({ length }, () => keyOf(number++))
    const keyspace = random.pick(keyspaces)
    try {
      if (keys.length > 1 || !engine.extend(putChange(keyspace, keys[0], value), 1)) {
        write(
          engine,
          keys.map((key) => putChange(keyspace, key, value)),
        )
      }
    } catch (error) {
      assert.equal((error as { code?: unknown }).code, 'engine.index_full')
      assert.match((error as Error).message, new RegExp(`${indexBytesMax} bytes allowed by indexBytesMax`))
      assert.deepEqual(engine.stats(), before)
      for (const key of keys) assert.equal(engine.get(keyspace, key, 0, key.length, latest), undefined)
      if (length === 1 && keyspace === 0) return taken
      most = Math.max(1, length - 1)
      continue
    }
    if (keyspace === 0) taken.push(...keys)
    before = engine.stats()
    assert.ok(before.indexBytes <= bytesMax, `${before.indexBytes} bytes of index`)
  }
}

for (const seed of seedsFor('index-cap', { kept: [1, 2, 3, 4], fresh: 2 })) {
  describe(`the limit on index memory, seed ${seed}`, () => {
    test('new keys are rejected at the limit; overwrites, deletes and replacements still succeed', async () => {
      const random = new Random(seed)
      const kind = kindsOfKeys[seed % kindsOfKeys.length]
      const randomUint32 = (): number => random.uint32()
      const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), config, randomUint32 })
      const taken = fill(engine, random, (number) => kind(number, random))
      // The engine must not start rejecting keys while the index is still far below the limit.
      assert.ok(engine.stats().indexBytes > indexBytesMax * 0.6, `${engine.stats().indexBytes} bytes of index`)

      const newKey = encodeText('a new key')
      const [first, second] = taken as [Uint8Array, Uint8Array]
      assert.throws(() => write(engine, [putChange(0, newKey, value), putChange(0, first, value)]), {
        code: 'engine.index_full',
        retry: 'later',
      })
      write(engine, [putChange(0, first, encodeText('another'))])
      write(engine, [deleteChange(0, second)])
      write(engine, [deleteChange(0, first), putChange(0, newKey, value)])
      assert.equal(engine.get(0, first, 0, first.length), undefined)
      assert.notEqual(engine.get(0, newKey, 0, newKey.length), undefined)

      // Deleting keys frees their index memory once no retained revision contains them.
      for (let at = 2; at < taken.length; at += 100) {
        write(
          engine,
          taken.slice(at, at + 100).map((key) => deleteChange(0, key)),
        )
      }
      while (!engine.retain(engine.publishedRevision));
      assert.equal(engine.stats().details.indexFull, false)
      const again = fill(engine, random, (number) => kind(number + 1_000_000, random), (indexBytesMax * 9) / 8, [0])
      assert.ok(again.length > taken.length / 2, `${taken.length} keys were deleted, then ${again.length} fit in`)
      engine.validate()
      assert.deepEqual((await engine.verify()).faults, [])
      await engine.close()
    })
  })
}

describe('index memory freed by deletes', () => {
  async function full(): Promise<{ engine: LogEngine; keys: Uint8Array[]; add(keyspace: number): number }> {
    const engine = await openLogEngine('/store', { disk: new SimulatedDisk(), config })
    const keys: Uint8Array[] = []
    let number = 0
    const add = (keyspace: number): number => {
      for (let added = 0; ; added++) {
        const key = encodeText(String(number++).padStart(12, '0'))
        try {
          write(engine, [putChange(keyspace, key, value)])
        } catch (error) {
          assert.equal((error as { code?: unknown }).code, 'engine.index_full')
          return added
        }
        keys.push(key)
      }
    }
    add(0)
    return { engine, keys: [...keys], add }
  }

  function remove(engine: LogEngine, keys: Uint8Array[]): void {
    for (const key of keys) write(engine, [deleteChange(0, key)])
    while (!engine.retain(engine.publishedRevision));
  }

  test('is reused by other keyspaces', async () => {
    const { engine, keys, add } = await full()
    remove(engine, keys)
    const added = add(1)
    assert.ok(added > 0.7 * keys.length, `${added} keys replaced ${keys.length}`)
    engine.validate()
    await engine.close()
  })

  test('is reused even if the deleted keys were interleaved with live ones', async () => {
    const { engine, keys, add } = await full()
    remove(
      engine,
      keys.filter((_, i) => i % 2 === 0),
    )
    const added = add(0)
    // Every leaf of the ordered index keeps half of its keys, so memory is freed only if half-empty leaves shrink.
    assert.ok(added > 0.1 * keys.length, `${added} keys where half of ${keys.length} were deleted`)
    engine.validate()
    await engine.close()
  })
})

test('a store above the limit opens, reports it, and behaves like one at the limit', async () => {
  const disk = new SimulatedDisk()
  const first = await openLogEngine('/store', { disk, config: { ...config, indexBytesMax: 0 } })
  assert.equal(first.stats().details.indexFull, false)
  for (let from = 0; from < 40_000; from += 1000) {
    write(
      first,
      Array.from({ length: 1000 }, (_, i) => putChange(0, encodeText(`key ${from + i}`), value)),
    )
  }
  await first.close()
  const engine = await openLogEngine('/store', { disk, config: { ...config, indexBytesMax: MiB } })
  const { keysLive, indexBytes, details } = engine.stats()
  assert.equal(keysLive, 40_000)
  assert.ok(indexBytes > MiB)
  assert.equal(details.indexBytesMax, MiB)
  assert.equal(details.indexFull, true)
  assert.throws(() => write(engine, [putChange(0, encodeText('new'), value)]), { code: 'engine.index_full' })
  write(engine, [putChange(0, encodeText('key 7'), encodeText('again'))])
  write(engine, [deleteChange(0, encodeText('key 8'))])
  assert.equal(engine.stats().keysLive, 39_999)
  await engine.close()
})

test('a limit too small for any key is rejected with a coded error', async () => {
  const opening = openLogEngine('/store', { disk: new SimulatedDisk(), config: { indexBytesMax: 1000 } })
  await assert.rejects(opening, {
    code: 'config.invalid',
    message: /indexBytesMax must be 0, for no limit, or at least/,
  })
})
