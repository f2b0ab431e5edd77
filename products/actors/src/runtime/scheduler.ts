/**
 * Runs timers (reminders and message deliveries) when they are due, by scanning a stored index ordered by due time.
 * Only running timers are in memory, so the cost of startup and of firing does not depend on how many are pending.
 *
 * Each actor type has two lanes, which are queues with their own limits: one for its reminders and one for the messages
 * to it. If a lane is full or has used its share of the event loop turn, the scan skips its entries and returns to them
 * later, in order. A backlog in one lane therefore never delays another.
 *
 * Invariant: every index entry before the cursor is running, is parked (waiting for its method to be deployed), or is
 * at or after the start of its lane's backlog.
 */

import { backoffMs, day, second } from '@orbitkv/base'
import { gather } from '@orbitkv/engine'
import type { Timer } from '@orbitkv/runtime'
import { attempts, loadAndRun } from '@orbitkv/shard'
import { Batch } from '../storage/batch.ts'
import { channelTag, dueKeyspace, erasureTag, parseDueKey, reminderTag } from '../storage/keys.ts'
import { keyOf, type Stored } from '../storage/records.ts'
import type { Environment } from './environment.ts'

/**
 * Runs a due timer. It resolves to `done` after rescheduling or deleting the timer, or to `parked` if the method is not
 * deployed or its message must wait. A parked timer is left alone until `onScheduled`, the next module reload or the daily rescan.
 */
export type RunTimer = (key: Buffer, timer: Stored<'timers'>) => Promise<'done' | 'parked'>

interface Lane {
  running: number
  /** How many timers the lane has started in the current scan. */
  starts: number
  /** The key of this lane's first index entry that the scan skipped, if any. */
  backlog: Buffer | undefined
}

/**
 * The limit on running timers in a lane. It is ten times the default mailbox size, so that one stuck actor cannot fill
 * the lane and block the others.
 */
const runningMax = 10_000
const startsPerTurnMax = 256
const entriesPerTurnMax = 4096
/** The longest sleep between scans, which also bounds how late a change of the wall clock is noticed. */
const sleepMsMax = second
const errorPauseMs = second
const postponeMsMin = 100
const postponeMsMax = 10 * second
/** The interval for rescanning parked timers, so that messages for an undeployed method eventually expire. */
const revisitMs = day
const start = Buffer.alloc(0)

/** The delay for a timer that could not run, given the number of earlier postponements. */
export function postponementMs(delays: number): number {
  return backoffMs(delays, postponeMsMin, postponeMsMax)
}

export class Scheduler {
  readonly #environment: Environment
  readonly #run: RunTimer
  readonly #running = new Set<string>()
  readonly #lanes = new Map<string, Lane>()
  #cursor: Buffer = start
  #timer: Timer | undefined
  /** When the next scan happens; 0 if in the next turn of the event loop. */
  #wakeAt = Number.POSITIVE_INFINITY
  /** The module generation and the time of the last scan from the start of the index. */
  #rewound: { readonly generation: number; readonly time: number }
  #isStopped = false
  /** Set while a scan waits for the disk. It then sees all that another scan would. */
  #isLoading = false

  constructor(environment: Environment, run: RunTimer) {
    this.#environment = environment
    this.#run = run
    this.#rewound = { generation: environment.registry.generation, time: environment.owner.now() }
    this.#wake(0)
  }

  /** `waitingCount` timers have jobs that only wait. */
  isIdle(waitingCount: number): boolean {
    return this.#running.size <= waitingCount && !this.#isLoading && this.#wakeAt > this.#environment.shard.clock.now()
  }

  onScheduled(dueKey: Buffer): void {
    if (dueKey.compare(this.#cursor) < 0) this.#cursor = dueKey
    this.#wake(parseDueKey(dueKey).dueAt)
  }

  /** Rescans the index from the start after a module reload, and once a day, to retry the parked timers. */
  tick(): void {
    const { registry, owner } = this.#environment
    if (this.#rewound.generation === registry.generation && owner.now() - this.#rewound.time < revisitMs) return
    this.#rewound = { generation: registry.generation, time: owner.now() }
    this.#cursor = start
    this.#wake(0)
  }

  stop(): void {
    this.#isStopped = true
    this.#timer?.cancel()
  }

  #wake(time: number): void {
    const { shard, owner } = this.#environment
    if (time >= this.#wakeAt || this.#isStopped) return
    const delayMs = Math.min(time - owner.now(), sleepMsMax)
    this.#timer?.cancel()
    this.#wakeAt = delayMs > 0 ? owner.now() + delayMs : 0
    if (delayMs > 0) this.#timer = shard.clock.after(delayMs, () => void this.#scan())
    else void shard.clock.turn().then(() => this.#scan())
  }

  async #scan(): Promise<void> {
    this.#wakeAt = Number.POSITIVE_INFINITY
    if (this.#isStopped || this.#isLoading) return
    const { shard, owner } = this.#environment
    const due: [Lane, Buffer][] = []
    try {
      owner.beginTurn()
      for (const lane of this.#lanes.values()) lane.starts = 0
      for (const loaded of attempts(() => this.#takeDue(due))) {
        this.#isLoading = true
        await loaded
        this.#isLoading = false
        if (this.#isStopped) return
        owner.beginTurn()
      }
    } catch (error) {
      shard.reportError(error)
      this.#wake(owner.now() + errorPauseMs)
    }
    for (const [lane, dueKey] of due) void this.#start(lane, dueKey)
    for (const lane of this.#lanes.values()) this.#wakeForBacklog(lane)
  }

  /**
   * The cursors advance with each entry, so an attempt goes on where the last one missed. The timers load before any of
   * them starts, so that they start in order.
   */
  #takeDue(due: [Lane, Buffer][]): void {
    const { owner, records } = this.#environment
    for (const [name, lane] of this.#lanes) this.#takeBacklog(name, lane, due)
    this.#takeNew(due)
    if (owner.mayMiss) gather(due.length, (index) => records.has('timers', parseDueKey(due[index][1]).timerKey))
  }

  #takeNew(due: [Lane, Buffer][]): void {
    const { owner, registry } = this.#environment
    let entries = 0
    for (const record of owner.range(dueKeyspace, { gte: this.#cursor })) {
      const key = keyOf(record)
      const { dueAt } = parseDueKey(key)
      if (dueAt > owner.now() || entries++ === entriesPerTurnMax) {
        this.#wake(dueAt)
        break
      }
      this.#cursor = Buffer.concat([key], key.length + 1)
      const name = laneOf(key)
      const type = name.slice(reminderTag.length)
      if (name.startsWith(reminderTag) && registry.find(type) === undefined) {
        this.#environment.onParked(`reminders of type ${type}`)
        continue
      }
      const lane = this.#lanes.get(name) ?? { running: 0, starts: 0, backlog: undefined }
      this.#lanes.set(name, lane)
      if (lane.backlog === undefined ? !this.#take(lane, key, due) : key.compare(lane.backlog) < 0) lane.backlog = key
    }
  }

  #takeBacklog(name: string, lane: Lane, due: [Lane, Buffer][]): void {
    const gte = lane.backlog
    if (gte === undefined || lane.running >= runningMax) return
    let entries = 0
    const records =
      gte.compare(this.#cursor) < 0 ? this.#environment.owner.range(dueKeyspace, { gte, lt: this.#cursor }) : []
    for (const record of records) {
      const key = keyOf(record)
      lane.backlog = key
      if (entries++ === entriesPerTurnMax || (laneOf(key) === name && !this.#take(lane, key, due))) return
    }
    lane.backlog = undefined
  }

  /** Adds an index entry to `due` unless it is already running. Returns false if the lane is at one of its limits. */
  #take(lane: Lane, dueKey: Buffer, due: [Lane, Buffer][]): boolean {
    const name = dueKey.toString('latin1')
    if (this.#running.has(name)) return true
    if (lane.running >= runningMax || lane.starts === startsPerTurnMax) return false
    this.#running.add(name)
    lane.running++
    lane.starts++
    due.push([lane, dueKey])
    return true
  }

  #wakeForBacklog(lane: Lane): void {
    if (lane.backlog !== undefined && lane.running < runningMax) this.#wake(0)
  }

  async #start(lane: Lane, dueKey: Buffer): Promise<void> {
    const { shard, owner, records } = this.#environment
    const { dueAt, timerKey } = parseDueKey(dueKey)
    let isRunning = true
    const release = (): void => {
      if (!isRunning) return
      isRunning = false
      this.#running.delete(dueKey.toString('latin1'))
      lane.running--
      this.#wakeForBacklog(lane)
    }
    try {
      const timer = records.get('timers', timerKey)
      const outcome = timer?.header.dueAt === dueAt ? await this.#run(timerKey, timer) : this.#dropEntry(dueKey)
      // The timer may have been rescheduled for the same millisecond, which gives it the same index key. Scans skipped
      // that key while the timer was running, so schedule it again.
      await loadAndRun(shard, () => {
        const isDueAgain = outcome === 'done' && owner.get(dueKeyspace, dueKey, 0, dueKey.length) !== undefined
        release()
        if (isDueAgain) this.onScheduled(dueKey)
      })
      if (outcome === 'parked') return
      await shard.commit()
    } catch (error) {
      shard.reportError(error)
      shard.clock.after(errorPauseMs, () => {
        release()
        this.onScheduled(dueKey)
      })
    }
  }

  /** Drops an index entry whose timer moved to another shard in a split, or has changed since the scan. */
  #dropEntry(dueKey: Buffer): 'done' {
    const batch = new Batch(this.#environment)
    batch.unindex(dueKeyspace, dueKey)
    batch.write()
    return 'done'
  }
}

/**
 * Returns the name of an index entry's lane: the timer's kind (reminder or message), then the actor type that it calls.
 * All erasures share one lane.
 */
function laneOf(dueKey: Buffer): string {
  const [type, , suffix] = parseDueKey(dueKey).timerKey.toString('latin1', 2).split('\0', 3)
  return suffix.startsWith(channelTag) || suffix === erasureTag ? suffix : reminderTag + type
}
