/**
 * Writes meet records whose keys are damaged. Each batch must be refused whole or take effect for good: after the disk has
 * healed, after a compaction, and after reopening. A map of the accepted batches is the oracle.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasCode, KiB, Random, seedsFor } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import {
  type Change,
  copyKey,
  copyValue,
  deleteChange,
  deleteRangeChange,
  type Engine,
  putChange,
  unlessCorrupt,
} from '@orbitkv/engine'
import { readWhole } from '@orbitkv/log'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { openLogEngine } from '../open.ts'
import { KeyTrust } from '../versions/key-trust.ts'

const sizes = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 4 * KiB }
const firstSegment = '/store/log-00/0000000001.log'
const corrupt = { code: 'engine.corrupt' }
const put = (key: string, value: string): Change => putChange(0, encodeText(key), encodeText(value))
const remove = (key: string): Change => deleteChange(0, encodeText(key))
const removeRange = (from: string, to: string): Change => deleteRangeChange(0, encodeText(from), encodeText(to))
const shortKey = (index: number): string => `k${String(index).padStart(4, '0')}`
/** The ordered index tells these keys apart only by reading them. */
const longKey = (index: number): string => `${Math.floor(index / 100)}-a-long-shared-part-${shortKey(index)}`

function open(disk: SimulatedDisk, { pointIndex = true, replica = false } = {}): ReturnType<typeof openLogEngine> {
  const random = new Random(1)
  const config = { ...sizes, pointIndex, imageBytesMax: 0 }
  return openLogEngine('/store', { disk, config, replica, randomUint32: () => random.uint32() })
}

function valueOf(engine: Engine, key: string): string | undefined {
  const record = engine.get(0, encodeText(key), 0, key.length)
  return record && decodeText(copyValue(record))
}

/** Zeroes a part of the first segment, and returns a function that heals it. */
function zero(disk: SimulatedDisk, offset: number, length: number): () => Promise<void> {
  const { bytes } = readWhole(disk, firstSegment)
  disk.zeroRange(firstSegment, offset, length)
  return async () => {
    const file = disk.open(firstSegment, 'write')
    file.write(bytes, offset, length, offset)
    await file.sync()
    file.close()
  }
}

function zeroKey(disk: SimulatedDisk, key: string): () => Promise<void> {
  return zero(disk, Buffer.from(readWhole(disk, firstSegment).bytes).lastIndexOf(key), key.length)
}

async function unlessRefused(step: Promise<unknown>): Promise<void> {
  await step.catch((error) => assert.ok(hasCode(error, 'engine.corrupt'), error))
}

class Model {
  readonly #entries = new Map<string, { value: string; version: number }>()

  async commit(engine: Engine, changes: Change[]): Promise<void> {
    engine.append({ changes, revision: engine.appendedRevision + 1, time: 0 })
    for (const change of changes) this.#apply(change.kind, decodeText(change.key), decodeText(change.value))
    engine.publish(await engine.sync())
  }

  #apply(kind: Change['kind'], key: string, value: string): void {
    const entries = this.#entries
    if (kind === 'put') entries.set(key, { value, version: (entries.get(key)?.version ?? 0) + 1 })
    else if (kind === 'delete') entries.delete(key)
    else for (const other of entries.keys()) if (other >= key && other < value) entries.delete(other)
  }

  /** Puts every fourth key. */
  async fill(engine: Engine, keyOf = shortKey): Promise<void> {
    for (let from = 0; from < 800; from += 80) {
      const keys = Array.from({ length: 20 }, (_, index) => keyOf(from + 4 * index))
      await this.commit(
        engine,
        keys.map((key) => put(key, 'old'.padEnd(150, '.'))),
      )
    }
  }

  assertKey(engine: Engine, key: string): void {
    assert.equal(valueOf(engine, key), this.#entries.get(key)?.value, key)
  }

  assertAll(engine: Engine): void {
    const found = Array.from(engine.range(0, {}), (record) => [
      decodeText(copyKey(record)),
      { value: decodeText(copyValue(record)), version: record.version },
    ])
    assert.deepEqual(
      found,
      [...this.#entries].sort(([a], [b]) => (a < b ? -1 : 1)),
    )
    for (const key of this.#entries.keys()) this.assertKey(engine, key)
  }

  async assertLasts(disk: SimulatedDisk, options = {}): Promise<void> {
    for (let round = 0; round < 2; round++) {
      const engine = await open(disk, options)
      this.assertAll(engine)
      engine.validate()
      assert.deepEqual((await engine.verify()).faults, [])
      engine.retain(engine.publishedRevision)
      await engine.compact('all')
      await engine.close()
    }
  }
}

for (const seed of seedsFor('damaged-keys', { kept: [], fresh: 32 })) {
  test(`damage, write, heal, compact and reopen, seed ${seed}`, async () => {
    const random = new Random(seed)
    const options = { pointIndex: !random.chance(3), replica: random.chance(3) }
    const keyOf = random.pick([shortKey, longKey])
    const disk = new SimulatedDisk()
    const model = new Model()
    const engine = await open(disk, options)
    // A follower cannot refuse what its leader has accepted.
    const leader = options.replica ? await open(new SimulatedDisk(), options) : engine
    const follow = async (): Promise<void> => {
      while (engine.appendedPosition < leader.appendedPosition) {
        engine.replication!.append(leader.replication!.read(engine.appendedPosition, KiB)!.bytes)
        engine.publish(await engine.sync())
      }
    }
    await model.fill(leader, keyOf)
    await follow()
    if (random.chance(2)) model.assertAll(engine)
    const heal = zero(disk, 512 * random.between(1, 12), random.pick([512, 4096]))
    const changeAt = (index: number): Change => {
      if (random.chance(12)) return removeRange(keyOf(index), keyOf(index + 10))
      return random.chance(4) ? remove(keyOf(index)) : put(keyOf(index), 'new'.padEnd(100, '.'))
    }
    for (let batch = 0; batch < 120; batch++) {
      const changes = Array.from({ length: random.between(1, 4) }, () => changeAt(random.below(300)))
      await unlessRefused(model.commit(leader, changes))
      await follow()
      if (random.chance(10)) engine.retain(engine.publishedRevision)
    }
    await heal()
    for (let index = 0; index < 300; index++) unlessCorrupt(() => model.assertKey(engine, keyOf(index)))
    unlessCorrupt(() => model.assertAll(engine))
    engine.retain(engine.publishedRevision)
    if (random.chance(2)) await unlessRefused(engine.compact('all'))
    await engine.close()
    await leader.close()
    await model.assertLasts(disk, options)
  })
}

const changesOfDamagedKey = [put('k0040', 'new'), remove('k0040'), removeRange('k0030', 'k0050')]

for (const change of changesOfDamagedKey) {
  test(`a ${change.kind} of a damaged key is refused with its whole batch, and other writes go on`, async () => {
    const disk = new SimulatedDisk()
    const model = new Model()
    const engine = await open(disk)
    await model.fill(engine)
    const heal = zeroKey(disk, 'k0040')
    const changes = [put('open', 'two'), put('k0001', 'new'), remove('k0004'), change]
    await assert.rejects(model.commit(engine, changes), corrupt)
    assert.equal(engine.health?.status, 'damaged')
    engine.append({ changes: [put('open', 'one')], revision: engine.appendedRevision + 1, time: 0 })
    if (change.kind !== 'delete-range') {
      assert.throws(() => engine.join(changes, 0), corrupt)
      assert.throws(() => engine.extend(change, 0), corrupt)
    }
    engine.publish(await engine.sync())
    assert.equal(valueOf(engine, 'open'), 'one')
    await model.commit(engine, [remove('open')])
    await heal()
    model.assertAll(engine)
    await engine.close()
    await model.assertLasts(disk)
  })

  test(`verify finds an index that missed a ${change.kind}, and the next opening rebuilds it, even after a crash`, async (t) => {
    const disk = new SimulatedDisk()
    const model = new Model()
    const careless = await open(disk)
    await model.fill(careless)
    const heal = zeroKey(disk, 'k0040')
    const check = t.mock.method(KeyTrust.prototype, 'check', () => {})
    await model.commit(careless, [change, put('padding', '.'.repeat(8 * KiB))])
    check.mock.restore()
    await heal()
    await careless.close()

    const reader = await openLogEngine('/store', { disk, config: sizes, readOnly: true })
    assert.ok(disk.exists((await reader.verify()).faults[0].file), 'a reader removes nothing')
    await reader.close()
    const engine = await open(disk)
    assert.match((await engine.verify()).faults[0].problem, /the index disagrees/)
    assert.throws(() => valueOf(engine, 'k0040'), corrupt)
    if (change.kind === 'put') await engine.close()
    else disk.crash({ mode: 'drop-all' })
    const rebuilt = await open(disk)
    model.assertKey(rebuilt, 'k0040')
    assert.deepEqual((await rebuilt.verify()).faults, [])
    await rebuilt.close()
  })
}

test('a replay that meets a damaged key saves nothing', async () => {
  const disk = new SimulatedDisk()
  const model = new Model()
  for (const write of [(to: Engine) => model.fill(to), (to: Engine) => model.commit(to, [changesOfDamagedKey[2]])]) {
    const engine = await open(disk)
    await write(engine)
    await engine.close()
  }
  const heal = zeroKey(disk, 'k0040')
  const engine = await open(disk)
  await assert.rejects(model.commit(engine, [put('other', 'new')]), { code: 'engine.read_only' })
  await heal()
  assert.throws(() => valueOf(engine, 'k0040'), corrupt)
  await engine.close()
  await model.assertLasts(disk)
})

test('a tombstone whose key is damaged when it expires is not saved', async () => {
  const disk = new SimulatedDisk()
  const model = new Model()
  const engine = await open(disk)
  await model.commit(engine, [put('gone', 'old'), remove('gone')])
  await model.fill(engine)
  // Retention waits for a running checkpoint, and so does this.
  await engine.verify()
  const heal = zeroKey(disk, 'gone')
  engine.retain(engine.publishedRevision)
  await heal()
  await assert.rejects(engine.compact('all'), corrupt)
  await engine.close()
  await model.assertLasts(disk)
})
