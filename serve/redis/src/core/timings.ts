/**
 * Command timing: per-command latency histograms, the slow log and the latency monitor.
 *
 * Two clock reads would add about 10% to a GET, so cheap commands with few arguments are sampled: after their first calls,
 * only one call in 64 is timed, and it is weighted to represent the calls since the previous sample. All other commands are
 * timed on every call. Sampling is off while the latency monitor is on or the slow log threshold is below one millisecond.
 *
 * All structures here are bounded. The slow log copies a command's arguments when it adds an entry.
 */

import type { SlowLog } from '@orbitkv/access'
import { decodeText } from '@orbitkv/bytes'
import { Durations, LoopLag, SlowTurns } from '@orbitkv/metrics'
import type { Clock, Log } from '@orbitkv/runtime'
import type { Arguments } from '../protocol/arguments.ts'
import type { Call, Command } from './command.ts'
import { LatencyMonitor } from './latency-monitor.ts'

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
/** The slow log truncates a command as Redis does. */
const shownArgumentsMax = 32
const shownArgumentBytesMax = 128

export class Timings {
  readonly slowLog: SlowLog
  /** The ID of the command at this index of the slow log. IDs are interleaved by shard, so a node's are unique. */
  readonly slowLogId: (index: number) => number
  readonly monitor = new LatencyMonitor()
  /** Write latency: from the start of an event-loop turn until its writes are durable and their replies are released. */
  readonly writes = new Durations()
  readonly lag: LoopLag
  readonly slowTurns = new SlowTurns()
  readonly #clock: Clock
  #timeAllUntilMs = Number.NEGATIVE_INFINITY
  #timedTurnMs = 0
  #timedWrites = 0

  constructor(clock: Clock, log: Log, slowLog: SlowLog, shard: number, shardCount: number) {
    this.#clock = clock
    this.slowLog = slowLog
    this.slowLogId = (index) => shard + shardCount * (slowLog.commandCount - 1 - index)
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
    const ms = Math.max(0, nowMs - startedMs)
    if (ms > this.slowTurns.slowestMs) this.slowTurns.noteRequest(ms, describe(command, call))
    // A call that was timed because it has many arguments or has missed is no sample, and stands only for itself.
    const isSample = command.calls >= command.nextTimedCall && firstMissMs === undefined
    const calls = isSample ? command.calls - command.timedCalls : 1
    command.timedCalls += calls
    if (isSample) command.nextTimedCall = command.calls + (startedMs < this.#timeAllUntilMs ? 1 : this.#stride(command))
    this.record(command, call, Math.max(0, nowMs - (firstMissMs ?? startedMs)), calls)
    return ms
  }

  /** Adds the loading and running time of a call that stands for this many. */
  record(
    command: Command,
    { arguments: args, session }: Pick<Call, 'arguments' | 'session'>,
    durationMs: number,
    calls: number,
  ): void {
    const { slowLog, monitor } = this
    command.durations ??= new Durations()
    command.durations.add(1000 * durationMs, calls)
    if (slowLog.isSlowCommand(durationMs) && !command.flags.includes('skip_slowlog')) {
      const { remote, connectionName } = session
      const address = `${remote.host}:${remote.port}`
      slowLog.addCommand({
        time: this.#clock.now(),
        durationMs,
        words: wordsOf(command, args),
        address,
        connectionName,
      })
    }
    if (monitor.thresholdMs > 0) {
      monitor.record(command.flags.includes('fast') ? 'fast-command' : 'command', 1000 * durationMs, this.#clock.now())
    }
  }

  #stride({ calls, complexity, scalesWithArguments }: Command): number {
    const { slowerThanMicroseconds } = this.slowLog
    const isSmall = complexity === 'O(1)' || scalesWithArguments === true
    if (calls < initialTimedCalls || !isSmall || this.monitor.thresholdMs > 0) return 1
    return slowerThanMicroseconds >= 0 && slowerThanMicroseconds < sampledSlowerThanMicroseconds ? 1 : sampledOneIn
  }
}

/** Formats the command, its first key and its client for the log. Values are never logged. */
function describe({ fullName, keyRange }: Command, { arguments: args, session }: Call): string {
  const index = keyRange?.first ?? args.count
  const key = index < args.count ? ` ${JSON.stringify(args.text(index).slice(0, shownKeyCharsMax))}` : ''
  return `${fullName.toUpperCase()}${key} from ${session.remote.host}:${session.remote.port}`
}

function wordsOf({ secretsFrom = Number.POSITIVE_INFINITY }: Command, args: Arguments): string[] {
  const length = args.count > shownArgumentsMax ? shownArgumentsMax - 1 : args.count
  const words = Array.from({ length }, (_, index) => {
    if (index >= secretsFrom) return '(redacted)'
    const more = Math.max(0, args.length(index) - shownArgumentBytesMax)
    const text = decodeText(args.bytes.subarray(args.start(index), args.end(index) - more))
    return more > 0 ? `${text}... (${more} more bytes)` : text
  })
  return length < args.count ? [...words, `... (${args.count - length} more arguments)`] : words
}

/** A write latency sample for one event-loop turn. */
export interface TurnSample {
  /** The monotonic time at which the turn began. */
  readonly startedMs: number
  /** The number of write commands that the sample represents. */
  readonly writes: number
}
