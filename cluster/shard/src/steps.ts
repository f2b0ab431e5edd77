/**
 * The steps of every request on a shard. `Steps` runs them for each call, and Redis for each run of commands.
 *
 * 1. Admit: the role and the slots are checked. This never waits.
 * 2. Load: what the request touches is brought into memory. A read that would wait for the disk or the cold tier ends the
 *    attempt, and the request starts again once the data has arrived (see `Loads`).
 * 3. Run: the attempt that misses nothing executes the request, synchronously and on the latest state.
 * 4. Hold: the reply waits until what the request saw has committed, or leaves at once under a lease.
 *
 * Invariants:
 * - An attempt that missed leaves no trace, in the store or in a service's memory.
 * - A request is admitted again after each wait. If that fails, it has not run.
 * - A request waits only for its own loads, and for the earlier requests whose order it shares.
 * - No reply, an error included, shows anything that a crash or a new leader could take back.
 *
 * See docs/decisions/requests.md.
 */

/// <reference lib="es2024.promise" />

import type { Eventually } from '@orbitkv/base'
import { Loads, load, missed, retryCold } from '@orbitkv/engine'
import { type Call, type Reply, routingErrors, StepTimes } from '@orbitkv/routing'
import type { AckLevel, CommittedReads, Durability, Owner } from '@orbitkv/store'
import type { Service, Shard } from './service.ts'
import { assertSessionHolds } from './session.ts'

/** The most calls of one shard that wait for a load, or behind a call that does. */
export const waitingCallsMax = 16_384

/** Takes the calls of one shard, in one role, through the steps. */
export class Steps {
  readonly #shard: Shard
  /** For each order with a waiting call: resolves once the last of its calls has run. */
  readonly #lastByOrder = new Map<unknown, Promise<void>>()
  readonly #waitingCallsMax: number
  #waitingCalls = 0

  constructor(shard: Shard, callsMax: number = waitingCallsMax) {
    this.#shard = shard
    this.#waitingCallsMax = callsMax
  }

  async serve(call: Call): Promise<Reply> {
    return await this.serveAtOnce(call)
  }

  /** Like `serve`, but it returns a promise only if the call waits, and may throw. */
  serveAtOnce(call: Call): Eventually<Reply> {
    const request = new Request(this.#shard, call)
    const order = request.service.orderOf?.(call.request)
    const earlier = this.#lastByOrder.get(order)
    return earlier === undefined && request.attempt() ? request.hold() : this.#serveLater(request, order, earlier)
  }

  /** Waits for the earlier call of the same order, if there is one, and then for the loads of each attempt that misses. */
  async #serveLater(request: Request, order: unknown, earlier: Promise<void> | undefined): Promise<Reply> {
    let wait = earlier ?? request.loads.wait()
    const endWait = this.#beginWait(order)
    try {
      if (earlier !== undefined) request.loadAhead()
      for (; ; wait = request.loads.wait()) {
        await wait
        request.resume(wait === earlier ? 'queuedMs' : 'loadingMs')
        if (request.attempt()) break
      }
    } finally {
      endWait()
    }
    return await request.hold()
  }

  /** Makes later calls of the same order wait, until the returned function is called. */
  #beginWait(order: unknown): () => void {
    if (this.#waitingCalls === this.#waitingCallsMax) throw routingErrors.overloaded({ max: this.#waitingCallsMax })
    const { promise, resolve } = Promise.withResolvers<void>()
    this.#waitingCalls++
    if (order !== undefined) this.#lastByOrder.set(order, promise)
    return () => {
      this.#waitingCalls--
      if (this.#lastByOrder.get(order) === promise) this.#lastByOrder.delete(order)
      resolve()
    }
  }
}

/** One call that has been admitted. */
class Request {
  readonly service: Service
  readonly loads = new Loads()
  readonly #shard: Shard
  readonly #call: Call
  readonly #isOfSession: boolean
  readonly #times: StepTimes | undefined
  #stepStartedMs = 0
  #mark = 0
  /** The result of the latest attempt: a value or a promise, which is rejected if the service threw. */
  #result: unknown

  constructor(shard: Shard, call: Call) {
    // Only the leader can tell a future revision from a lost one, so a read ahead of this replica becomes strong.
    this.#call = call.minRevision > shard.store.publishedRevision ? { ...call, consistency: 'strong' } : call
    this.#isOfSession = call.consistency === 'session'
    this.#shard = shard
    this.service = admit(shard, this.#call)
    for (const slot of call.slots ?? []) shard.load.noteSlot(slot)
    if (call.isTimed !== true) return
    this.#times = new StepTimes()
    this.#stepStartedMs = shard.clock.monotonic()
  }

  /** Starts the loads of a call that must wait for its turn, so that they overlap with those of the calls before it. */
  loadAhead(): void {
    if (this.#shard.store.owner.mayMiss) void load(1, () => this.service.load?.(this.#call.request))
  }

  resume(waited: keyof StepTimes): void {
    this.#endStep(waited)
    admit(this.#shard, this.#call)
  }

  /** Returns false if the attempt missed. */
  attempt(): boolean {
    const run = (): unknown => this.#run()
    return (this.service.isRestartable?.(this.#call.request) === true ? this.loads.attempt(run) : run()) !== missed
  }

  #run(): unknown {
    const { owner } = this.#shard.store
    const call = this.#call
    owner.beginTurn()
    this.#mark = markOf(owner)
    try {
      if (this.#isOfSession) assertSessionHolds(this.#shard, call.minRevision)
      if (owner.mayMiss) this.service.load?.(call.request)
      this.#result = this.service.call!(call.request, call)
    } catch (error) {
      this.#result = Promise.reject(error)
    }
    return this.#result
  }

  hold(): Eventually<Reply> {
    if (this.#result instanceof Promise || this.#shard.signal.aborted || this.#needsCommit()) return this.#holdLater()
    this.#endStep('runningMs')
    return this.#replyOf(this.#result, false)
  }

  async #holdLater(): Promise<Reply> {
    const { store, signal } = this.#shard
    const { consistency, acknowledgement } = this.#call
    let needsCommit = consistency === 'strong'
    try {
      const value: unknown = this.#result instanceof Promise ? await this.#result : this.#result
      needsCommit = this.#needsCommit()
      return this.#replyOf(value, needsCommit)
    } finally {
      signal.throwIfAborted()
      this.#endStep('runningMs')
      // A refusal reveals state too, so errors wait as well.
      if (needsCommit && !mayLeave(store.owner, acknowledgement)) await this.#shard.commit(acknowledgement)
      this.#endStep('committingMs')
    }
  }

  #needsCommit(): boolean {
    const { owner, publishedRevision } = this.#shard.store
    const { request, consistency, minRevision } = this.#call
    if (consistency !== 'strong' || this.service.isProvisional?.(request) === true) return false
    const isRead = minRevision <= publishedRevision && this.service.isRead?.(request) === true
    return !mayLeave(owner, holdOf(owner, this.#mark, isRead))
  }

  #replyOf(value: unknown, needsCommit: boolean): Reply {
    const { store } = this.#shard
    const revision = needsCommit ? store.owner.revision : store.publishedRevision
    return this.#times === undefined ? { value, revision } : { value, revision, times: this.#times }
  }

  #endStep(step: keyof StepTimes): void {
    if (this.#times === undefined) return
    const nowMs = this.#shard.clock.monotonic()
    this.#times[step] += nowMs - this.#stepStartedMs
    this.#stepStartedMs = nowMs
  }
}

// ---- admit

/** Whether a running replica may run a request now. Redis asks for each command, and forwards one that is refused. */
export function admits(shard: Shard, needsLeader: boolean, slots?: readonly number[]): boolean {
  if (shard.ownership?.freeze !== undefined) return false
  if (slots !== undefined) for (const slot of slots) if (!shard.owns(slot)) return false
  return shard.role === 'leader' || !needsLeader
}

/** Returns the service of a call that this replica admits. Its errors say that the call has not run. */
function admit(shard: Shard, call: Call): Service {
  const service = shard.service(call.service)
  const needsLeader = call.consistency === 'strong' || service === undefined
  if (shard.signal.aborted || !admits(shard, needsLeader)) throw routingErrors.not_leader({ shard: shard.id })
  if (service?.call === undefined) throw routingErrors.no_such_service({ shard: shard.id, service: call.service })
  for (const slot of call.slots ?? []) if (!shard.owns(slot)) throw routingErrors.wrong_shard({ shard: shard.id, slot })
  if (shard.lacksCopies && call.consistency === 'strong' && call.acknowledgement !== 'one') {
    const isWrite = service.isWrite?.(call.request) ?? service.isRead?.(call.request) !== true
    if (isWrite) throw routingErrors.too_few_copies({ shard: shard.id })
  }
  return service
}

// ---- load and run. A `step` is synchronous, and must have changed nothing when one of its reads misses.

/**
 * Runs a further step of a call, or of background work. Returns a promise only if the step waits or returns one. Fails with
 * `routing.outcome_unknown` once the shard's role has ended.
 */
export function loadAndRun<Result>({ signal, store }: Shard, step: () => Result): Result | Promise<Awaited<Result>> {
  return retryCold(() => {
    signal.throwIfAborted()
    store.owner.beginTurn()
    return step()
  }) as Result | Promise<Awaited<Result>>
}

const waitingTasks = new WeakSet<object>()

/**
 * Runs a step of a periodic task outside the caller's attempt, unless the task's previous step is still waiting. If the
 * step has to wait, this function commits it afterwards and reports any failure.
 */
export function runInBackground(shard: Shard, task: object, step: () => void): void {
  const loading = waitingTasks.has(task) ? undefined : Loads.outside(() => loadAndRun(shard, step))
  if (!(loading instanceof Promise)) return
  waitingTasks.add(task)
  loading
    .finally(() => waitingTasks.delete(task))
    .then(() => shard.commit())
    .catch((error: unknown) => shard.reportError(error))
}

// ---- hold. These functions allocate nothing, so that Redis can call them for every run of commands.

/** The part of a store that holds replies. Without `CommittedReads`, every reply waits for a commit. */
export type Committer = Pick<Owner, 'settle' | 'settled'> & Partial<CommittedReads>

/** What a reply waits for: a commit at that level or, with `current`, only proof that no other replica is ahead. */
export type Hold = AckLevel | 'current'

/** Taken before a request or a run of commands executes, and passed to `holdOf` afterwards. */
export function markOf(owner: Committer): number {
  return owner.uncommittedAccesses ?? Number.NaN
}

/** `isRead` says that what ran since `mark` wrote nothing, and was answered from the store alone. */
export function holdOf(owner: Committer, mark: number, isRead: boolean, level: AckLevel = 'quorum'): Hold {
  return isRead && owner.uncommittedAccesses === mark ? 'current' : level
}

/** Whether a reply may leave at once. Ask after the request has run, since a lease may end at any time. */
export function mayLeave(owner: Committer, hold: Hold): boolean {
  return owner.settled || (hold === 'current' && owner.isCurrent === true)
}

/**
 * Calls `done` once a reply may leave, possibly before returning, or with the error for which it must never be sent.
 * Without a lease, a quorum confirms that this replica still leads.
 */
export function release(owner: Committer, hold: Hold, done: (error?: Error) => void, durability?: Durability): void {
  if (mayLeave(owner, hold)) {
    done()
    return
  }
  try {
    owner.settle(done, durability, hold === 'current' ? 'quorum' : hold)
  } catch (error) {
    done(error instanceof Error ? error : new Error(String(error)))
  }
}
