/**
 * Continues a shard's stored runs when they are due, answers the callers that wait for them, and manages them by id.
 */

import { minute, OrbitError, second } from '@orbitkv/base'
import { routingErrors } from '@orbitkv/routing'
import type { Timer } from '@orbitkv/runtime'
import { loadAndRun } from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import { decodeValue, packValue } from '../api/json.ts'
import type { FoundRun, RunInfo } from '../api/types.ts'
import { digest } from '../digest.ts'
import { asTerminal } from '../failure.ts'
import { cancelledMarker, runMarker } from '../journal-types.ts'
import { type ActorName, labelOf, type Outcome, type RunRequest, resultOf, type SettleRequest } from '../protocol.ts'
import { Batch } from '../storage/batch.ts'
import { ActorAddress } from '../storage/keys.ts'
import type { Run, Step, Stored, Timer as StoredTimer } from '../storage/records.ts'
import type { Activations } from './activations.ts'
import type { Attempt } from './attempt.ts'
import { type Environment, resume } from './environment.ts'
import type { AttemptMark, Guard, Job, RunJob } from './job.ts'
import { LastCalls } from './last-calls.ts'
import { refusalAtStop } from './mailbox.ts'
import { interruptions } from './open-entries.ts'
import { Receipt } from './receipt.ts'
import { Reservations } from './reservations.ts'
import { describeRun, findRun } from './run-reads.ts'
import type { RunPhase } from './run-states.ts'
import { postponementMs } from './scheduler.ts'
import { refusalOfRetry } from './stale-retries.ts'
import { StepCalls } from './step-calls.ts'
import { runSource, StoredRun } from './stored-run.ts'
import { kindOf, sleepInQueue, tokenOf, Unfinished } from './unfinished.ts'
import { WideRuns } from './wide-runs.ts'

/** Longer than a client waits for one call. */
const callerWaitMs = 10 * minute
const callersMax = 100_000
const cachedMax = 1024
/** How long a cancelled method that is outside any step has to reach the next one, where it can catch the error. */
const cancelGraceMs = second

/** Tells a parent to wait for the signal of its child's end. */
const waitForSignal: Outcome = { result: runMarker }

interface Caller {
  readonly timer: Timer
  /** The label of the run's actor, if the caller is a method or step that stays in progress until the run ends. */
  readonly callee: string | undefined
  readonly answer: (outcome: Outcome | Error) => void
}

export class Runs {
  readonly wide = new WideRuns()
  readonly reservations = new Reservations()
  readonly #activations: Activations
  readonly #environment: Environment
  /** By actor and run. */
  readonly #callers = new Map<string, Set<Caller>>()
  /** What was last read of the actors that are not in memory. */
  readonly #cached = new Map<string, Unfinished>()
  #callerCount = 0
  #isStopped = false

  constructor(activations: Activations) {
    this.#activations = activations
    this.#environment = activations.environment
  }

  /** The labels of the actors for whose runs a method or step in progress waits. */
  get callees(): string[] {
    return [...this.#callers.values()].flatMap((callers) => [...callers].flatMap(({ callee }) => callee ?? []))
  }

  /** Runs the next turn of a run whose timer is due, or deletes a run that failed long ago. */
  async fire(address: ActorAddress, id: string, timer: StoredTimer): Promise<'done' | 'parked'> {
    const environment = this.#environment
    const { shard, records, registry } = environment
    const stored = await loadAndRun(shard, () => {
      const found = records.get('runs', address.key(id))
      if (found?.header.failure === undefined) {
        let isAsleep = false
        if (found?.header.queuedAs !== undefined && found.header.isExclusive)
          this.change(address, id, (run) => (isAsleep = sleepInQueue(run)))
        return isAsleep ? undefined : found
      }
      this.change(address, id, (run) => run.expire())
      return undefined
    })
    if (stored === undefined) return 'done'
    resume(environment)
    if (!registry.find(address.type)?.hasMethod(stored.header.method)) {
      environment.onParked(`runs of method ${stored.header.method} of type ${address.type}`)
      return 'parked'
    }
    const turn = new NextTurn(environment, address, id, stored, timer.dueAt)
    try {
      await this.#activations.submit(address, () => turn.job)
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      const postpone = (run: StoredRun): void => run.postpone(postponementMs(timer.delays), timer.delays + 1)
      await loadAndRun(shard, () => turn.hasFailed || turn.find() !== undefined || this.change(address, id, postpone))
    }
    return 'done'
  }

  /** Resolves to the result of a call that has become this run. `guard` has the outcome if the run has just ended. */
  async resultOf(address: ActorAddress, id: string, guard: Guard | undefined, origin?: Job['origin']): Promise<string> {
    const { shard, records } = this.#environment
    const actor = labelOf(address)
    const outcome = await loadAndRun(shard, () => {
      const run = records.get('runs', address.key(id))?.header
      if (run === undefined || run.failure !== undefined) return guard?.find()
      return run.receipt?.parent === undefined ? this.#endOf(address, id, origin && actor) : waitForSignal
    })
    if (outcome === undefined) throw actorErrors.run_cancelled({ actor, run: id })
    if (outcome instanceof Error) throw outcome
    return resultOf(outcome)
  }

  hasCaller(actor: ActorName, id: string): boolean {
    return this.#callers.has(`${labelOf(actor)}\0${id}`)
  }

  onEnded(actor: ActorName, id: string, outcome: Outcome): void {
    for (const caller of this.#callers.get(`${labelOf(actor)}\0${id}`) ?? []) caller.answer(outcome)
  }

  unfinishedOf(address: ActorAddress): Unfinished {
    const mailbox = this.#activations.find(address)?.mailbox
    const label = labelOf(address)
    const found = mailbox?.unfinished ?? this.#cached.get(label) ?? new Unfinished(this.#environment, address)
    this.#cached.delete(label)
    if (mailbox !== undefined) mailbox.unfinished = found
    else this.#cached.set(label, found)
    if (this.#cached.size > cachedMax) this.#cached.delete(this.#cached.keys().next().value!)
    return found.refresh()
  }

  /** `header` is undefined once the run has ended. */
  onWritten(actor: ActorName, id: string, header: Run | undefined, open: readonly Step[]): void {
    const mailbox = this.#activations.find(actor)?.mailbox
    if (mailbox?.unfinished !== undefined) mailbox.onRunWritten(id, header, open)
    else this.#cached.get(labelOf(actor))?.onWritten(id, header, open)
  }

  /** Describes the exclusive method that holds an actor, or the one that matters to an exclusive run of it. */
  describeHolder(address: ActorAddress, id?: string): Pick<RunInfo, 'heldBy'> {
    const { records, registry } = this.#environment
    const run = id === undefined ? undefined : records.get('runs', address.key(id))?.header
    const isListed = run ? !run.failure && kindOf(this.#environment, address, run) === 'exclusive' : !id
    if (!isListed || (!run && !registry.find(address.type)?.manifest.exclusive)) return {}
    const { holders } = this.unfinishedOf(address)
    const holder = holders.find((one) => one.id === id) ?? holders.at(0)
    return holder === undefined ? {} : { heldBy: { method: holder.name, run: holder.header && holder.id } }
  }

  /** The tokens of the methods that wait, through a queued call or child, for the method with this token. */
  callersBehind(address: ActorAddress, holder: string): string[] {
    const { holders, exclusive } = this.unfinishedOf(address)
    const mailbox = this.#activations.find(address)?.mailbox
    const calls = mailbox?.newcomers.filter((attempt) => mailbox.holdersBefore(attempt).includes(holder)) ?? []
    const queued = holders.some(({ id }) => tokenOf(address, id) === holder) ? exclusive.slice(holders.length) : []
    const callers = [...calls.map(({ job }) => job.origin?.holders ?? job.holders), ...queued.map((one) => one.callers)]
    return [...new Set(callers.flatMap((tokens) => tokens ?? []))]
  }

  onPhase(actor: ActorName, id: string, phase: RunPhase): void {
    const run = this.#attemptOf(actor, id)?.turn?.stored
    if (run !== undefined) run.phase = phase
  }

  /** Retries the failed run that a nested call has become, once for each retry of its parent. One that needs force stays failed. */
  retryChild(address: ActorAddress, { identity, fingerprint, round }: Receipt): void {
    this.change(address, digest(`${identity} ${fingerprint}`), (run) => {
      const { receipt } = run.header
      if (receipt?.parent === undefined || (receipt.round ?? 0) >= round) return
      run.update({ receipt: { ...receipt, round } })
      if (refusalOfRetry(run) === undefined) run.retry()
    })
  }

  /** Tells the run's turn, if it has one, that one of its entries may end. */
  nudge(actor: ActorName, id: string): void {
    this.#attemptOf(actor, id)?.turn?.ring(true)
  }

  /** Aborts the turn of a cancelled run: at once, or unless it soon reaches a checkpoint. Its nested calls end first. */
  interrupt(actor: ActorName, id: string, reason: OrbitError, isUrgent: boolean): void {
    const attempt = this.#attemptOf(actor, id)
    const turn = attempt?.turn
    if (isUrgent) attempt?.abort(reason)
    else if (turn !== undefined) {
      const { checkpoints, replyCount } = turn
      this.#environment.shard.clock.after(cancelGraceMs, () => {
        if (attempt?.turn !== turn || turn.checkpoints !== checkpoints) return
        if (turn.stored !== undefined && turn.stored.phase !== 'cancelling') return
        if (turn.callees.length > 0 || turn.replyCount !== replyCount || turn.isAtCheckpoint)
          this.interrupt(actor, id, reason, false)
        else attempt.abort(reason)
      })
    }
  }

  /** Cancels the run that the call with this receipt has become, if the call has this owner. */
  cancelCall(address: ActorAddress, identity: string, owner: string | undefined): boolean {
    const { records } = this.#environment
    const id = records.get('receipts', address.key(identity))?.header.run
    const receipt = id === undefined ? undefined : records.get('runs', address.key(id))?.header.receipt
    return receipt !== undefined && receipt.owner === owner && this.change(address, id!, (run) => run.cancel())
  }

  manage(request: RunRequest): RunInfo | FoundRun | undefined | boolean {
    const { records } = this.#environment
    const { run: id, action, idempotency } = request
    const address = new ActorAddress(request)
    if (action === 'get') {
      const stored = records.get('runs', address.key(id))
      return (
        stored && {
          ...describeRun(records, address, id, stored.header, Infinity),
          ...this.describeHolder(address, id),
        }
      )
    }
    if (action === 'find') {
      const found = findRun(records, address, id, 'runs', Infinity)
      if (found !== undefined) return { ...found, ...this.describeHolder(address, id) }
      return findRun(records, address, id, 'finishedRuns', Infinity)
    }
    const job: Job = { kind: 'method', method: 'run()', args: JSON.stringify([id, action]) }
    const receipt = idempotency && new Receipt(records, address, job, idempotency)
    const recorded = receipt?.find()
    if (recorded !== undefined) return resultOf(recorded) === 'true'
    const batch = new Batch(this.#environment)
    const run = StoredRun.find(this.#environment, batch, address, id)
    if (run === undefined) return action === 'cancel' && this.#cancelMethod(address, id)
    if (action === 'cancel') run.cancel()
    else if (action !== 'retry') run.signal(action.name, action.value)
    else if (!run.retry(request.force)) return false
    receipt?.recordResult(batch, 'true')
    batch.write()
    return true
  }

  /**
   * Retries or deletes a failed run through its dead letter. Returns false if the letter is not that of a stored run.
   */
  settleLetter(request: SettleRequest): boolean {
    const { records } = this.#environment
    const address = new ActorAddress(request)
    const letter = Number(request.letter)
    const source = records.get('deadLetters', address.key('', letter))?.header.source
    if (!source?.startsWith(runSource)) return false
    const id = source.slice(runSource.length)
    if (records.get('runs', address.key(id))?.header.failure?.letter === letter) {
      return this.change(address, id, (run) => (request.kind === 'resend' ? run.retry() : run.cancel()))
    }
    if (request.kind === 'drop') return false
    throw actorErrors.bad_argument({ name: 'the dead letter', expected: 'that of a run which has not been replaced' })
  }

  /** Gives the signal of a dead letter to the run that now has its id. Throws `actors.no_such_run`. */
  resendSignal(batch: Batch, address: ActorAddress, args: string): void {
    const [id, name, value] = decodeValue(args) as [string, string, unknown]
    const run = StoredRun.find(this.#environment, batch, address, id)
    if (run === undefined) throw actorErrors.no_such_run({ actor: labelOf(address), run: id })
    run.signal(name, packValue(value))
  }

  /** Changes a run in a batch of its own. Returns whether it exists. */
  change(address: ActorAddress, id: string, change: (run: StoredRun) => void): boolean {
    const batch = new Batch(this.#environment)
    const run = StoredRun.find(this.#environment, batch, address, id)
    if (run !== undefined) change(run)
    batch.write()
    return run !== undefined
  }

  /** Releases the callers. One that has an idempotency key asks the next leader. */
  stop(): void {
    this.#isStopped = true
    for (const callers of this.#callers.values()) for (const caller of callers) caller.answer(leftRunning())
    this.wide.clear()
    // A holder may not end before its shard stops, so the jobs that wait for it are left to the next leader.
    for (const attempt of this.#activations.totals.blocked) attempt.abort(refusalAtStop(attempt))
  }

  /** A message or reminder that is cancelled becomes a dead letter, since nobody waits for its outcome. */
  #cancelMethod(address: ActorAddress, id: string): boolean {
    const attempt = this.#attemptOf(address, id)
    if (attempt === undefined || attempt.isFailing) return false
    attempt.abort(asTerminal(actorErrors.cancelled({ actor: labelOf(address), method: attempt.job.method })))
    return true
  }

  #attemptOf(actor: ActorName, id: string): Attempt | undefined {
    const attempts = [...(this.#activations.find(actor)?.attempts ?? [])]
    return attempts.find((attempt) => attempt.hasStarted && attempt.runId === id)
  }

  #endOf(address: ActorAddress, id: string, callee?: string): Outcome | Error | Promise<Outcome | Error> {
    const name = `${labelOf(address)}\0${id}`
    const stillRunning = (): Error => actorErrors.still_running({ actor: labelOf(address), run: id })
    if (this.#isStopped) return leftRunning()
    if (this.#callerCount === callersMax) return stillRunning()
    return new Promise((resolve) => {
      const callers = this.#callers.get(name) ?? new Set()
      const caller: Caller = {
        callee,
        timer: this.#environment.shard.clock.after(callerWaitMs, () => caller.answer(stillRunning())),
        answer: (outcome) => {
          caller.timer.cancel()
          callers.delete(caller)
          if (callers.size === 0) this.#callers.delete(name)
          this.#callerCount--
          resolve(outcome)
        },
      }
      this.#callers.set(name, callers.add(caller))
      this.#callerCount++
    })
  }
}

function leftRunning(): Error {
  return routingErrors.outcome_unknown({
    reason: 'the call has become a run, which continues after its shard has stopped',
  })
}

/** The job of one turn of a stored run. */
class NextTurn implements Guard, AttemptMark {
  readonly identity: string
  readonly source: string
  readonly dueAt: number
  readonly isOwnWork = true
  readonly job: Job & { readonly run: RunJob }
  /** Whether its failure has been recorded, which also sets the timer. */
  hasFailed = false
  readonly #environment: Environment
  readonly #address: ActorAddress
  readonly #id: string

  constructor(environment: Environment, address: ActorAddress, id: string, stored: Stored<'runs'>, dueAt: number) {
    const { sequence, method, caller, connection, receipt, parentSequence } = stored.header
    this.#environment = environment
    this.#address = address
    this.#id = id
    this.identity = `run ${sequence}`
    this.source = runSource + id
    this.dueAt = dueAt
    const run = {
      id,
      sequence,
      lastCalls: new LastCalls(),
      stepCalls: new StepCalls(),
      isExclusive: kindOf(environment, address, stored.header) === 'exclusive',
      parent:
        parentSequence === undefined ? undefined : receipt?.parent && { ...receipt.parent, sequence: parentSequence },
    }
    this.job = {
      kind: 'method',
      method,
      args: stored.text,
      caller,
      connection,
      run,
      holders: stored.header.holders,
      guard: this,
      mark: this,
      ...stored.header.trace,
    }
  }

  find(): Outcome | undefined {
    const run = this.#environment.records.get('runs', this.#address.key(this.#id))?.header
    return run?.sequence === this.job.run.sequence && run.failure === undefined ? undefined : { result: '' }
  }

  isMarked(): boolean {
    const run = this.#runIn(new Batch(this.#environment))
    return run !== undefined && (run.header.isRunning === true || run.entries.with('running').length > 0)
  }

  setMark(batch: Batch, isMarked: boolean): void {
    this.#runIn(batch)?.update({ isRunning: isMarked || undefined })
  }

  recordResult(batch: Batch, result: string): void {
    this.#runIn(batch)?.end(result[0] === cancelledMarker ? { error: JSON.parse(result.slice(1)) } : { result })
  }

  recordFailure(batch: Batch, error: OrbitError): void {
    const run = this.#runIn(batch)
    const { lastCalls, stepCalls, unbegun } = this.job.run
    if (run !== undefined) {
      if (!interruptions.includes(error.code)) run.repeatCalls(lastCalls.keys)
      for (const [index] of run.entries.with('running')) stepCalls.onEnd(run, index, false)
      run.recordFailure(error, unbegun)
    }
    batch.afterWrite(() => {
      this.hasFailed = true
    })
  }

  #runIn(batch: Batch): StoredRun | undefined {
    return this.find() === undefined ? StoredRun.find(this.#environment, batch, this.#address, this.#id) : undefined
  }
}
