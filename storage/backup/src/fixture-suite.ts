/** A test fixture: a store and its backup repository, each on a simulated disk, and the history of its writes. */

import assert from 'node:assert/strict'
import { KiB, minute, type Random, second } from '@orbitkv/base'
import { type LogConfig, openLogEngine } from '@orbitkv/engine-log'
import { FolderObjects } from '@orbitkv/objects'
import type { Timer } from '@orbitkv/runtime'
import { eitherDisk, SimulatedClock, type SimulatedDisk } from '@orbitkv/runtime/simulated'
import { EngineStore, type Store, storeConfig } from '@orbitkv/store'
import { type BackupOptions, type BackupReport, backUp } from './backup.ts'
import type { BackupKind } from './manifest.ts'
import { BackupRepository } from './repository.ts'

/** Segments of a few dozen writes, so that backups cross segment boundaries. */
const settings: Partial<LogConfig> = {
  segmentBytes: 16 * KiB,
  zeroAheadBytes: 4 * KiB,
  reserveBytes: 0,
  checkpointBytes: 16 * KiB,
  scrubBytesPerSecond: 0,
}

export type State = ReadonlyMap<string, string>

export interface Entry {
  readonly revision: number
  readonly time: number
  readonly state: State
}

export interface FixtureOptions {
  readonly random: Random
  readonly key?: Uint8Array
  /** How long old revisions stay readable. Default: one hour, which outlasts any test. */
  readonly historyMs?: number
  readonly compression?: LogConfig['compression']
  readonly disk?: SimulatedDisk
  readonly targetDisk?: SimulatedDisk
}

/** A clock whose `sleep` returns in the next turn. Timers and the time still advance only when the test says so. */
class NoSleepClock extends SimulatedClock {
  #advanceEndMs = 0

  /** While the time advances by more than a second, the idle store's frequent checks run about once a minute. */
  override after(delayMs: number, run: () => void): Timer {
    const leftMs = this.#advanceEndMs - this.monotonic()
    return super.after(delayMs > 0 && delayMs <= second && leftMs > second ? Math.min(leftMs, minute) : delayMs, run)
  }

  override advance(ms: number): void {
    this.#advanceEndMs = this.monotonic() + ms
    super.advance(ms)
  }

  override advanceAwaiting(ms: number): Promise<void> {
    this.#advanceEndMs = this.monotonic() + ms
    return super.advanceAwaiting(ms)
  }

  override sleep(_ms: number): Promise<void> {
    return this.turn()
  }
}

export class Fixture {
  readonly random: Random
  readonly clock = new NoSleepClock()
  readonly disk: SimulatedDisk
  readonly targetDisk: SimulatedDisk
  readonly vault: BackupRepository
  readonly #options: FixtureOptions
  /** The state after each revision. */
  readonly history: Entry[] = [{ revision: 0, time: 0, state: new Map() }]
  #store: Store | undefined

  constructor(options: FixtureOptions) {
    this.#options = options
    this.random = options.random
    this.disk = options.disk ?? eitherDisk({ seed: this.random.uint32() })
    this.targetDisk = options.targetDisk ?? eitherDisk({ seed: this.random.uint32() })
    this.vault = this.repositoryAt('/target')
  }

  repositoryAt(path: string, key: Uint8Array | undefined = this.#options.key): BackupRepository {
    const parts = { clock: this.clock, randomUint32: () => this.random.uint32() }
    const objects = new FolderObjects(path, { disk: this.targetDisk, ...parts })
    return new BackupRepository({ objects, ...parts, ...(key === undefined ? {} : { key }) })
  }

  get store(): Store {
    assert.ok(this.#store !== undefined)
    return this.#store
  }

  async open(): Promise<void> {
    this.#store = await this.openAt('/store')
  }

  async openAt(path: string, disk = this.disk): Promise<Store> {
    const { clock, random } = this
    const randomUint32 = (): number => random.uint32()
    const { compression = 'none' } = this.#options
    const engine = await openLogEngine(path, { disk, clock, config: { ...settings, compression }, randomUint32 })
    const config = storeConfig.parse({ historyMs: this.#options.historyMs ?? 3_600_000 })
    return new EngineStore(engine, { path, clock, config })
  }

  get newest(): Entry {
    return this.history.at(-1) as Entry
  }

  /** Writes a random batch of one to three changes, some of them large. */
  async write(): Promise<void> {
    const { random } = this
    // Some writes share a millisecond.
    if (!random.chance(3)) this.clock.advance(random.between(1, 50))
    const state = new Map(this.newest.state)
    const batch = this.store.batch()
    for (const key of new Set(Array.from({ length: random.between(1, 3) }, () => `key-${random.below(40)}`))) {
      if (random.chance(4)) {
        batch.delete(key)
        state.delete(key)
      } else {
        const value = `${random.uint32()}`.repeat(random.between(1, 60))
        batch.put(key, value)
        state.set(key, value)
      }
    }
    const revision = await batch.commit()
    this.history.push({ revision, time: this.clock.now(), state })
  }

  async writes(count: number): Promise<void> {
    for (let i = 0; i < count; i++) await this.write()
  }

  backUp(kind: BackupKind, more: Partial<BackupOptions> = {}): Promise<BackupReport> {
    const { vault, disk, clock } = this
    return backUp(this.store, { vault, disk, clock, kind, ...more })
  }

  stateAt(revision: number): State {
    const entry = this.history.findLast((one) => one.revision <= revision)
    assert.ok(entry !== undefined)
    return entry.state
  }

  stateAtTime(time: number): State {
    const entry = this.history.findLast((one) => one.time <= time)
    assert.ok(entry !== undefined)
    return entry.state
  }
}

/** Simulates a power cut: lets a number of disk operations complete, and then no more. */
export class PowerCut {
  #left = Number.POSITIVE_INFINITY
  #isOut: () => void = () => undefined

  /** Pass this as the `schedule` option of a `SimulatedDisk`. */
  readonly schedule = (end: () => void): void => {
    if (this.#left-- > 0) queueMicrotask(end)
    else this.#isOut()
  }

  /** Runs `work`, cutting the power after a number of disk operations. Returns true if the work finished first. */
  async after(operations: number, work: () => Promise<unknown>): Promise<boolean> {
    const out = new Promise<false>((resolve) => {
      this.#isOut = () => resolve(false)
    })
    this.#left = operations
    const running = work().then(() => true)
    const hasEnded = await Promise.race([running, out])
    this.#left = Number.POSITIVE_INFINITY
    return hasEnded
  }
}

export function stateOf(store: Store): State {
  const entries = Array.from(store.range(), ({ key, value }) => [text(key), text(value)] as const)
  return new Map(entries)
}

export function assertSameState(found: State, wanted: State, message: string): void {
  assert.deepEqual(Object.fromEntries([...found].sort()), Object.fromEntries([...wanted].sort()), message)
}

function text(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString()
}
