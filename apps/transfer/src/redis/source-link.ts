/**
 * A reconnecting connection to the source Redis server. Work that fails because the connection was lost is retried on a
 * new one, so work passed to `use` must be idempotent.
 */

import { formatDuration, second } from '@orbitkv/base'
import { type Clock, pause } from '@orbitkv/runtime'
import type { SourceAddress } from './address.ts'
import { connectSource, type RedisSource } from './source.ts'

const pauseMsFirst = second / 2
const pauseMsMax = 30 * second
/** The number of attempts before giving up, which takes about two minutes with the pauses above. */
const triesMax = 9

export interface SourceLinkOptions {
  readonly address: SourceAddress
  readonly clock: Clock
  /** Aborts the wait for a reconnection. */
  readonly signal: AbortSignal
  readonly note: (text: string) => void
  /** Called with each new connection, before any work is done on it. */
  readonly connected: (source: RedisSource) => Promise<void>
}

export class SourceLink {
  readonly #options: SourceLinkOptions
  #source: RedisSource | undefined

  constructor(options: SourceLinkOptions) {
    this.#options = options
  }

  /**
   * Runs `work`, reconnecting and repeating it if the connection is lost. Throws the errors of `work`, or the
   * connection error if the source stays unreachable.
   */
  async use<Result>(work: (source: RedisSource) => Promise<Result>): Promise<Result> {
    const { address, clock, signal, note } = this.#options
    for (let tries = 1, pauseMs = pauseMsFirst; ; tries++, pauseMs = Math.min(2 * pauseMs, pauseMsMax)) {
      try {
        const source = await this.#connected()
        return await work(source)
      } catch (error) {
        const isFirst = this.#source === undefined && tries === 1
        const lost = this.#source === undefined ? error : this.#source.connection.lost
        if (lost === undefined) throw error
        await this.close()
        // Do not retry a source that was never reachable or that rejected us.
        if (isFirst || !isRetryable(lost) || tries === triesMax || (signal.aborted && tries > 1)) throw lost
        // The signal may ask for the cut-over, which is the first use of a connection that the source closed as idle.
        if (signal.aborted) continue
        note(`${address.url} is unreachable (${(lost as Error).message}); trying again in ${formatDuration(pauseMs)}`)
        await pause(clock, pauseMs, signal)
      }
    }
  }

  async close(): Promise<void> {
    const source = this.#source
    this.#source = undefined
    await source?.connection.close()
  }

  async #connected(): Promise<RedisSource> {
    if (this.#source !== undefined) return this.#source
    const { address, clock, connected } = this.#options
    const source = await connectSource(address, clock)
    try {
      await connected(source)
    } catch (error) {
      await source.connection.close()
      throw error
    }
    this.#source = source
    return source
  }
}

function isRetryable(error: unknown): boolean {
  return (error as { retry?: unknown }).retry === 'later'
}
