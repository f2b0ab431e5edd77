/** `orbitkv/actors/testing`: runs actors on an in-memory store, with a simulated clock that the test advances. */

import '../node-version.ts'

import {
  type Actors,
  type ActorsConfig,
  type ActorsWithRuns,
  type ActorType,
  actorErrors,
  embedActors,
} from '@orbitkv/actors'
import { isDate, second } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { open } from '../open.ts'

export interface TestActorsOptions extends Partial<ActorsConfig> {
  readonly actors: readonly ActorType[]
  /** The initial time of the simulated clock. Default: the start of 2024, UTC. */
  readonly now?: Date
}

export interface TestActors extends Actors, AsyncDisposable {
  /** Dead letters and failures of background work, oldest first. */
  readonly errors: readonly unknown[]
  /** The simulated time in Unix milliseconds, which actors see as `ctx.now()`. */
  now(): number
  /**
   * Advances the simulated clock. Every reminder and retry that falls due runs at its scheduled time, and all messages
   * are delivered.
   */
  advance(ms: number): Promise<void>
  /** Waits until no call, message or due reminder is left, without moving time. */
  settle(): Promise<void>
  /** Stops the actors and discards their store. */
  close(): Promise<void>
}

/** How often the runtime checks its deadlines and idle actors. */
const tickMs = 100
/**
 * `advance` covers this much time in steps of `tickMs`, so that closed connections time out. After that it jumps from
 * one reminder to the next, unless a method waits for a run and could miss its deadline.
 */
const tickedMs = 5 * second
/** The limit on `settle`, in real time. */
const settleMsMax = 30 * second
const busyTurnsMax = 100

/**
 * Hosts actors on an in-memory store, with a clock that moves only when `advance` is called.
 *
 * @example
 * import { testActors } from 'orbitkv/actors/testing'
 *
 * const actors = await testActors({ actors: [Counter] })
 * await actors.advance(60_000)
 * await actors.close()
 */
export async function testActors(given: TestActorsOptions): Promise<TestActors & ActorsWithRuns> {
  // If the options are missing, let `embedActors` report which one is required.
  const { now = new Date('2024-01-01'), ...options } = { ...given }
  if (!isDate(now) || !(now.getTime() >= 0)) throw actorErrors.bad_argument({ name: 'now', expected: 'a valid Date' })
  const clock = new SimulatedClock(now.getTime())
  const errors: unknown[] = []
  const openStore = () => open('actors', { backend: 'memory', clock })
  const actors = await embedActors(openStore, { ...options, clock, onError: (error) => void errors.push(error) })

  async function settle(): Promise<void> {
    const deadlineMs = realClock.monotonic() + settleMsMax
    // The runtime must be idle twice in a row, since a commit can trigger further work.
    for (let turns = 0, idleTurns = 0; idleTurns < 2; turns++) {
      await actors.store.flush()
      await clock.advanceAwaiting(0)
      idleTurns = actors.service().isIdle ? idleTurns + 1 : 0
      if (turns < busyTurnsMax) continue
      if (realClock.monotonic() > deadlineMs) throw actorErrors.not_settled({ timeoutMs: settleMsMax })
      // A method is waiting for something external, such as a real timer or I/O.
      await realClock.sleep(1)
    }
  }

  async function advance(ms: number): Promise<void> {
    if (!Number.isSafeInteger(ms) || ms < 0) {
      throw actorErrors.bad_argument({ name: 'ms', expected: 'a whole number of milliseconds, at least 0' })
    }
    const [tickedUntil, until] = [clock.now() + tickedMs, clock.now() + ms]
    await settle()
    while (clock.now() < until) {
      const dueInMs = Math.min(actors.service().nextDueAt(), until) - clock.now()
      const stepMs = Math.min(dueInMs, tickMs)
      if (clock.now() >= tickedUntil && !actors.service().isAwaitingRun) clock.stepWall(dueInMs - stepMs)
      await clock.advanceSettling(stepMs)
      actors.service().checkTimers()
      await settle()
    }
  }

  return Object.assign(actors, { errors, now: () => clock.now(), advance, settle, [Symbol.asyncDispose]: actors.close })
}
