/**
 * Runs a command again once the cold values that it met are fetched. A command that throws has changed nothing, and a
 * transaction or script whose inner command met one is abandoned before it commits.
 */

import { coldFetchOf, coldRetriesMax } from '@orbitkv/engine'
import type { Wait } from '../core/blocking.ts'
import type { Call, Command } from '../core/command.ts'
import type { Session } from '../core/session.ts'

export class ColdRetries {
  /** The first miss of the command that is running. */
  miss: unknown
  #mayRetry = false
  readonly #retries = new WeakMap<Session | Wait, number>()

  begin(session: Session, isResumed: boolean): void {
    this.miss = undefined
    this.#mayRetry = !isResumed || (this.#retries.get(session) ?? 0) < coldRetriesMax
  }

  /** Whether the error will be handled by running the command again. */
  noteError(error: unknown): boolean {
    if (!this.#mayRetry || coldFetchOf(error) === undefined) return false
    this.miss ??= error
    return true
  }

  /** Whether an inner command is to be skipped. One whose effect cannot be undone rules out a retry once it has run. */
  skips({ flags }: Command): boolean {
    if (this.miss !== undefined) return flags.includes('pubsub') || flags.includes('admin')
    if (flags.includes('pubsub') || flags.includes('admin')) this.#mayRetry = false
    return false
  }

  /** For an error in serving a blocked client: the fetch after which to serve it again, if there is one. */
  fetchFor(wait: Wait, error: unknown): Promise<void> | undefined {
    const retries = this.#retries.get(wait) ?? 0
    this.#retries.set(wait, retries + 1)
    return retries < coldRetriesMax ? coldFetchOf(error) : undefined
  }

  /** In place of `end`, for a caller that waits for the fetch by itself. */
  cancel(): void {
    this.miss = undefined
    this.#mayRetry = false
  }

  /** Suspends the command if it met a cold value. */
  end(command: Command, call: Call, isResumed: boolean): boolean {
    const { miss } = this
    this.#mayRetry = false
    if (miss === undefined) {
      if (isResumed) this.#retries.delete(call.session)
      return false
    }
    this.miss = undefined
    this.#retries.set(call.session, (this.#retries.get(call.session) ?? 0) + 1)
    call.reply.rewind()
    call.server.defer(command, call, coldFetchOf(miss) as Promise<void>)
    return true
  }
}
