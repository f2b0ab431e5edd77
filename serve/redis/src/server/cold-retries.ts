/**
 * Retries a command after fetching the values that it needs from the cold tier (object storage). This is safe because a
 * command that throws has changed nothing, and a transaction or script is abandoned before it commits if any of its
 * commands needed such a value.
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
  /**
   * The error thrown when the running command first read a cold value that is not cached locally. Undefined if there
   * was none.
   */
  miss: unknown
  #mayRetry = false
  readonly #values = new WeakMap<Session | Wait, ColdValues>()

  /** Returns the cold values fetched by the earlier attempts of a suspended command or a blocked client. */
  valuesOf(request: Session | Wait): ColdValues | undefined {
    return this.#values.get(request)
  }

  begin(retries = 0): void {
    this.miss = undefined
    this.#mayRetry = retries < coldRetriesMax
  }

  /**
   * Records the error if it is a cold miss and a retry is still allowed. Returns true if the command will be run again.
   */
  recordMiss(error: unknown): boolean {
    if (!this.#mayRetry || coldFetchOf(error) === undefined) return false
    this.miss ??= error
    return true
  }

  /**
   * After a miss, does a dry run of the command to start fetching all its other cold values too. The caller discards
   * the reply that the dry run encodes.
   */
  probe(command: Command, call: Call): void {
    const run = (): void => command.run?.(call)
    // For a command that runs other commands, read only its declared keys. Its inner commands get their own dry runs,
    // and a script must not see the zero-filled placeholders that a dry run returns for cold values.
    if (runsOtherCommands(command) || command.name === 'exec' || command.name === 'orbit.at') {
      ColdValues.probe(() => readDeclaredKeys(command, call))
    } else {
      // `runAtomically` commits nothing while a miss is recorded, so the dry run of a write has no effect.
      ColdValues.probe(command.mayWrite ? () => runAtomically(call, run) : run)
    }
  }

  /**
   * Returns whether to skip a command inside a transaction or script. Pub/sub and admin commands cannot be undone, so
   * they are skipped if a retry is already due. Running one rules out any later retry.
   */
  skips({ flags }: Command): boolean {
    if (this.miss !== undefined) return flags.includes('pubsub') || flags.includes('admin')
    if (flags.includes('pubsub') || flags.includes('admin')) this.#mayRetry = false
    return false
  }

  /**
   * Handles an error thrown while serving a blocked client. If it is a cold miss and retries remain, returns a promise
   * for the fetch, after which the caller should try again. Otherwise returns undefined.
   */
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

  /**
   * Ends an attempt. If the command missed a cold value, discards its reply, suspends it until the fetch is done, and
   * returns true.
   */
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
