/**
 * Retries a command after fetching the values that it needs from the cold tier. This is safe because a command that throws
 * has changed nothing, and a transaction or script in which a command missed is abandoned before it commits.
 */

import { ColdValues, coldFetchOf, coldRetriesMax } from '@orbitkv/engine'
import { redisKeyspace } from '../collections/keyspaces.ts'
import type { Wait } from '../core/blocking.ts'
import type { Call, Command } from '../core/command.ts'
import type { Session } from '../core/session.ts'
import { runAtomically } from '../core/transaction.ts'
import { indexesOfKeys } from '../workers/routed-keys.ts'
import { runsOtherCommands } from '../workers/spread.ts'

export class ColdRetries {
  /** The running command's first read of a value that is not in the cold tier's cache. */
  miss: unknown
  #mayRetry = false
  readonly #values = new WeakMap<Session | Wait, ColdValues>()

  /** What the earlier attempts of a suspended command or a blocked client have fetched. */
  valuesOf(request: Session | Wait): ColdValues | undefined {
    return this.#values.get(request)
  }

  begin(retries = 0): void {
    this.miss = undefined
    this.#mayRetry = retries < coldRetriesMax
  }

  /** Whether the error will be handled by running the command again. */
  recordMiss(error: unknown): boolean {
    if (!this.#mayRetry || coldFetchOf(error) === undefined) return false
    this.miss ??= error
    return true
  }

  /**
   * After a miss, starts fetching the command's other values from the cold tier, by a dry run. The caller discards the
   * reply that this encodes.
   */
  probe(command: Command, call: Call): void {
    const run = (): void => command.run?.(call)
    // Inner commands are probed individually, and a script must not run on the zero-filled placeholder values.
    if (runsOtherCommands(command) || command.name === 'exec' || command.name === 'orbit.at') {
      ColdValues.probe(() => readDeclaredKeys(command, call))
    } else {
      // Nothing commits while a miss is recorded.
      ColdValues.probe(command.mayWrite ? () => runAtomically(call, run) : run)
    }
  }

  /** Whether to skip an inner command. Once a command with an irreversible effect has run, no retry is possible. */
  skips({ flags }: Command): boolean {
    if (this.miss !== undefined) return flags.includes('pubsub') || flags.includes('admin')
    if (flags.includes('pubsub') || flags.includes('admin')) this.#mayRetry = false
    return false
  }

  /** Given an error from serving a blocked client, returns the fetch after which to try again, if there is one. */
  fetchFor(wait: Wait, error: unknown): Promise<void> | undefined {
    const fetched = coldFetchOf(error)
    if (fetched === undefined || this.valuesOf(wait)?.retries === coldRetriesMax) return undefined
    return this.#wait(wait, fetched)
  }

  /** Call instead of `end` if the caller waits for the fetch itself. */
  cancel(): void {
    this.miss = undefined
    this.#mayRetry = false
  }

  /** Suspends the command if it missed a cold value. */
  end(command: Command, call: Call, isResumed: boolean): boolean {
    const { miss } = this
    this.#mayRetry = false
    if (miss === undefined) {
      if (isResumed) this.#values.delete(call.session)
      return false
    }
    this.miss = undefined
    call.reply.rewind()
    call.server.defer(command, call, this.#wait(call.session, coldFetchOf(miss) as Promise<void>))
    return true
  }

  #wait(request: Session | Wait, fetched: Promise<void>): Promise<void> {
    const values = this.#values.get(request) ?? new ColdValues()
    this.#values.set(request, values)
    return values.wait(fetched)
  }
}

function readDeclaredKeys(command: Command, { arguments: args, owner }: Call): void {
  for (const index of indexesOfKeys(command, command.keys ?? [], args) ?? []) {
    // Reading `valueStart` is what triggers the fetch of a cold value.
    void owner.get(redisKeyspace, args.bytes, args.start(index), args.end(index))?.valueStart
  }
}
