/**
 * Runs inside a runner (the child process for actor code). It executes the method calls, views and `authenticate` hooks
 * that the server sends, and tracks which task is running.
 */

import { AsyncLocalStorage } from 'node:async_hooks'
import {
  actorErrors,
  type Checkpoint,
  failureOf,
  type Instance,
  type InstanceStart,
  type KeyEntry,
  type KeyRange,
  labelOf,
  type NestedCall,
  type Progress,
  type Registry,
  type RunningTurn,
  type TurnHost,
} from '@orbitkv/actors/runner'
import { assert } from '@orbitkv/base'
import {
  type Answer,
  type Command,
  cells,
  closed,
  type Origin,
  type Question,
  type Read,
  type Report,
  type Work,
} from '../messages.ts'
import { fromRemoteError, toRemoteError, valueOf } from '../remote-error.ts'
import type { Link } from './link.ts'

/** Tracks the current task across timers and promises. */
const currentTask = new AsyncLocalStorage<Task>()

export function currentOrigin(): Origin | undefined {
  return currentTask.getStore()?.origin
}

/** Fails the task whose code is running, unless it has ended. */
export function failCurrentTask(error: unknown): void {
  currentTask.getStore()?.fail(error)
}

export class Tasks {
  readonly link: Link
  readonly running = new Map<number, Task>()
  readonly #registry: Registry
  readonly #cells: Int32Array
  readonly #instances = new Map<number, { readonly instance: Instance; readonly actor: InstanceStart }>()
  readonly #questions = new Map<number, (answer: Answer) => void>()
  readonly #onStart: () => void
  #lastQuestion = 0

  /** `onStart` runs in the context of each task, before its code. */
  constructor(registry: Registry, link: Link, shared: Int32Array, onStart: () => void) {
    this.#registry = registry
    this.link = link
    this.#cells = shared
    this.#onStart = onStart
    // Reset the watchdog, since loading may have blocked the event loop.
    Atomics.add(shared, cells.heartbeat, 1)
    Atomics.store(shared, cells.lastStarted, 0)
  }

  handle(command: Command): void {
    switch (command.kind) {
      case 'open':
        this.#instances.set(command.instance, { instance: this.#registry.open(command.start), actor: command.start })
        break
      case 'close':
        this.#instances.delete(command.instance)
        break
      case 'start':
        if (this.#claim(command.task)) this.#start(command.task, command.work)
        break
      case 'abort':
        this.running.get(command.task)?.abort(fromRemoteError(command.error))
        break
      case 'answer':
        this.#questions.get(command.question)?.(command.answer)
        this.#questions.delete(command.question)
        break
      case 'reopen':
        Atomics.store(this.#cells, cells.lastStarted, command.lastSent)
    }
  }

  async ask<Value>(reportOf: (question: number) => Report): Promise<Value> {
    const question = ++this.#lastQuestion
    this.link.send(reportOf(question))
    return valueOf(await new Promise<Answer>((resolve) => this.#questions.set(question, resolve)))
  }

  /** Claims the task atomically: either it starts here or the watchdog returns it to the server, never both. */
  #claim(task: number): boolean {
    const last = Atomics.load(this.#cells, cells.lastStarted)
    return last !== closed && Atomics.compareExchange(this.#cells, cells.lastStarted, last, task) === last
  }

  #start(id: number, work: Work): void {
    const task = new Task(this, this.#originOf(id, work), work.kind === 'turn' ? work.now : 0)
    Atomics.add(this.#cells, cells.heartbeat, 1)
    Atomics.store(this.#cells, cells.starting, id)
    currentTask.run(task, () => {
      this.#onStart()
      try {
        if (work.kind === 'view') task.end({ value: this.#registry.view(work.start, task) })
        else if (work.kind === 'authorize') task.end({ value: this.#registry.authorize(work.start, task) })
        else if (work.kind === 'authenticate') task.follow(this.#registry.authenticate(work.type, work.input))
        else if (work.kind === 'watch')
          task.follow(Promise.resolve(this.running.get(work.origin.task)?.watchStep(work.step)))
        else if (work.kind === 'error') {
          task.follow(this.#registry.reportError(work.actor, work.method, fromRemoteError(work.error)))
        } else {
          const started = this.#instance(work.instance).instance.run(work.start, task)
          if ('finished' in started) task.follow(started.finished, started)
          else task.end({ value: started })
        }
      } catch (error) {
        task.fail(error)
      }
    })
    Atomics.store(this.#cells, cells.starting, 0)
  }

  #originOf(task: number, work: Work): Origin {
    if (work.kind === 'view')
      return { task, type: work.start.type, id: '*', method: work.start.view ?? 'the migration' }
    if (work.kind === 'authorize') return { task, type: work.start.type, id: work.start.id, method: 'authorize' }
    if (work.kind === 'watch') return { ...work.origin, task }
    if (work.kind === 'error') return { task, ...work.actor, method: 'onError' }
    if (work.kind === 'authenticate') return { task, type: work.type, id: '*', method: 'authenticate' }
    const { type, id } = this.#instance(work.instance).actor
    return { task, type, id, method: work.start.method }
  }

  #instance(id: number): { readonly instance: Instance; readonly actor: InstanceStart } {
    const found = this.#instances.get(id)
    assert(found !== undefined, 'a turn starts in an open instance')
    return found
  }
}

/** One unit of work. It is also the `TurnHost` through which actor code reaches its shard. */
class Task implements TurnHost {
  readonly origin: Origin
  readonly #tasks: Tasks
  readonly #startedAt: number
  #turn: RunningTurn | undefined
  #isEnded = false

  constructor(tasks: Tasks, origin: Origin, startedAt: number) {
    this.#tasks = tasks
    this.origin = origin
    this.#startedAt = startedAt
  }

  follow(finished: Promise<unknown>, turn?: RunningTurn): void {
    this.#turn = turn
    finished.then(
      (value) => this.end({ value }),
      (error: unknown) => this.fail(error),
    )
    // The task may already have failed, if its code called `process.exit` and caught the error.
    if (this.#isEnded) turn?.abort(actorErrors.call_ended({ actor: labelOf(this.origin), method: this.origin.method }))
    else this.#tasks.running.set(this.origin.task, this)
  }

  end(answer: Answer): void {
    if (this.#isEnded) return
    this.#isEnded = true
    this.#tasks.running.delete(this.origin.task)
    this.#tasks.link.send({ kind: 'ended', task: this.origin.task, answer })
  }

  fail(error: unknown): void {
    if (this.#isEnded) return
    const failure = failureOf(error, this.origin, this.origin.method)
    this.end({ error: toRemoteError(failure) })
    this.#turn?.abort(failure)
  }

  watchStep(index: number): Promise<unknown> | undefined {
    return this.#turn?.watchStep?.(index).finished
  }

  /** Cancels the task without sending an answer, because the server has abandoned it. */
  abort(reason: Error): void {
    this.#isEnded = true
    this.#tasks.running.delete(this.origin.task)
    currentTask.run(this, () => this.#turn?.abort(reason))
  }

  /** Approximates the store's clock, which follows the system clock but never goes backwards. */
  now(): number {
    return Math.max(this.#startedAt, Date.now())
  }

  getKey(id: string, key: string): string {
    return this.#read('getKey', [id, key])
  }

  listKeys(id: string, range: KeyRange): KeyEntry[] {
    return this.#read('listKeys', [id, range])
  }

  connections(): string {
    return this.#read('connections', [])
  }

  reminders(name?: string): ReturnType<TurnHost['reminders']> {
    return this.#read('reminders', name === undefined ? [] : [name])
  }

  runId(): string {
    return this.#read('runId', [])
  }

  runs(): ReturnType<TurnHost['runs']> {
    return this.#read('runs', [])
  }

  loadKeys(reads: readonly (string | KeyRange)[]): Promise<void> {
    return this.#ask('loadKeys', [reads])
  }

  checkpoint(checkpoint: Checkpoint): ReturnType<TurnHost['checkpoint']> {
    return this.#ask('checkpoint', [checkpoint])
  }

  untilDue(time: number | null): Promise<boolean> {
    return this.#ask('untilDue', [time])
  }

  failStalled(): Promise<void> {
    return this.#ask('failStalled', [])
  }

  stream(text: string, step?: number): void {
    this.#tasks.link.sendNow({ kind: 'stream', task: this.origin.task, text, step })
  }

  call(message: NestedCall, progress?: Progress): Promise<string> {
    return this.#ask('call', progress === undefined ? [message] : [message, progress])
  }

  suspend(): void {
    this.#tasks.link.send({ kind: 'suspend', task: this.origin.task })
  }

  resume(): ReturnType<TurnHost['resume']> {
    return this.#ask('resume', [])
  }

  #ask<Value>(about: Question, args: readonly unknown[]): Promise<Value> {
    return this.#tasks.ask((question) => ({ kind: 'ask', task: this.origin.task, question, about, args }))
  }

  #read<Value>(read: Read, args: readonly unknown[]): Value {
    return valueOf(this.#tasks.link.ask({ kind: 'read', task: this.origin.task, read, args }))
  }
}
