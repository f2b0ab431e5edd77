/**
 * Command timing: per-command latency histograms, the slow log and the latency monitor.
 *
 * Two clock reads would add about 10% to a GET, so cheap commands with few arguments are sampled: after their first calls,
 * only one call in 64 is timed, and it is weighted to represent the calls since the previous sample. All other commands are
 * timed on every call. Sampling is off while the latency monitor is on or the slow log threshold is below one millisecond.
 *
 * All structures here are bounded. The slow log copies a command's arguments when it adds an entry.
 */

import { Durations, LoopLag, SlowTurns } from '@orbitkv/metrics'
import type { Clock, Log } from '@orbitkv/runtime'
import type { Call, Command } from './command.ts'
import { LatencyMonitor } from './latency-monitor.ts'
import { SlowLog } from './slow-log.ts'

/** A call with more arguments than this is always timed. */
export const argumentsUntimedMax = 16
/** The number of initial calls of a command that are all timed before sampling starts. */
const initialTimedCalls = 64
const sampledOneIn = 64
/** A slow log threshold below this disables sampling. */
const sampledSlowerThanMicroseconds = 1000
/** After a slow event-loop turn, every call is timed for this long, so that the next slow turn can be attributed to a command. */
const timeAllMs = 10_000
const shownKeyCharsMax = 64

export class Timings {
  /** The slow log threshold. A negative value disables the slow log. */
  slowerThanMicroseconds = 10_000
  readonly slowLog: SlowLog
  readonly monitor = new LatencyMonitor()
  /** Write latency: from the start of an event-loop turn until its writes are durable and their replies are released. */
  readonly writes = new Durations()
  readonly lag: LoopLag
  readonly slowTurns = new SlowTurns()
  readonly #clock: Clock
  #timeAllUntilMs = Number.NEGATIVE_INFINITY
  #timedTurnMs = 0
  #timedWrites = 0

  constructor(clock: Clock, log: Log, shard: number, shardCount: number) {
    this.#clock = clock
    this.slowLog = new SlowLog(shard, shardCount)
    this.lag = new LoopLag(clock)
    this.lag.onMeasured = (microseconds) => {
      this.monitor.record('event-loop', microseconds, clock.now())
      const turn = this.slowTurns.report(microseconds / 1000)
      if (turn?.isByRequests === true) this.#timeAllUntilMs = clock.monotonic() + timeAllMs
      if (turn !== undefined) log(turn.isByRequests ? 'warn' : 'debug', turn.message)
    }
  }

  stop(): void {
    this.lag.stop()
  }

  /** Monotonic time in milliseconds. */
  now(): number {
    return this.#clock.monotonic()
  }

  /** Returns the start time of an event-loop turn, or 0 if it is not timed. At most one turn per millisecond is sampled. */
  startOfTurn(atMs: number): number {
    if (atMs === this.#timedTurnMs) return 0
    this.#timedTurnMs = atMs
    return this.#clock.monotonic()
  }

  /**
   * Returns a write latency sample for the turn that is ending, or undefined if the turn was not timed or had no
   * writes. `writes` is the cumulative count of write commands. Pass the sample to `released` once the turn's writes
   * have committed.
   */
  endOfTurn(startedMs: number, writes: number): TurnSample | undefined {
    if (startedMs !== 0) this.slowTurns.noteBusy(this.#clock.monotonic() - startedMs)
    if (startedMs === 0 || writes === this.#timedWrites) return undefined
    const standsFor = Math.max(0, writes - this.#timedWrites)
    this.#timedWrites = writes
    return standsFor === 0 ? undefined : { startedMs, writes: standsFor }
  }

  released({ startedMs, writes }: TurnSample): void {
    this.writes.add(Math.max(0, (this.#clock.monotonic() - startedMs) * 1000), writes)
  }

  /**
   * Records a timed command, and returns the milliseconds of its last attempt, which began at `startedMs`. The histogram and
   * the slow log also count the time since its first miss.
   */
  ended(command: Command, call: Call, startedMs: number, firstMissMs?: number): number {
    const nowMs = this.#clock.monotonic()
    const microseconds = Math.max(0, (nowMs - (firstMissMs ?? startedMs)) * 1000)
    const ms = Math.max(0, nowMs - startedMs)
    if (ms > this.slowTurns.slowestMs) this.slowTurns.noteRequest(ms, describe(command, call))
    command.durations ??= new Durations()
    if (command.calls >= command.nextTimedCall && firstMissMs === undefined) {
      command.durations.add(microseconds, command.calls - command.timedCalls)
      command.timedCalls = command.calls
      command.nextTimedCall = command.calls + (startedMs < this.#timeAllUntilMs ? 1 : this.#stride(command))
    } else {
      // This call was timed because it has many arguments or has missed, not as a sample, so give it a weight of 1.
      command.durations.add(microseconds, 1)
      command.timedCalls++
    }
    const { slowerThanMicroseconds, monitor } = this
    const isSlow = slowerThanMicroseconds >= 0 && microseconds >= slowerThanMicroseconds
    if (isSlow && !command.flags.includes('skip_slowlog'))
      this.slowLog.add(command, call, microseconds, this.#clock.now())
    if (monitor.thresholdMs > 0) {
      monitor.record(command.flags.includes('fast') ? 'fast-command' : 'command', microseconds, this.#clock.now())
    }
    return ms
  }

  #stride({ calls, complexity, scalesWithArguments }: Command): number {
    const { slowerThanMicroseconds, monitor } = this
    const isSmall = complexity === 'O(1)' || scalesWithArguments === true
    if (calls < initialTimedCalls || !isSmall || monitor.thresholdMs > 0) return 1
    return slowerThanMicroseconds >= 0 && slowerThanMicroseconds < sampledSlowerThanMicroseconds ? 1 : sampledOneIn
  }
}

/** Formats the command, its first key and its client for the log. Values are never logged. */
function describe({ fullName, keyRange }: Command, { arguments: args, session }: Call): string {
  const index = keyRange?.first ?? args.count
  const key = index < args.count ? ` ${JSON.stringify(args.text(index).slice(0, shownKeyCharsMax))}` : ''
  return `${fullName.toUpperCase()}${key} from ${session.remote.host}:${session.remote.port}`
}

/** A write latency sample for one event-loop turn. */
export interface TurnSample {
  /** The monotonic time at which the turn began. */
  readonly startedMs: number
  /** The number of write commands that the sample represents. */
  readonly writes: number
}
