/** One server's counters and per-second rates. The server starts and stops the rate meter. */

import { type Clock, every, type Timer } from '@orbitkv/runtime'
import type { RedisStats } from './view.ts'

export function newStats(): RedisStats {
  return {
    connectionsReceived: 0,
    connectionsRejected: 0,
    connectionsCut: 0,
    commandsProcessed: 0,
    writes: 0,
    errorReplies: 0,
    handshakeErrors: 0,
    errors: new Map(),
    keyspaceHits: 0,
    keyspaceMisses: 0,
    inputBytes: 0,
    outputBytes: 0,
    commandsPerSecond: 0,
    inputBytesPerSecond: 0,
    outputBytesPerSecond: 0,
    turns: 0,
    turnsWithheld: 0,
  }
}

/** Computes the rates of the last full second and stores them in the stats object. */
export class RateMeter {
  readonly #clock: Clock
  readonly #stats: RedisStats
  #last: Rates
  #timer: Timer | undefined

  constructor(clock: Clock, stats: RedisStats) {
    this.#clock = clock
    this.#stats = stats
    this.#last = rateOf(stats)
  }

  start(): void {
    this.#timer = every(this.#clock, intervalMs, () => this.#measure())
  }

  #measure(): void {
    const stats = this.#stats
    const last = this.#last
    const now = rateOf(stats)
    stats.commandsPerSecond = Math.max(0, now.commands - last.commands)
    stats.inputBytesPerSecond = Math.max(0, now.inputBytes - last.inputBytes)
    stats.outputBytesPerSecond = Math.max(0, now.outputBytes - last.outputBytes)
    this.#last = now
  }

  /** Call after the counters have been reset. */
  restart(): void {
    this.#last = rateOf(this.#stats)
  }

  stop(): void {
    this.#timer?.cancel()
  }
}

const intervalMs = 1000

/** A sample of the cumulative counters. */
interface Rates {
  readonly commands: number
  readonly inputBytes: number
  readonly outputBytes: number
}

function rateOf({ commandsProcessed, inputBytes, outputBytes }: RedisStats): Rates {
  return { commands: commandsProcessed, inputBytes, outputBytes }
}
