/**
 * Model test of checkpoints. A checkpoint is written in short steps. Writes, deletes, log truncations and the dropping
 * of old revisions run between those steps, and compactions, closes and power cuts interrupt the checkpoint. Every
 * retained revision must match the reference model, whether the store is reopened with or without its checkpoint.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import { KiB, Random, seedsFor } from '@orbitkv/base'
import {
  type Change,
  copyKey,
  copyValue,
  deleteChange,
  deleteRangeChange,
  type Engine,
  putChange,
} from '@orbitkv/engine'
import { compareEngines, ReferenceModel, repeating } from '@orbitkv/engine/suite'
import { type Clock, diskErrors, realClock } from '@orbitkv/runtime'
import { type CrashMode, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { closeCrashed } from '../crashed-engine-suite.ts'
import { openLogEngine } from '../open.ts'

type LogEngine = Engine & { validate(): void }

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 4 * KiB }
const keyspaces = [0, 1, 7]
const modes: readonly CrashMode[] = ['random', 'prefix', 'drop-all', 'keep-all']

/** A clock that makes background work yield at every opportunity. The test decides when that work resumes. */
class SteppedClock {
  #monotonicMs = 0
  #waiting: (() => void)[] = []
  isFree = true

  readonly clock: Clock = {
    ...realClock,
    monotonic: () => (this.#monotonicMs += 1000),
    turn: () => this.#turn(),
    sleep: () => this.#turn(),
  }

  #turn(): Promise<void> {
    return this.isFree ? Promise.resolve() : new Promise((resolve) => void this.#waiting.push(resolve))
  }

  /** Resumes every waiting task. */
  async step(): Promise<void> {
    for (const resolve of this.#waiting.splice(0)) resolve()
    for (let left = 12; left > 0; left--) await undefined
  }

  /** Stops holding background work back: every later wait resolves immediately. */
  async free(): Promise<void> {
    this.isFree = true
    await this.step()
  }
}

/** Wraps a disk to simulate the death of the process that uses it. After `kill`, every call on the wrapper fails. */
function killableDisk(disk: SimulatedDisk): { disk: SimulatedDisk; kill: () => void } {
  let isDead = false
  const alive = new Proxy(disk, {
    get(target, name) {
      if (isDead) throw diskErrors.failed({ operation: String(name), path: '/store', reason: 'the process has died' })
      const value: unknown = Reflect.get(target, name, target)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
  return {
    disk: alive,
    kill: () => {
      isDead = true
    },
  }
}

interface Counts {
  checkpoints: number
  used: number
  tails: number
}

class History {
  readonly #random: Random
  readonly #disk: SimulatedDisk
  readonly #clock = new SteppedClock()
  readonly #counts: Counts
  readonly #keys: number
  readonly #model = new ReferenceModel()
  #engine!: LogEngine
  #kill = (): void => {}
  #durablePosition = 0

  readonly #pointIndex: boolean
  readonly #compression: 'zstd' | 'none'
  readonly #imageBytesMax: number

  constructor(seed: number, counts: Counts, pointIndex: boolean) {
    this.#pointIndex = pointIndex
    this.#compression = seed % 2 === 0 ? 'zstd' : 'none'
    this.#imageBytesMax = (seed % 3) * 2 * config.segmentBytes
    this.#random = new Random(seed)
    this.#disk = new SimulatedDisk({ seed })
    this.#counts = counts
    this.#keys = this.#random.pick([5, 60, 400])
  }

  async run(lives: number): Promise<void> {
    await this.#open()
    for (let life = 0; life < lives; life++) {
      for (let left = this.#random.between(5, 160); left > 0; left--) {
        await this.#step()
        if (this.#random.chance(2)) await this.#clock.step()
      }
      this.#counts.checkpoints += Number(this.#engine.stats().details.checkpoints)
      if (this.#random.chance(2)) await this.#powerCut()
      else await this.#close()
      await this.#check()
    }
    await this.#close()
  }

  async #open(settings: object = config): Promise<void> {
    const life = killableDisk(this.#disk)
    this.#kill = life.kill
    await this.#clock.free()
    const randomUint32 = (): number => this.#random.uint32()
    this.#engine = await openLogEngine('/store', {
      disk: life.disk,
      clock: this.#clock.clock,
      config: {
        ...settings,
        pointIndex: this.#pointIndex,
        compression: this.#compression,
        imageBytesMax: this.#imageBytesMax,
      },
      randomUint32,
    })
    this.#clock.isFree = false
    const { details, appendedPosition } = this.#engine.stats()
    assert.equal(details.readOnly, '', 'neither a crash nor a checkpoint is reported as corruption')
    if (details.openedFromCheckpoint) {
      this.#counts.used++
      if (Number(details.openingReplayedBytes) > 0) this.#counts.tails++
    }
    assert.ok(appendedPosition >= this.#durablePosition, 'durable writes survive')
    this.#model.truncateAfter(appendedPosition)
    this.#model.publishedPosition = appendedPosition
    this.#model.reopen(this.#engine.oldestRevision)
  }

  /**
   * Reopens the store and compares it with the model. Half of the time, repeats the comparison with checkpoints
   * disabled, and then with them enabled again.
   */
  async #check(): Promise<void> {
    await this.#open()
    this.#compare()
    if (!this.#random.chance(2)) return
    await this.#close()
    await this.#open({ ...config, checkpointBytes: 0 })
    assert.equal(this.#engine.stats().details.openedFromCheckpoint, false)
    this.#compare()
    await this.#close()
    await this.#open()
    this.#compare()
  }

  #compare(): void {
    const engine = this.#engine
    engine.validate()
    compareEngines(engine, this.#model)
    const { oldestRevision, publishedRevision } = engine
    for (let at = oldestRevision; at <= publishedRevision; at += this.#random.between(1, 9)) {
      for (const keyspace of keyspaces) {
        const records = Array.from(engine.range(keyspace, { at }), (record) => [
          copyKey(record),
          copyValue(record),
          record.revision,
        ])
        assert.deepEqual(
          records,
          this.#model.range(keyspace, { at }).map(({ key, value, revision }) => [key, value, revision]),
        )
      }
    }
  }

  async #close(): Promise<void> {
    await this.#clock.free()
    await this.#engine.close()
    this.#durablePosition = this.#engine.appendedPosition
  }

  async #powerCut(): Promise<void> {
    this.#disk.crash({ mode: this.#random.pick(modes), random: this.#random })
    this.#kill()
    await this.#clock.free()
    await closeCrashed(this.#engine)
    await this.#clock.step()
  }

  async #step(): Promise<void> {
    const engine = this.#engine
    const random = this.#random
    const dice = random.below(100)
    if (dice < 12) this.#extend()
    else if (dice < 60) this.#append()
    else if (dice < 75) this.#publish()
    else if (dice < 82) this.#durablePosition = Math.max(this.#durablePosition, await engine.sync())
    else if (dice < 87) await this.#truncate()
    else if (dice < 91) this.#retain()
    else if (dice < 93) await this.#compact()
    else engine.get(0, this.#key(), 0, 2)
    assert.equal(engine.appendedRevision, this.#model.appendedRevision)
  }

  #key(): Uint8Array {
    const key = this.#random.below(this.#keys)
    return Uint8Array.of(...this.#random.pick([[], [7, 7, 7]]), key >> 4, key & 15)
  }

  #change(): Change {
    const random = this.#random
    const keyspace = random.pick(keyspaces)
    if (random.chance(25)) return deleteRangeChange(keyspace, this.#key(), random.chance(4) ? undefined : this.#key())
    if (random.chance(4)) return deleteChange(keyspace, this.#key())
    const value = repeating(random.bytes(random.chance(12) ? random.between(500, 3000) : random.between(0, 40)))
    return putChange(keyspace, this.#key(), value, { tag: random.below(3), lease: random.chance(9) ? 5 : 0 })
  }

  #extend(): void {
    const change = this.#change()
    if (this.#engine.extend(change, 0)) this.#model.extend(change)
    const changes = [this.#change(), this.#change()]
    if (this.#engine.join(changes, 0)) this.#model.join(changes)
  }

  #append(): void {
    const random = this.#random
    const changes = Array.from({ length: random.chance(4) ? random.between(2, 80) : 1 }, () => this.#change())
    const isHousekeeping = random.chance(8) && changes.every(({ kind }) => kind !== 'delete-range')
    const batch = { changes, revision: this.#engine.appendedRevision + (isHousekeeping ? 0 : 1), time: 0 }
    this.#engine.append(batch)
    this.#model.append(batch)
  }

  #publish(): void {
    const engine = this.#engine
    const position = this.#random.chance(2)
      ? engine.appendedPosition
      : this.#random.between(engine.publishedPosition, engine.appendedPosition)
    engine.write()
    engine.publish(position)
    this.#model.publish(position)
  }

  async #truncate(): Promise<void> {
    const position = this.#random.between(this.#engine.publishedPosition, this.#engine.appendedPosition)
    this.#durablePosition = Math.min(this.#durablePosition, position)
    await this.#engine.truncateAfter(position)
    this.#model.truncateAfter(position)
  }

  #retain(): void {
    const engine = this.#engine
    // The engine keeps all old versions while it writes a checkpoint. The model would drop them, and so differ.
    if (engine.stats().details.checkpointing) return
    const revision = this.#random.between(engine.oldestRevision, engine.publishedRevision)
    while (!engine.retain(revision));
    this.#model.retain(revision)
  }

  async #compact(): Promise<void> {
    const engine = this.#engine
    await this.#clock.free()
    const compacted = engine.compact(this.#random.pick(['garbage', 'all']))
    this.#model.retain(engine.oldestRevision)
    await compacted
    this.#clock.isFree = false
  }
}

describe('checkpoints', () => {
  for (const pointIndex of [true, false]) {
    const kind = pointIndex ? 'a' : 'a sparse'
    test(`a store opened from a checkpoint matches the model, with ${kind} point index`, () => agree(pointIndex))
  }
})

async function agree(pointIndex: boolean): Promise<void> {
  const counts: Counts = { checkpoints: 0, used: 0, tails: 0 }
  const seeds = seedsFor('checkpoint-model', { kept: [1, 2, 3, 401186, 401255, 600353, 600421], fresh: 20 })
  for (const seed of seeds) {
    await new History(seed, counts, pointIndex).run(4).catch((error: unknown) => {
      throw new Error(`seed ${seed} (ORBIT_SEED=${seed} runs it alone)`, { cause: error })
    })
  }
  // When one seed is run alone, it may write no checkpoint, so skip the coverage checks below.
  if (seeds.length === 1) return
  assert.ok(counts.checkpoints > 0, 'checkpoints were written')
  assert.ok(counts.used > 0, 'checkpoints were used')
  assert.ok(counts.tails > 0, 'log tails were replayed after them')
}
