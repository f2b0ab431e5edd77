/** The actor service of one shard. It runs on the leader only and is rebuilt from the store at every leader change. */

import { readHistories } from '@orbitkv/engine'
import { fromPlainError } from '@orbitkv/routing'
import {
  loadAndRun,
  type Service,
  type ServiceDefinition,
  type Shard,
  type Sweep,
  slotKeyspacesOf,
} from '@orbitkv/shard'
import { actorErrors } from '../api/errors.ts'
import type { ActorCode } from '../code.ts'
import { type ActorsConfig, actorsConfig } from '../config.ts'
import { digest } from '../digest.ts'
import { inEmptyContext } from '../empty-context.ts'
import { runMarker } from '../journal-types.ts'
import {
  type ActorName,
  type ActorRequest,
  type CallRequest,
  type CancelRequest,
  type DeleteRequest,
  labelOf,
  type PositionedReply,
  type QueuedParent,
  serviceName,
  type WaitsReply,
} from '../protocol.ts'
import type { EventsReply, EventsRequest } from '../protocol-clients.ts'
import { eraseSome } from '../storage/erasure.ts'
import {
  ActorAddress,
  channelTag,
  dueKeyOf,
  dueKeyspace,
  parseDueKey,
  parsePeer,
  sequencesPerRevision,
} from '../storage/keys.ts'
import { keyOf, Records } from '../storage/records.ts'
import { sweepIndexes } from '../storage/sweep.ts'
import { Acknowledgements, acknowledge } from './acknowledgements.ts'
import { Activations } from './activations.ts'
import { Admission } from './admission.ts'
import { CallOrder } from './call-order.ts'
import { Connections, listConnections } from './connections.ts'
import { listDeadLetters, settleDeadLetter } from './dead-letters.ts'
import { type ActorObserver, assertFormat6, type Environment, resume } from './environment.ts'
import { EventPolls } from './events.ts'
import type { Job } from './job.ts'
import { KeyReads } from './key-reads.ts'
import { deliverChannel, isPending, receive } from './messages.ts'
import { wantsChild } from './queued-children.ts'
import { inspect, query } from './reads.ts'
import { Receipt } from './receipt.ts'
import { RecentCalls } from './recent-calls.ts'
import { Firing } from './reminders.ts'
import { census, purge } from './retired.ts'
import { RunSearch } from './run-search.ts'
import { Runs } from './runs.ts'
import { Scheduler } from './scheduler.ts'

/** Runs a call within a span. `run` gets the request with that span's context as its `traceparent`. */
export type TraceCall = <Call extends Pick<CallRequest, 'type' | 'method' | 'traceparent' | 'tracestate'>, Result>(
  request: Call,
  run: (request: Call) => Result,
) => Result

export interface ActorServiceOptions extends Partial<ActorsConfig> {
  readonly registry: ActorCode
  /** The name of this node in actor leases. */
  readonly node?: string
  readonly observer?: ActorObserver
  /** Gets the calls that have a `traceparent`. Without it, they pass that context on to their nested calls. */
  readonly trace?: TraceCall | undefined
  /** Receives `actors.dead_letter`. */
  readonly onDeadLetter?: (error: Error) => void
  /** Called when a method or hook fails, whether or not a caller sees the error. */
  readonly onFailure?: Environment['onFailure']
  /**
   * Called when reminders or messages must wait because their type or method is not deployed. Each missing type or
   * method is reported once per shard.
   */
  readonly onParked?: Environment['onParked']
}

/** Defines the actor service for a shard host. Throws `config.invalid`. */
export function actorService(options: ActorServiceOptions): ServiceDefinition<ActorService> {
  const {
    registry,
    node = 'local',
    observer,
    trace,
    onDeadLetter: report,
    onFailure = ignore,
    onParked = ignore,
    ...settings
  } = options
  const config = actorsConfig.parse(settings)
  const onDeadLetter: Environment['onDeadLetter'] = (actor, source, cause) => {
    observer?.onDeadLetter(actor.type)
    report?.(actorErrors.dead_letter({ actor: labelOf(actor), source, reason: cause.message }, cause))
  }
  return {
    name: serviceName,
    slotKeyspaces: slotKeyspacesOf.actors,
    start: (shard) =>
      new ActorService(shard, { registry, node, observer, onDeadLetter, onFailure, onParked, config }, trace),
  }
}

const restartableKinds = new Set([
  'query',
  'list',
  'inspect',
  'letters',
  'resend',
  'drop',
  'census',
  'purge',
  'acknowledge',
  'pending',
  'run',
  'runs',
])

export class ActorService implements Service<ActorRequest> {
  readonly #environment: Environment
  readonly #activations: Activations
  readonly #acknowledgements: Acknowledgements
  readonly #admission: Admission
  readonly #connections: Connections
  readonly #order: CallOrder
  readonly #polls: EventPolls
  readonly #runs: Runs
  readonly #runSearch: RunSearch
  readonly #scheduler: Scheduler
  readonly #trace: TraceCall | undefined

  constructor(
    shard: Shard,
    options: Pick<Environment, 'registry' | 'node' | 'observer' | 'onDeadLetter' | 'onFailure' | 'onParked' | 'config'>,
    trace?: TraceCall,
  ) {
    this.#trace = trace
    const { owner } = shard.store
    const parked = new Set<string>()
    let keys = 0
    const order = (): CallOrder => this.#order
    const acknowledgements = (): Acknowledgements => this.#acknowledgements
    const runs = (): Runs => this.#runs
    const environment: Environment = {
      ...options,
      trace,
      shard,
      owner,
      records: new Records(owner),
      eventSequenceMin: (readHistories(owner).at(-1)?.revision ?? 0) * sequencesPerRevision,
      get order() {
        return order()
      },
      get acknowledgements() {
        return acknowledgements()
      },
      get runs() {
        return runs()
      },
      keyReads: new KeyReads(),
      assertFormat6: () => assertFormat6(shard.router),
      onScheduled: (dueKey) => this.#scheduler.onScheduled(dueKey),
      onEvents: (actor) => this.#polls.onEvents(actor),
      onDismissed: (actor, connection) => this.#connections.dismiss(actor, connection),
      onOutput: (actor, chunk) => this.#polls.onOutput(actor, chunk),
      onOutputEnd: (actor, attempt) => this.#polls.onOutputEnd(actor, attempt),
      onJoined: (actor, streamId, call) => this.#polls.onJoined(actor, streamId, call),
      listConnections: (address, job) => listConnections(environment, address, job),
      onFailure({ type, id }, method, error) {
        const { registry, onFailure } = options
        onFailure({ type, id }, method, error)
        if (!registry.find(type)?.hasHook('onError')) return
        inEmptyContext(() => registry.reportError({ type, id }, method, error)).catch((failure) =>
          onFailure({ type, id }, 'onError', failure),
        )
      },
      onParked: (what) => {
        if (!parked.has(what)) options.onParked(what)
        parked.add(what)
      },
      recentCalls: new RecentCalls(),
      uniqueKey: () => `\0${shard.id} ${shard.epoch} ${owner.now()} ${keys++}`,
    }
    this.#environment = environment
    this.#activations = new Activations(environment)
    this.#order = new CallOrder(this.#activations)
    this.#acknowledgements = new Acknowledgements(environment)
    this.#admission = new Admission(environment)
    this.#connections = new Connections(this.#activations)
    this.#polls = new EventPolls(environment)
    this.#runs = new Runs(this.#activations)
    this.#runSearch = new RunSearch(environment)
    this.#scheduler = new Scheduler(environment, async (key, stored) => {
      const { reminder, isErasure, run } = stored.header
      if (run !== undefined) return this.#runs.fire(ActorAddress.parse(key).address, run, stored.header)
      if (isErasure) {
        await loadAndRun(shard, () => eraseSome(environment, ActorAddress.parse(key).address))
        return 'done'
      }
      if (reminder === undefined) return deliverChannel(environment, key, stored.header)
      return new Firing(environment, key, stored, reminder).run(this.#activations)
    })
  }

  call(request: ActorRequest): unknown {
    switch (request.kind) {
      case 'call':
        this.#environment.registry.get(request.type).assertMethod(request.method)
        if (request.traceparent === undefined || this.#trace === undefined) return this.#admitCall(request)
        return this.#trace(request, (traced) => this.#admitCall(traced))
      case 'delete':
        return this.#submit(request, { kind: 'delete', method: '', args: '' })
      case 'cancel':
        return this.#admission.admit(request, (caller) => this.#cancel(request, caller))
      case 'acknowledge':
        return acknowledge(this.#environment, request)
      case 'pending':
        return isPending(this.#environment, request)
      case 'deliver':
        return receive(this.#activations, request)
      case 'query':
      case 'list':
        return query(this.#activations, request)
      case 'inspect':
        return inspect(this.#activations, request)
      case 'events':
        if (request.isAdmitted) return this.#polls.poll(request)
        return this.#admission.admit(request, (caller) =>
          request.admittedAs === undefined ? this.#firstPage(request, caller) : this.#readmit(request, caller),
        )
      case 'authorize':
        return this.#admission.authorize(request, request.readers)
      case 'output':
        return this.#polls.pollOutput(request)
      case 'connect':
        return this.#admission.admit(request, (caller) => this.#connections.connect(request, caller))
      case 'renew':
        return this.#connections.renew(request)
      case 'release':
        return this.#connections.release(request)
      case 'waits':
        if (request.holder !== undefined) return this.#queuedCallers(request, request.holder)
        if (request.parent !== undefined) return this.#wantsChild(request.parent)
        return this.#activations.find(request)?.waits ?? { callees: [], callers: [] }
      case 'letters':
        return listDeadLetters(this.#environment, request)
      case 'resend':
      case 'drop':
        return this.#runs.settleLetter(request) || settleDeadLetter(this.#environment, request)
      case 'run':
        return this.#runs.manage(request)
      case 'runs':
        return this.#runSearch.search(request)
      case 'census':
        return census(this.#environment)
      case 'purge':
        return purge(this.#environment, request)
    }
  }

  /** The other requests may run the user's code, so they load step by step. */
  isRestartable({ kind }: ActorRequest): boolean {
    return restartableKinds.has(kind)
  }

  isWrite({ kind }: ActorRequest): boolean {
    return ['call', 'delete', 'cancel', 'deliver', 'resend', 'drop', 'run', 'purge'].includes(kind)
  }

  /** Calls keep their order in the mailbox, which these requests do not enter. */
  orderOf(request: ActorRequest): string | undefined {
    return ['resend', 'drop', 'run'].includes(request.kind) ? labelOf(request as ActorName) : undefined
  }

  /** Whether a method, a step or a queued call waits for a run, while its deadline approaches. */
  get isAwaitingRun(): boolean {
    if (this.#activations.callees.length > 0) return true
    return this.#runs.callees.length > 0 && !this.#activations.isIdle([])
  }

  /** Whether nothing is running, being delivered or due. */
  get isIdle(): boolean {
    const callees = [...this.#runs.callees, ...this.#activations.callees]
    return this.#activations.isIdle(callees) && this.#scheduler.isIdle(this.#activations.backgroundJobs)
  }

  /**
   * When the next reminder or retry is due, or Infinity if there is none. Tests use it to advance a simulated clock.
   */
  nextDueAt(): number {
    const { records, shard, owner } = this.#environment
    for (const record of owner.range(dueKeyspace, { gte: dueKeyOf(shard.clock.now() + 1, Buffer.alloc(0)) })) {
      const { dueAt, timerKey } = parseDueKey(keyOf(record))
      // While a message waits for a run, the timer of its channel only asks about it again.
      const { suffix } = ActorAddress.parse(timerKey)
      const isStalled = records.get('timers', timerKey)?.header.tried !== undefined
      const receiver = isStalled ? this.#activations.find(parsePeer(suffix.slice(channelTag.length))) : undefined
      if (!receiver?.mailbox.newcomers.some((attempt) => attempt.isStalled)) return dueAt
    }
    return Number.POSITIVE_INFINITY
  }

  /**
   * Scans for due timers now. Otherwise the scheduler could take up to a second to notice that the clock has jumped.
   */
  checkTimers(): void {
    this.#scheduler.onScheduled(dueKeyOf(0, Buffer.alloc(0)))
  }

  stats(): { active: number; mailbox: number; outbox: number; deadLetters: number } {
    const { size, totals } = this.#activations
    const { records } = this.#environment
    return {
      active: size,
      mailbox: totals.calls,
      outbox: records.count('outbox'),
      deadLetters: records.count('deadLetters'),
    }
  }

  tick(): void {
    this.#activations.tick()
    this.#runs.wide.tick()
    this.#scheduler.tick()
    this.#connections.tick()
    this.#polls.tick()
    this.#acknowledgements.tick()
  }

  sweep(): Sweep {
    return sweepIndexes(this.#environment.shard, this.#environment)
  }

  /** Starts no more reminders, deliveries or steps, and resolves when those in progress have ended. It still serves calls. */
  async windDown(): Promise<void> {
    this.#scheduler.stop()
    this.#runs.stop()
    await this.#activations.windDown()
  }

  /** Starts no more reminders or deliveries, and deactivates each actor once its calls have ended. */
  async drain(): Promise<void> {
    const { shard } = this.#environment
    this.#scheduler.stop()
    this.#connections.stop()
    this.#polls.wakeAll()
    this.#acknowledgements.drain()
    // A method in progress may wait for a run, which would not continue here.
    this.#runs.stop()
    await this.#activations.drain()
    await shard.commit().catch((error: unknown) => shard.reportError(error))
  }

  stop(): void {
    this.#scheduler.stop()
    this.#connections.stop()
    this.#order.stop()
    this.#runs.stop()
    this.#polls.wakeAll()
    this.#activations.stop(this.#environment.shard.signal.reason)
  }

  /** Admits a new subscriber. `authorize` runs after the read, so that it sees a state no older than the events. */
  async #firstPage(request: EventsRequest, caller: string | undefined): Promise<EventsReply> {
    const kind = request.connection === undefined ? 'subscribe' : 'connect'
    const read = (): Promise<EventsReply> => this.#polls.poll(request)
    const page = await (kind === 'connect' ? this.#connections.firstPage(request, request.connection!, read) : read())
    const [refusal] = page.isGuarded
      ? await this.#admission.authorize(request, [{ kind, caller, isVisitor: request.isVisitor }])
      : []
    if (refusal) throw fromPlainError(refusal)
    if (kind === 'subscribe' && this.#environment.registry.get(request.type).hasHook('onConnect')) {
      resume(this.#environment)
      await this.#connections.admitSubscriber(request, caller)
    }
    return { ...page, caller }
  }

  /** If a subscriber has become another caller, such as a guest after a logout, `onConnect` has to accept that one. */
  async #readmit(request: EventsRequest, caller: string | undefined): Promise<EventsReply> {
    const type = this.#environment.registry.get(request.type)
    const isSame = caller === undefined || type.identify(caller) === type.identify(request.admittedAs!)
    if (!isSame && type.hasHook('onConnect')) await this.#connections.admitSubscriber(request, caller)
    if (request.connection !== undefined) await this.#connections.assertCaller(request, request.connection, caller)
    return { after: 0, time: 0, events: [], caller }
  }

  #queuedCallers(actor: ActorName, holder: string): WaitsReply | Promise<WaitsReply> {
    return loadAndRun(this.#environment.shard, () => {
      const queuedCallers = this.#runs.callersBehind(new ActorAddress(actor), holder)
      return { callees: [], callers: [], queuedCallers }
    })
  }

  #wantsChild(parent: QueuedParent): WaitsReply | Promise<WaitsReply> {
    const environment = this.#environment
    return loadAndRun(environment.shard, () => ({
      callees: [],
      callers: [],
      wantsChild: wantsChild(environment, parent),
    }))
  }

  #admitCall(request: CallRequest): unknown {
    if (request.origin !== undefined) return this.#callMethod(request, undefined)
    if (!request.wantsPosition) return this.#admission.admit(request, (caller) => this.#callMethod(request, caller))
    return this.#admission.admit<string | PositionedReply>(request, async (caller) => {
      let position: number | undefined
      const result = await this.#callMethod(request, caller, (found) => (position = found))
      return position === undefined ? result : { result, position }
    })
  }

  #callMethod(
    request: CallRequest,
    caller: string | undefined,
    onPosition?: Job['onPosition'],
  ): string | Promise<string> {
    const { method, args, origin, streamId, traceparent, tracestate, traceHops } = request
    const isConnected = request.connection !== undefined && this.#connections.has(request, request.connection)
    const connection = isConnected ? request.connection : undefined
    const access =
      origin === undefined && this.#environment.registry.get(request.type).isGuarded(method) ? 'call' : undefined
    const predecessor = request.after === undefined ? undefined : digest(request.after)
    const job: Job = {
      kind: 'method',
      method,
      args,
      origin,
      streamId,
      caller,
      owner: this.#ownerOf(request, caller),
      connection,
      access,
      predecessor,
      onPosition,
      traceparent,
      tracestate,
      traceHops,
    }
    if (origin?.parent !== undefined && request.idempotency?.round !== undefined) return this.#repeatCall(request, job)
    if (predecessor === undefined) return this.#submit(request, job)
    return this.#order.after(request, predecessor, () => this.#submit(request, job))
  }

  async #repeatCall(request: CallRequest, job: Job): Promise<string> {
    const { shard, records } = this.#environment
    const address = new ActorAddress(request)
    await loadAndRun(shard, () =>
      this.#runs.retryChild(address, new Receipt(records, address, job, request.idempotency!)),
    )
    resume(this.#environment)
    return this.#submit(request, job)
  }

  #cancel(request: CancelRequest, caller: string | undefined): boolean | Promise<boolean> {
    const identity = digest(request.idempotency.key)
    const owner = this.#ownerOf(request, caller)
    if (this.#activations.find(request)?.cancel(identity, owner)) return true
    return loadAndRun(this.#environment.shard, () => this.#runs.cancelCall(new ActorAddress(request), identity, owner))
  }

  #ownerOf({ type, idempotency }: CallRequest | CancelRequest, caller: string | undefined): string | undefined {
    if (caller === undefined || idempotency === undefined || idempotency.isSecret) return undefined
    return this.#environment.registry.get(type).identify(caller)
  }

  #submit(request: CallRequest | DeleteRequest, job: Job): string | Promise<string> {
    const { idempotency } = request
    let guard: Receipt | undefined
    const result = this.#activations.submit(request, ({ address }) => {
      guard = idempotency && new Receipt(this.#environment.records, address, job, idempotency)
      return guard === undefined ? job : { ...job, guard }
    })
    if (guard !== undefined) this.#order.onArrival(guard.identity)
    const follow = (text: string): string | Promise<string> => {
      if (text[0] !== runMarker) return text
      const run = text.slice(runMarker.length)
      if (job.streamId !== undefined) this.#polls.onJoined(request, job.streamId, run)
      return this.#runs.resultOf(new ActorAddress(request), run, guard, job.origin)
    }
    return typeof result === 'string' ? follow(result) : result.then(follow)
  }
}

function ignore(): void {}
