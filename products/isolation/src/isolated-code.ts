/**
 * The actor module of one worker, running in child processes called runners.
 *
 * One runner normally serves all actors. While it is blocked, additional runners take over the actors that have work.
 * After a reload, the old runners finish their running calls and deactivate their actors. A runner that died is
 * replaced on demand.
 */

import {
  type ActorCode,
  type ActorName,
  type AuthorizeStart,
  actorErrors,
  HostedType,
  type Instance,
  type InstanceStart,
  type KeySource,
  labelOf,
  type Refusals,
  type RunningTurn,
  type TurnHost,
  TurnLost,
  type TurnResult,
  type TurnStart,
  type TypeManifest,
  type ViewStart,
} from '@orbitkv/actors/runner'
import { Mutex, messageOf, minute, second, total } from '@orbitkv/base'
import type { Sources, Work } from './messages.ts'
import { toRemoteError } from './remote-error.ts'
import { Runner, type RunnerOptions } from './runner.ts'

export interface IsolationOptions extends RunnerOptions {
  readonly processesMax: number
}

/** How long new runners trace which task is executing, after a crash with no known cause. */
const traceMs = minute
/** The pause after a runner fails to load a module that loaded before. */
const restartPauseMs = second
const restartsMax = 10

export class IsolatedCode implements ActorCode {
  readonly isIsolated = true
  generation = 0
  /** The URLs of the user's files that the last load read, even if it failed. */
  files: readonly string[] = []
  readonly #options: IsolationOptions
  readonly #loading = new Mutex()
  /** All live runners. */
  readonly #runners = new Set<Runner>()
  /** The runners of the current module version, oldest first. */
  #current: Runner[] = []
  #types = new Map<string, HostedType>()
  #sources: Sources | undefined
  #tracesUntilMs = 0
  #failedStart: { readonly reason: string; readonly untilMs: number } | undefined
  #isStopped = false

  constructor(options: IsolationOptions) {
    this.#options = options
  }

  /**
   * Loads the module from disk. If it rejects with `actors.bad_module` or `actors.bad_definition`, or `check` rejects the
   * new types, the previous module stays in use.
   */
  load(check?: (types: readonly TypeManifest[]) => Promise<void>): Promise<void> {
    return this.#loading.run(async () => {
      const runner = this.#spawn(undefined)
      const { types, sources } = await runner.loaded.finally(() => {
        this.files = Object.values(runner.sources?.urls ?? {})
      })
      await check?.(types).catch((error: unknown) => {
        runner.retire()
        throw error
      })
      for (const old of this.#current) old.retire()
      this.#current = [runner]
      this.#types = new Map(types.map((manifest) => [manifest.name, new HostedType(manifest)]))
      this.#sources = sources
      this.#failedStart = undefined
      this.generation++
    })
  }

  get memoryBytes(): number {
    return total([...this.#runners], 'memoryBytes')
  }

  async stop(): Promise<void> {
    this.#isStopped = true
    await Promise.all(Array.from(this.#runners, (runner) => runner.stop()))
  }

  find(type: string): HostedType | undefined {
    return this.#types.get(type)
  }

  get(name: string): HostedType {
    const type = this.#types.get(name)
    if (type === undefined) throw actorErrors.unknown_type({ type: name })
    return type
  }

  describe(): ReturnType<ActorCode['describe']> {
    return Array.from(this.#types.values(), ({ info }) => info)
  }

  open(start: InstanceStart): Instance {
    return new RemoteInstance(this, this.get(start.type), this.#pick(), start)
  }

  view(start: ViewStart, keys: KeySource): Promise<string[]> {
    return this.#run({ kind: 'view', start }, start.type, start.view ?? 'the migration', keys)
  }

  authenticate(type: string, input: string): Promise<string> {
    return this.#run({ kind: 'authenticate', type, input }, type, 'authenticate', {})
  }

  authorize(start: AuthorizeStart, keys: KeySource): Promise<Refusals> {
    return this.#run({ kind: 'authorize', start }, start.type, 'authorize', keys)
  }

  reportError(actor: ActorName, method: string, error: Error): Promise<void> {
    return this.#run({ kind: 'error', actor, method, error: toRemoteError(error) }, actor.type, 'onError', {})
  }

  /** Whether work can avoid a blocked runner, because another runner is responsive or one more may be started. */
  get hasAlternative(): boolean {
    return this.#current.length < this.#options.processesMax || this.#current.some(({ state }) => state !== 'stalled')
  }

  async #run<Value>(work: Work, type: string, method: string, host: Partial<TurnHost>): Promise<Value> {
    const { timeoutMs } = this.get(type)
    const owner = { type, id: '*', method }
    for (let restarts = 0; restarts <= restartsMax; restarts++) {
      const task = this.#pick().start<Value>(work, owner, host)
      const expire = (): void => {
        if (task.isHeldUp) timer = this.#options.clock.after(timeoutMs, expire)
        else task.abort(actorErrors.deadline_exceeded({ actor: labelOf(owner), method, timeoutMs }))
      }
      let timer = this.#options.clock.after(timeoutMs, expire)
      try {
        return await task.finished
      } catch (error) {
        if (!(error instanceof TurnLost)) throw error
      } finally {
        timer.cancel()
      }
    }
    throw actorErrors.not_running({ reason: 'other actors keep crashing it' })
  }

  /**
   * Chooses a runner for new work, and starts one if none is responsive and the limit allows. Throws
   * `actors.not_running` shortly after a failed start.
   */
  #pick(): Runner {
    for (const runner of this.#current) if (runner.isWornOut) runner.retire()
    this.#current = this.#current.filter(({ state, isRetired }) => state !== 'ended' && !isRetired)
    const free = this.#current.find(({ state }) => state !== 'stalled')
    if (free !== undefined) {
      for (const spare of this.#current)
        if (spare !== free && spare.state === 'running' && spare.isUnused) spare.retire()
      return free
    }
    if (this.#current.length >= this.#options.processesMax) return this.#current[0]
    const { clock } = this.#options
    if (this.#failedStart !== undefined && clock.monotonic() < this.#failedStart.untilMs) {
      throw actorErrors.not_running({ reason: this.#failedStart.reason })
    }
    const runner = this.#spawn(this.#sources)
    this.#current.push(runner)
    runner.loaded.catch((error: unknown) => {
      this.#failedStart = { reason: messageOf(error), untilMs: clock.monotonic() + restartPauseMs }
      if (!this.#isStopped) this.#options.onIncident(`a new process failed to start: ${messageOf(error)}`, {})
    })
    return runner
  }

  #spawn(sources: Sources | undefined): Runner {
    if (this.#isStopped) throw actorErrors.not_running({ reason: 'the server is stopping' })
    const { clock } = this.#options
    const runner = new Runner(this.#options, sources, clock.monotonic() < this.#tracesUntilMs ? traceMs : 0)
    void runner.ended.then((isUnexplained) => {
      this.#runners.delete(runner)
      if (isUnexplained) this.#tracesUntilMs = clock.monotonic() + traceMs
    })
    this.#runners.add(runner)
    return runner
  }
}

class RemoteInstance implements Instance {
  readonly type: HostedType
  readonly #code: IsolatedCode
  readonly #runner: Runner
  readonly #actor: InstanceStart
  readonly #id: number

  constructor(code: IsolatedCode, type: HostedType, runner: Runner, actor: InstanceStart) {
    this.#code = code
    this.type = type
    this.#runner = runner
    this.#actor = actor
    this.#id = runner.open(actor)
  }

  get status(): Instance['status'] {
    const { state, isRetired } = this.#runner
    if (state === 'ended') return 'lost'
    if (state === 'stalled' && this.#code.hasAlternative) return 'blocked'
    return isRetired ? 'outdated' : 'current'
  }

  run(start: TurnStart, host: TurnHost): RunningTurn {
    const { type, id } = this.#actor
    const work = { kind: 'turn', instance: this.#id, start, now: host.now() } as const
    return this.#runner.start<TurnResult>(work, { type, id, method: start.method }, host)
  }

  close(): void {
    this.#runner.close(this.#id)
  }
}
