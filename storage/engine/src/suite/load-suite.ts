/** The engine contract for loading (loads.ts): reads that miss and run again return what blocking reads return. */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { deleteRangeChange } from '../change.ts'
import { type Engine, latest, published, type Range } from '../contract.ts'
import { diskRetriesMax, Loads, load, retryCold } from '../loads.ts'
import { copyRecord, type RecordView } from '../record.ts'
import { commit, type EngineTest, put, read, remove } from './harness.ts'
import { injectMisses } from './misses.ts'

const keys = 600
const nameOf = (number: number): string => `key-${String(number).padStart(3, '0')}`

/** Writes every key, and then overwrites and deletes some. */
function fill(engine: Engine): void {
  for (const [step, change] of [
    [1, (name: string) => put(name, name.repeat(20))],
    [3, (name: string) => put(name, 'new')],
    [7, remove],
  ] as const) {
    for (let from = 0; from < keys; from += 100) {
      const numbers = Array.from({ length: 100 }, (_, i) => from + i).filter((number) => number % step === 0)
      commit(engine, ...numbers.map((number) => change(nameOf(number))))
    }
  }
}

export function loadSuite(withEngine: EngineTest, seed: number): void {
  withEngine(`reads that miss return what blocking reads return, seed ${seed}`, async (engine) => {
    fill(engine)
    const random = new Random(seed)
    const injected = injectMisses(engine, { seed, share: 0.1 })
    const someKey = (): Uint8Array => encodeText(nameOf(random.below(keys)))
    for (let step = 0; step < 30; step++) {
      const old = engine.capabilities.versions ? random.between(1, engine.publishedRevision) : published
      const at = random.pick([published, latest, old])
      const range: Range = {
        ...random.pick<Range>([{}, { gt: someKey() }, { gte: someKey() }]),
        ...random.pick<Range>([{}, { lt: someKey() }, { lte: someKey() }]),
        ...random.pick<Range>([{}, { limit: random.below(400) }, { expected: random.below(9) }]),
        ...random.pick<Range>([{}, { offset: random.below(50) }]),
        reverse: random.chance(2),
        at,
      }
      const expected = Array.from(engine.range(0, range), copyRecord)
      const scanned: RecordView[] = []
      for await (const record of engine.rangeAsync(0, range)) scanned.push(copyRecord(record))
      assert.deepEqual(scanned, expected)
      assert.equal(await retryCold(() => engine.count(0, range)), expected.length)
      const key = someKey()
      const loaded = await engine.getAsync(0, key, at)
      const found = engine.get(0, key, 0, key.length, at)
      assert.deepEqual(loaded && copyRecord(loaded), found && copyRecord(found))
    }
    assert.ok(injected.count > 0)
  })

  withEngine('reading ahead of a write changes nothing', async (engine) => {
    fill(engine)
    injectMisses(engine, { seed })
    const position = engine.appendedPosition
    const changes = [put(nameOf(1), 'x'), put('new', 'x'), remove(nameOf(2)), deleteRangeChange(0, new Uint8Array(0))]
    await load(changes.length, (index) => engine.readForWrite(changes[index]))
    assert.equal(engine.appendedPosition, position)
    assert.deepEqual([read(engine, nameOf(3)), read(engine, 'new')], ['new', undefined])
  })

  withEngine('a request that misses for ever blocks in the end', async (engine) => {
    commit(engine, put('a', '1'))
    injectMisses(engine, { seed, share: Number.POSITIVE_INFINITY })
    const loads = new Loads()
    assert.equal(await retryCold(() => read(engine, 'a'), undefined, loads), '1')
    assert.equal(loads.retries, diskRetriesMax)
  })
}
