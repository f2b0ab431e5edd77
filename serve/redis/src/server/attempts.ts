/**
 * Runs a command as a series of attempts (`Loads` in storage/engine). An attempt that needs data from the disk or the cold
 * tier is undone, and the command runs again once the data is in memory.
 *
 * Invariant: an attempt that missed leaves no trace. The store refuses its writes, and `end` takes back its reply, its
 * messages to other clients and its statistics. A command changes what a session holds through `Loads.stage`.
 */

import { Random } from '@orbitkv/base'
import { Loads, missed } from '@orbitkv/engine'
import { usesOf } from '../access/key-uses.ts'
import { redisKeyspace } from '../collections/keyspaces.ts'
import type { Call, Command } from '../core/command.ts'
import { runAtomically } from '../core/transaction.ts'
import type { RedisStats } from '../core/view.ts'
import { runsOtherCommands } from '../workers/spread.ts'

type Counts = Pick<Command, 'calls' | 'failures' | 'rejections'>

export class Attempts {
  /** When the running command first missed, in monotonic time. Undefined if it has not waited. */
  firstMissMs: number | undefined
  /** Whether a value of the cold tier may still restart the command. */
  #mayRetry = false
  #hits = 0
  #misses = 0
  #writes = 0
  #laterCount = 0
  /** The statistics from before the first command that a transaction or script ran, and the counts of those commands. */
  #outerStats: RedisStats | undefined
  readonly #innerCounts = new Map<Command, Counts>()
  #spareLoads = new Loads()

  /**
   * Runs one attempt of the session's command, which continues `session.retry` if that is set. If it misses, this sets
   * `session.retry` and returns a promise for the loads.
   */
  run(command: Command, call: Call, attempt: (command: Command, call: Call) => void): Promise<void> | undefined {
    const { session, random } = call
    const { retry, transaction, watched, database } = session
    const loads = retry?.loads ?? this.#spareLoads
    const randomState = retry?.randomState ?? random.state
    if (retry !== undefined) {
      session.retry = undefined
      // The same random elements must be chosen, or the command would favour cached ones and might never finish.
      call.random = new Random(randomState)
    }
    const { calls } = command
    let hasMissed = false
    this.firstMissMs = retry?.firstMissMs
    this.begin(call)
    try {
      hasMissed = loads.attempt(attempt, command, call) === missed
    } finally {
      call.random = random
      this.firstMissMs = undefined
      this.end(call, hasMissed)
    }
    if (!hasMissed) return undefined
    command.calls = calls
    undo(call)
    if (retry === undefined) {
      this.#spareLoads = new Loads()
      call.random = new Random(random.uint32())
    }
    session.retry = { loads, randomState, firstMissMs: retry?.firstMissMs ?? call.server.timings.now() }
    session.transaction = transaction
    session.watched = watched
    session.database = database
    call.databases.enter(call, session)
    return loads.wait()
  }

  /** Starts an attempt whose `Loads` the caller runs. */
  begin({ server }: Call): void {
    this.#mayRetry = true
    this.#hits = server.stats.keyspaceHits
    this.#misses = server.stats.keyspaceMisses
    this.#writes = server.stats.writes
    this.#laterCount = server.laterCount
  }

  /** Ends an attempt. If it has missed, this takes back its messages and statistics. */
  end({ server }: Call, hasMissed: boolean): void {
    const outerStats = this.#outerStats
    this.#mayRetry = false
    if (hasMissed) {
      server.laterCount = this.#laterCount
      if (outerStats !== undefined) Object.assign(server.stats, outerStats)
      for (const [command, counts] of this.#innerCounts) Object.assign(command, counts)
      server.stats.writes = this.#writes
      server.stats.keyspaceHits = this.#hits
      server.stats.keyspaceMisses = this.#misses
    }
    if (outerStats !== undefined) {
      this.#outerStats = undefined
      this.#innerCounts.clear()
    }
  }

  /**
   * Called before a transaction or script runs a command. Returns false if the command must be skipped, because it cannot be
   * undone and the attempt has missed. Running such a command makes the rest of the attempt wait for the disk.
   */
  mayRun(command: Command | undefined, { server: { stats } }: Call): boolean {
    this.#outerStats ??= { ...stats, errors: new Map(stats.errors) }
    if (command === undefined) return true
    if (!this.#innerCounts.has(command)) {
      const { calls, failures, rejections } = command
      this.#innerCounts.set(command, { calls, failures, rejections })
    }
    if (command.isRestartable && !command.isAudited) return true
    if (Loads.hasMissed) return false
    Loads.forbidRestart()
    // No read can wait for the cold tier. Its values become errors only after a command that must not run twice.
    if (command.flags.includes('pubsub') || command.flags.includes('admin')) this.#mayRetry = false
    return true
  }

  /** Returns true if the command that threw `error` will run again. After a miss, any error may be a result of it. */
  recordMiss(error: unknown): boolean {
    if (this.#mayRetry) Loads.running?.restartFor(error)
    return Loads.hasMissed
  }

  /** After a miss, does a dry run of the command to start its other loads too. The caller discards its effects. */
  probe(command: Command, call: Call): void {
    if (command.complexity === 'O(1)' || command.keys === undefined || !command.isRestartable) return
    const run = (): void => command.run?.(call)
    // A script must not see the placeholders of a dry run, and the commands that it runs get dry runs of their own.
    if (runsOtherCommands(command) || command.name === 'orbit.at') Loads.probe(() => readDeclaredKeys(command, call))
    // `runAtomically` commits nothing after a miss.
    else Loads.probe(command.mayWrite ? () => runAtomically(call, run) : run)
  }
}

/** Discards the partial reply and pending changes of a command that has failed or missed. */
export function undo(call: Call): void {
  call.reply.rewind()
  call.databases.drop()
  call.server.notifications.failed(call)
}

function readDeclaredKeys(command: Command, { arguments: args, owner }: Call): void {
  // Reading `valueStart` starts the fetch of a value from the cold tier.
  for (const { bytes, start, end } of usesOf(command, args).keys)
    void owner.get(redisKeyspace, bytes, start, end)?.valueStart
}
