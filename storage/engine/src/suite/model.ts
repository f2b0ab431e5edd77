/** Runs random operations on an engine and on the reference model, and compares them. A seed determines the run. */

import assert from 'node:assert/strict'
import { Random } from '@orbitkv/base'
import { deleteChange, deleteRangeChange, putChange } from '../change.ts'
import { type At, type Change, type Engine, latest, published, type Range } from '../contract.ts'
import { copyKey, copyValue, type RecordView } from '../record.ts'
import { type ModelRecord, ReferenceModel } from './reference-model.ts'
import { repeating } from './values.ts'

export interface ModelOptions {
  readonly seed: number
  readonly steps: number
  /** Closes and reopens the engine, with everything durable. */
  readonly reopen?: (engine: Engine) => Promise<Engine>
  /** Called after each step. */
  readonly check?: (engine: Engine) => void | Promise<void>
}

interface ModelResult {
  engine: Engine
  model: ReferenceModel
}

const keyspaces = [0, 1, 7]

/** Runs random operations, and returns the engine and the reference model in their final state. */
export async function runModel(start: Engine, options: ModelOptions): Promise<ModelResult> {
  const random = new Random(options.seed)
  const model = new ReferenceModel()
  let engine = start
  let time = 1_000_000
  /** Makes a key from a few prefixes and lengths, so that keys often collide or are prefixes of one another. */
  const someKey = (): Uint8Array => {
    const prefix = random.pick([[], [0], [255, 255], [117, 115, 101, 114, 58], [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1]])
    const tail = random.bytes(random.between(0, 3)).map((byte) => byte & 7)
    return Uint8Array.of(...prefix, ...tail)
  }
  const someChange = (): Change => {
    const keyspace = random.pick(keyspaces)
    if (random.chance(40)) return deleteRangeChange(keyspace, someKey(), random.chance(3) ? undefined : someKey())
    if (random.chance(4)) return deleteChange(keyspace, someKey())
    const value = repeating(random.bytes(random.chance(20) ? random.between(100, 3000) : random.between(0, 40)))
    const options = {
      expiresAt: random.chance(5) ? random.between(1, 2 ** 31) * 4096 : 0,
      lease: random.chance(9) ? random.between(1, 2 ** 31) * 1024 : 0,
      tag: random.chance(3) ? random.between(1, 255) : 0,
    }
    return putChange(keyspace, someKey(), value, options)
  }

  for (let step = 0; step < options.steps; step++) {
    const dice = random.below(100)
    if (dice < 8) {
      const change = someChange()
      if (engine.extend(change, time)) model.extend(change)
    } else if (dice < 16) {
      const changes = Array.from({ length: random.between(1, 6) }, someChange)
      if (engine.join(changes, time)) model.join(changes)
    } else if (dice < 55) {
      const changes = Array.from({ length: random.chance(6) ? random.between(2, 60) : 1 }, someChange)
      const isHousekeeping = random.chance(8) && changes.every(({ kind }) => kind !== 'delete-range')
      const revision = engine.appendedRevision + (isHousekeeping ? 0 : 1)
      time += random.below(3)
      model.append({ changes, revision, time })
      assert.equal(engine.append({ changes, revision, time }), model.appendedPosition, 'positions increase by one')
    } else if (dice < 65) {
      const position = random.between(engine.publishedPosition, engine.appendedPosition)
      engine.write()
      engine.publish(position)
      model.publish(position)
    } else if (dice < 70) {
      assert.equal(await engine.sync(), engine.appendedPosition, 'a sync covers what was appended')
    } else if (dice < 74 && engine.capabilities.truncate) {
      const position = random.between(engine.publishedPosition, engine.appendedPosition)
      await engine.truncateAfter(position)
      model.truncateAfter(position)
    } else if (dice < 76 && options.reopen !== undefined && random.chance(3)) {
      engine = await options.reopen(engine)
      model.reopen(engine.oldestRevision)
    } else if (dice < 77 && engine.capabilities.versions) {
      const revision = random.between(engine.oldestRevision, engine.publishedRevision)
      for (let done = false; !done; ) done = engine.retain(revision)
      model.retain(revision)
    } else if (dice < 79 && engine.capabilities.compaction) {
      await engine.compact(random.pick(['garbage', 'all'] as const))
      model.retain(engine.oldestRevision)
    } else {
      compareRead(engine, model, random, someKey)
    }
    assert.equal(engine.appendedRevision, model.appendedRevision)
    assert.equal(engine.publishedRevision, model.publishedRevision)
    await options.check?.(engine)
  }
  compareEngines(engine, model)
  return { engine, model }
}

function compareRead(engine: Engine, model: ReferenceModel, random: Random, someKey: () => Uint8Array): void {
  const keyspace = random.pick(keyspaces)
  const at = someState(engine, random)
  const key = random.chance(2) ? someKey() : (random.pick([...model.keys(), someKey()]) as Uint8Array)
  sameRecord(engine.get(keyspace, key, 0, key.length, at), model.get(keyspace, key, at))
  const range: Range = {
    ...(random.chance(3) ? {} : random.chance(2) ? { gte: someKey() } : { gt: someKey() }),
    ...(random.chance(3) ? {} : random.chance(2) ? { lt: someKey() } : { lte: someKey() }),
    ...(random.chance(2) ? {} : { limit: random.between(0, 20) }),
    reverse: random.chance(2),
    at,
  }
  sameRange(engine, model, keyspace, range)
}

function someState(engine: Engine, random: Random): At {
  if (!engine.capabilities.versions) return random.pick([published, latest])
  return random.pick([published, latest, random.between(engine.oldestRevision, engine.publishedRevision)])
}

/** Compares every keyspace at the published and latest states, and at some revisions. */
export function compareEngines(engine: Engine, model: ReferenceModel): void {
  const states: At[] = [published, latest]
  if (engine.capabilities.versions) {
    const { oldestRevision, publishedRevision } = engine
    for (let part = 0; part <= 4; part++) {
      states.push(oldestRevision + Math.floor(((publishedRevision - oldestRevision) * part) / 4))
    }
  }
  for (const keyspace of keyspaces) {
    for (const at of new Set(states)) {
      const count = sameRange(engine, model, keyspace, { at })
      assert.equal(engine.count(keyspace, { at }), count, 'the count matches the scan')
    }
  }
}

/** Asserts that the engine and the model return the same records for a range, and returns their number. */
function sameRange(engine: Engine, model: ReferenceModel, keyspace: number, range: Range): number {
  const expected = model.range(keyspace, range)
  let seen = 0
  for (const record of engine.range(keyspace, range)) sameRecord(record, expected[seen++])
  assert.equal(seen, expected.length, 'the scan returns the same number of records')
  return seen
}

function sameRecord(record: RecordView | undefined, expected: ModelRecord | undefined): void {
  if (record === undefined || expected === undefined) {
    assert.equal(record === undefined ? 'absent' : 'there', expected === undefined ? 'absent' : 'there')
    return
  }
  // This runs millions of times, so the slow `deepEqual` is called only to report a mismatch.
  const [key, value] = [copyKey(record), copyValue(record)]
  if (Buffer.compare(key, expected.key) !== 0) assert.deepEqual(key, expected.key)
  if (Buffer.compare(value, expected.value) !== 0) assert.deepEqual(value, expected.value)
  assert.equal(record.revision, expected.revision)
  assert.equal(record.createRevision, expected.createRevision)
  assert.equal(record.previousRevision, expected.previousRevision)
  assert.equal(record.version, expected.version)
  assert.equal(record.expiresAt, expected.expiresAt)
  assert.equal(record.lease, expected.lease)
  assert.equal(record.tag, expected.tag)
}
