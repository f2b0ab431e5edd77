/**
 * The server's side of one runner, a child process that runs actor code. It starts the process, sends it tasks, answers
 * their requests, and identifies the task responsible when the process blocks or dies.
 *
 * Invariant: every task settles. The task that caused a crash fails; every other task is reported as lost and can be
 * retried elsewhere.
 */

import { type ChildProcess, spawn } from 'node:child_process'
import type { Duplex } from 'node:stream'
import { fileURLToPath } from 'node:url'
import {
  actorErrors,
  type Checkpoint,
  labelOf,
  type TurnHost,
  TurnLost,
  type TypeManifest,
} from '@orbitkv/actors/runner'
import { GiB, MiB, minute, second } from '@orbitkv/base'
import { retryCold } from '@orbitkv/engine'
import { toPlainError } from '@orbitkv/routing'
import { type Clock, memoryBytes, ownMemoryBytes } from '@orbitkv/runtime'
import {
  type Alarm,
  type Answer,
  batchCharsMax,
  type CodeLocation,
  type Command,
  lineOf,
  type Origin,
  pipes,
  type Report,
  readLines,
  type Sources,
  stallMs,
  type Work,
} from './messages.ts'
import { answerOf, fromRemoteError, withTrace } from './remote-error.ts'

export interface RunnerOptions {
  readonly path: string
  /** The URL from which `orbitkv` is resolved if the module's own project lacks it. */
  readonly serverUrl: string
  /** The runner's heap limit. 0 selects the default: a quarter of the memory, and at most 4 GiB. */
  readonly heapBytesMax: number
  /** The port on which the runner accepts a debugger. A breakpoint may pause it, so its tasks have no deadlines. */
  readonly inspectPort?: number | undefined
  readonly clock: Clock
  /** Called when actor code blocks or crashes its process, or leaves an error unhandled. */
  readonly onIncident: (what: string, location: CodeLocation) => void
}

export interface Loaded {
  readonly types: readonly TypeManifest[]
  readonly sources: Sources
}

export interface Task<Value = unknown> {
  readonly finished: Promise<Value>
  readonly isHeldUp: boolean
  abort(reason: unknown): void
}

interface Pending {
  readonly origin: Origin
  readonly host: Partial<TurnHost>
  readonly resolve: (value: unknown) => void
  readonly reject: (error: unknown) => void
}

const loadMsMax = minute
const exitMsMax = second
/** The maximum total size of the commands that a runner has not yet read. */
const unreadCharsMax = 128 * MiB
/** A runner is replaced after this many tasks, because task numbers must fit in an `Int32Array`. */
const tasksMax = 2 ** 30
const stallingTasksMax = 1000
/** Node flags of the server that its child must not inherit: the inspector, test and watch modes, and the heap size. */
const serverOnlyFlag = /^--(inspect|test|watch|max[-_]old[-_]space[-_]size)/

export class Runner {
  /** Resolves once the runner has loaded the module. Rejects with `actors.bad_module` or `actors.bad_definition`. */
  readonly loaded: Promise<Loaded>
  /** Resolves when the process exits: to true if it crashed and no task could be identified as the cause. */
  readonly ended: Promise<boolean>
  /** The user's source files that the runner read, even if loading failed. */
  sources: Sources | undefined
  state: 'loading' | 'running' | 'stalled' | 'ended' = 'loading'
  /** A retired runner gets no new actor instances, and exits when its last one closes. */
  isRetired = false
  readonly #options: RunnerOptions
  readonly #child: ChildProcess
  readonly #tasks = new Map<number, Pending>()
  /** The hosts of the latest tasks that may ask `failStalled` after their end. */
  readonly #stalling = new Map<number, TurnHost>()
  readonly #instances = new Set<number>()
  #types: readonly TypeManifest[] = []
  #batch = ''
  #isFlushScheduled = false
  #lastTask = 0
  #lastInstance = 0
  #onLoad: (loaded: Loaded | Error) => void = () => {}
  /** The code that is blocking the runner's event loop; undefined while the loop is running. */
  #blocked: CodeLocation | undefined
  /** The task whose code ran last. The runner reports this only while tracing, which follows an unexplained crash. */
  #entered: Origin | undefined
  #endReason: string | undefined
  #isStopping = false

  /** Starts the process. If `sources` is given, the runner loads those cached files instead of the files on disk. */
  constructor(options: RunnerOptions, sources: Sources | undefined, traceMs: number) {
    const { path, serverUrl, inspectPort, clock } = options
    const heapBytesMax = options.heapBytesMax || Math.min(memoryBytes() / 4, 4 * GiB)
    const main = new URL(import.meta.url.endsWith('.ts') ? './child/main.ts' : './child/main.js', import.meta.url)
    const flags = process.execArgv.filter((flag) => !serverOnlyFlag.test(flag))
    const args = [...flags, `--max-old-space-size=${Math.ceil(heapBytesMax / MiB)}`, fileURLToPath(main)]
    this.#options = options
    this.#child = spawn(process.execPath, args, { stdio: ['ignore', 'inherit', 'inherit', 'pipe', 'pipe', 'pipe'] })
    const timer = clock.after(loadMsMax, () => this.#kill(`it did not load within ${loadMsMax / second} s`))
    this.loaded = new Promise((resolve, reject) => {
      this.#onLoad = (loaded) => {
        timer.cancel()
        if (loaded instanceof Error) reject(loaded)
        else resolve(loaded)
      }
    })
    this.ended = new Promise((resolve) => {
      this.#child.on('error', (error) => resolve(this.#onEnd(error.message, false)))
      this.#child.on('close', (code, signal) => resolve(this.#onEnd(causeOf(code, signal), signal === 'SIGKILL')))
    })
    this.#listen<Report>(pipes.reports, (report) => this.#onReport(report))
    this.#listen<Alarm>(pipes.alarms, (alarm) => this.#onAlarm(alarm))
    this.#pipe(pipes.commands)
      ?.on('error', () => {})
      .write(lineOf({ kind: 'load', path, serverUrl, sources, traceMs, inspectPort }))
  }

  /** The private memory of the process, or 0 where it is unknown. */
  get memoryBytes(): number {
    return ownMemoryBytes(this.#child.pid ?? 0) ?? 0
  }

  get isWornOut(): boolean {
    return this.#lastTask >= tasksMax
  }

  get isUnused(): boolean {
    return this.#tasks.size === 0 && this.#instances.size === 0
  }

  open(start: (Command & { kind: 'open' })['start']): number {
    const instance = ++this.#lastInstance
    this.#instances.add(instance)
    this.#send({ kind: 'open', instance, start })
    return instance
  }

  close(instance: number): void {
    if (this.#instances.delete(instance)) this.#send({ kind: 'close', instance })
    this.#stopIfUnused()
  }

  /** Sends a task to the runner. Throws `actors.overloaded` if too many commands are waiting to be read. */
  start<Value>(work: Work, owner: Omit<Origin, 'task'>, host: Partial<TurnHost>): Task<Value> {
    if (this.#batch.length + (this.#pipe(pipes.commands)?.writableLength ?? 0) > unreadCharsMax) {
      throw actorErrors.overloaded({ max: unreadCharsMax, what: 'bytes of calls waiting for the actor process' })
    }
    const task = ++this.#lastTask
    const finished = new Promise<unknown>((resolve, reject) => {
      if (this.state === 'ended') return reject(new TurnLost({ mayHaveRun: false }))
      this.#tasks.set(task, {
        origin: { task, type: owner.type, id: owner.id, method: owner.method },
        host,
        resolve,
        reject,
      })
      this.#send({ kind: 'start', task, work })
    })
    return new RunnerTask(this, task, finished as Promise<Value>)
  }

  holdsUp(task: number): boolean {
    if (this.#options.inspectPort !== undefined) return true
    return this.state === 'loading' || (this.#blocked !== undefined && this.#blocked.origin?.task !== task)
  }

  abort(task: number, reason: unknown): void {
    if (!this.#tasks.has(task)) return
    this.#send({ kind: 'abort', task, error: toPlainError(reason) })
    this.#settle(task)?.reject(reason)
  }

  watchStep(task: number, step: number): Pick<Task, 'finished'> {
    const origin = this.#tasks.get(task)?.origin
    return origin === undefined
      ? { finished: Promise.resolve() }
      : this.start({ kind: 'watch', origin, step }, origin, {})
  }

  retire(): void {
    this.isRetired = true
    this.#stopIfUnused()
  }

  /** Lets the process run its exit handlers, and kills it after `exitMsMax`. */
  async stop(): Promise<void> {
    this.#isStopping = true
    this.#pipe(pipes.commands)?.end()
    const timer = this.#options.clock.after(exitMsMax, () => this.#child.kill('SIGKILL'))
    await this.ended
    timer.cancel()
  }

  #onReport(report: Report): void {
    switch (report.kind) {
      case 'loaded':
        this.state = 'running'
        this.sources = report.sources
        this.#types = report.types
        this.#onLoad(report)
        this.#flush()
        break
      case 'not_loaded':
        this.sources = report.sources
        this.#endReason = report.error.message
        this.#onLoad(fromRemoteError(report.error))
        void this.stop()
        break
      case 'stray':
        this.#options.onIncident(report.reason, report.location)
        break
      case 'entered':
        this.#entered = report.origin
        break
      default:
        this.#onTaskReport(report)
    }
  }

  #onTaskReport(report: Extract<Report, { task: number }>): void {
    const host = (): TurnHost => {
      const pending = this.#tasks.get(report.task)
      if (pending === undefined) throw actorErrors.call_ended({ actor: 'an actor', method: 'a method' })
      return pending.host as TurnHost
    }
    const { kind, task } = report
    if (kind === 'ended') {
      if (this.#blocked?.origin?.task === task) this.#unblock()
      const pending = this.#settle(task)
      if ('error' in report.answer) pending?.reject(fromRemoteError(report.answer.error))
      else pending?.resolve(report.answer.value)
    } else if (kind === 'read') {
      // The runner blocks until it has the answer, but this thread does not wait for the disk.
      const answer = retryCold(() => answerOf(() => Reflect.apply(host()[report.read], host(), report.args)))
      const send = (answer: Answer): unknown => this.#pipe(pipes.reports)?.write(lineOf(answer))
      if (answer instanceof Promise) answer.then(send, (error: unknown) => send({ error: toPlainError(error) }))
      else send(answer)
    } else if (kind === 'ask') {
      const ask = async (): Promise<Answer> => {
        const { about, args } = report
        if (about === 'failStalled') return { value: await this.#stalling.get(task)?.failStalled() }
        if (about === 'checkpoint') this.#onCheckpoint(task, host(), args[0] as Checkpoint)
        return { value: await Reflect.apply(host()[about], host(), args) }
      }
      void ask()
        .catch((error: unknown) => ({ error: toPlainError(error) }))
        .then((answer) => this.#send({ kind: 'answer', question: report.question, answer }))
    } else if (this.#tasks.has(task)) {
      if (kind === 'suspend') host().suspend()
      else host().stream(report.text, report.step)
    }
  }

  #onCheckpoint(task: number, host: TurnHost, { mayStall }: Checkpoint): void {
    if (mayStall) this.#stalling.set(task, host)
    else this.#stalling.delete(task)
    if (this.#stalling.size > stallingTasksMax) this.#stalling.delete(this.#stalling.keys().next().value!)
  }

  #onAlarm({ blockedMs, starting, lastStarted, trace, origin = this.#tasks.get(starting)?.origin }: Alarm): void {
    // The watchdog has stopped the runner from starting tasks. Take back the unstarted ones and let it accept new ones.
    // Do so even if it still appears to be loading, or it would drop every later task.
    if (lastStarted !== undefined) {
      this.#send({ kind: 'reopen', lastSent: this.#lastTask })
      for (const task of this.#tasks.keys()) {
        if (task > lastStarted) this.#settle(task)?.reject(new TurnLost({ mayHaveRun: false }))
      }
    }
    if (this.state === 'loading' || this.state === 'ended') return
    if (blockedMs === 0) {
      this.#unblock()
      return
    }
    const culprit = origin ?? this.#blocked?.origin ?? this.#entered
    this.#blocked = { origin: culprit, trace: trace || this.#blocked?.trace }
    if (blockedMs >= stallMs) this.state = 'stalled'
    if (lastStarted !== undefined)
      this.#options.onIncident(`it has blocked its process for ${stallMs / second} s`, this.#blocked)
    // Code may run for up to its type's timeout. If the responsible task is unknown, use the longest timeout of any
    // type.
    const suspects = this.#types.filter(({ name }) => culprit === undefined || name === culprit.type)
    const limitMs = Math.max(stallMs, ...suspects.map(({ timeoutMs }) => timeoutMs))
    if (blockedMs > limitMs) this.#kill(`it blocked the event loop for more than ${limitMs} ms`)
  }

  #unblock(): void {
    this.#blocked = undefined
    if (this.state === 'stalled') this.state = 'running'
  }

  /**
   * Fails the pending tasks after the process has exited. Returns true if it crashed and no task could be identified as
   * the cause.
   */
  #onEnd(cause: string, wasKilled: boolean): boolean {
    const { path, onIncident } = this.#options
    const [was, reason] = [this.state, this.#endReason ?? cause]
    if (was === 'ended') return false
    this.state = 'ended'
    this.#onLoad(actorErrors.bad_module({ path, problem: reason }))
    const tasks = [...this.#tasks.values()]
    this.#tasks.clear()
    if (was === 'loading' || this.#isStopping) {
      for (const { reject } of tasks) reject(actorErrors.not_running({ reason }))
      return false
    }
    // A SIGKILL may come from an operator or the kernel, so it does not implicate the only running task.
    const onlyTask = tasks.length === 1 && !wasKilled ? tasks[0]?.origin : undefined
    const culprit = this.#blocked?.origin ?? this.#entered ?? onlyTask
    const trace = this.#blocked?.trace
    onIncident(`its process was replaced: ${reason}`, { origin: culprit, trace })
    for (const { origin, reject } of tasks) {
      if (origin.task !== culprit?.task) reject(new TurnLost())
      else reject(withTrace(actorErrors.crashed({ actor: labelOf(origin), method: origin.method, reason }), trace))
    }
    return culprit === undefined && tasks.length > 0
  }

  #settle(task: number): Pending | undefined {
    const pending = this.#tasks.get(task)
    this.#tasks.delete(task)
    this.#stopIfUnused()
    return pending
  }

  #stopIfUnused(): void {
    if (this.isRetired && !this.#isStopping && this.isUnused) void this.stop()
  }

  #kill(reason: string): void {
    this.#endReason ??= reason
    this.#child.kill('SIGKILL')
  }

  #send(command: Command): void {
    if (this.state === 'ended') return
    this.#batch += lineOf(command)
    if (this.#batch.length >= batchCharsMax) this.#flush()
    if (this.#isFlushScheduled) return
    this.#isFlushScheduled = true
    // The commands of one turn of the event loop share a write.
    setImmediate(() => {
      this.#isFlushScheduled = false
      this.#flush()
    })
  }

  #flush(): void {
    if (this.state === 'loading' || this.#isStopping || this.#batch === '') return
    const pipe = this.#pipe(pipes.commands)
    pipe?.write(this.#batch)
    this.#batch = ''
    // `start` rejects new tasks, but a loop that makes nested calls keeps accumulating their replies.
    if (this.state === 'stalled' && (pipe?.writableLength ?? 0) > 2 * unreadCharsMax) {
      this.#kill('it made nested calls without reading their replies')
    }
  }

  #listen<Message>(descriptor: number, receive: (message: Message) => void): void {
    const read = readLines(receive)
    this.#pipe(descriptor)
      ?.setEncoding('utf8')
      // A pipe error means that the process has exited, which `close` reports.
      .on('error', () => {})
      .on('data', (chunk: string) => {
        try {
          read(chunk)
        } catch (error) {
          this.#kill(`it sent an invalid message (${toPlainError(error).message})`)
        }
      })
  }

  /** Returns a pipe to the process, or undefined if the process could not be created. */
  #pipe(descriptor: number): Duplex | undefined {
    return this.#child.stdio?.[descriptor] as Duplex | undefined
  }
}

class RunnerTask<Value> implements Task<Value> {
  readonly finished: Promise<Value>
  readonly #runner: Runner
  readonly #id: number

  constructor(runner: Runner, id: number, finished: Promise<Value>) {
    this.#runner = runner
    this.#id = id
    this.finished = finished
  }

  get isHeldUp(): boolean {
    return this.#runner.holdsUp(this.#id)
  }

  abort(reason: unknown): void {
    this.#runner.abort(this.#id, reason)
  }

  watchStep(index: number): Pick<Task, 'finished'> {
    return this.#runner.watchStep(this.#id, index)
  }
}

function causeOf(code: number | null, signal: string | null): string {
  // V8 aborts when the heap is exhausted, and reports that on standard error.
  if (signal === 'SIGABRT' || signal === 'SIGTRAP' || code === 134)
    return 'it aborted, possibly because actors.heap_max was exceeded'
  return signal === null ? `it exited with code ${code}` : `it was killed by ${signal}`
}
