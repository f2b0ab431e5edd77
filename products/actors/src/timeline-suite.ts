/** Records what the programs of timed-programs-suite.ts do and when: on actors, and as plain JavaScript, which is the oracle. */

import { AsyncLocalStorage } from 'node:async_hooks'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { beatMs, type Context, type Surroundings, timedTypes } from './timed-programs-suite.ts'
import type { World } from './world-suite.ts'

export * from './timed-programs-suite.ts'

export class Timeline implements Surroundings {
  hasPaused = false
  readonly #clock: SimulatedClock
  readonly #start: number
  readonly #notes: { actor: string; what: string; time: number }[] = []

  constructor(clock: SimulatedClock) {
    this.#clock = clock
    this.#start = clock.now()
  }

  note(actor: string, what: string, time = this.#clock.now()): boolean {
    const isFirst = !this.has(actor, what)
    this.#notes.push({ actor, what, time })
    return isFirst
  }

  /** The method's events carry their own time. For those of steps, that of the commit counts. */
  noteEvent(actor: string, name: string, data: unknown, time?: number): void {
    if (typeof data === 'number') this.note(actor, name, data)
    else this.note(actor, `${name}${data ?? ''}`, time)
  }

  has(actor: string, what: string): boolean {
    return this.#notes.some((one) => one.actor === actor && one.what === what)
  }

  rankOf(actor: string, what: string, elapsedMs: number): number {
    const time = this.#start + elapsedMs
    return this.#notes.findIndex((one) => one.actor === actor && one.what === what && one.time === time)
  }

  delay(ms: number): Promise<void> {
    return this.#clock.sleep(ms)
  }

  detach(_branch: Promise<unknown>): void {}

  of(actor: string): string[] {
    const own = this.#notes.filter((one) => one.actor === actor)
    return own.map(({ what, time }) => `${String(time - this.#start).padStart(5)} ${what}`).sort()
  }

  /** Adds an actor's events, and returns its timeline with what it has stored. */
  async read({ actors }: World, actor: string): Promise<unknown[]> {
    const stored = await actors.call('timed', actor, 'stored')
    await actors.call('timed', actor, 'mark')
    for await (const { name, data, time } of actors.subscribe('timed', actor, { from: 'start' })) {
      if (name === 'mark') break
      this.noteEvent(actor, name, data, time)
    }
    return [...this.of(actor), stored]
  }
}

export interface Disturbances {
  readonly dialect: 'present' | 'strict'
  /** The cancellation comes in the middle of this beat, and after the visit of that beat. */
  readonly cancelledBeat: number
  /** Whether `visit` is called in the middle of a beat. Only a reentrant or exclusive run lets it in. */
  readonly isVisited: (beat: number) => boolean
  /** Orders the steps that start at the same moment, which no rule does. */
  readonly rankOf: (what: string, elapsedMs: number) => number
}

/**
 * Runs a program without the runtime, by the sentences of the manual:
 *
 * - A step's effects wait for its success, and messages to one receiver keep the order in which they were sent.
 * - A call waits while a step is running. A child is a wait, and a call that the run lets in runs before any further step begins.
 * - After a cancellation, only steps with `cancellable: false` begin.
 */
export async function runPlainly(
  seed: number,
  { dialect, cancelledBeat, isVisited, rankOf }: Disturbances,
): Promise<{ beats: number; lines: unknown[] }> {
  const clock = new SimulatedClock()
  const timeline = new Timeline(clock)
  timeline.detach = (branch) => void branch.catch(() => {})
  const { program, peer } = timedTypes(timeline)
  const attempt = new AsyncLocalStorage<Attempt>()
  const effect = (apply: () => void) => attempt.getStore()?.effects.push(apply) ?? apply()
  const keys: object[] = []
  const reminders: object[] = []
  const outbox: Message[] = []
  const since = clock.now()
  const running = new Set<Attempt>()
  let visits: PromiseWithResolvers<void>[] = []
  let pending: ((error: Error) => void)[] = []
  let isRefusing = false
  const entry = (begin: () => Promise<unknown>, isShielded = false) =>
    isRefusing && !isShielded
      ? Promise.reject(new Error('cancelled'))
      : Promise.race([begin(), new Promise((_, reject) => pending.push(reject))])
  const sleep = (ms: number) => entry(() => clock.sleep(ms))
  function onAttemptsEnded(): void {
    for (const message of outbox) if (!running.has(message.sender!)) message.endedAt ??= clock.now()
    if (running.size > 0) return
    for (const visit of visits) visit.resolve(void timeline.note('', 'visit'))
    visits = []
  }
  async function tryStep(work: () => unknown, begun = pending): Promise<unknown> {
    for (;;) {
      await visits[0]?.promise
      if (begun !== pending) return undefined
      const own: Attempt = { effects: [], hasSucceeded: false }
      running.add(own)
      try {
        const result = await attempt.run(own, work)
        own.hasSucceeded = running.has(own)
        if (own.hasSucceeded) for (const apply of own.effects) apply()
        return result
      } catch {
      } finally {
        running.delete(own)
        onAttemptsEnded()
      }
      await clock.sleep(beatMs)
    }
  }
  const childContext = (id: string) =>
    ({ id, sleep: (ms: number) => clock.sleep(ms), step: (_: string, work: () => unknown) => work() }) as Context
  const ctx = {
    id: '',
    state: program.state(),
    now: () => clock.now(),
    emit: (name: string, data: unknown) => effect(() => timeline.noteEvent('', name, data)),
    send: () => ({ note: (name: string) => outbox.push({ name, sender: attempt.getStore(), sentAt: clock.now() }) }),
    keys: { set: (key: string) => effect(() => keys.push({ key })), list: () => keys },
    remind: (name: string) => effect(() => reminders.push({ name })),
    reminders: () => reminders,
    call: (_: unknown, id: string) => ({
      work: () => entry(() => peer.methods.work(childContext(id))),
      rest: () => entry(() => peer.methods.rest(childContext(id))),
    }),
    sleep,
    waitFor: (_: string, { timeout }: { timeout: number }) => sleep(timeout),
    step: (_: string, work: () => unknown, { cancellable = true } = {}) => entry(() => tryStep(work), !cancellable),
  } as unknown as Context
  function abortSteps(): void {
    running.clear()
    onAttemptsEnded()
  }
  timeline.detach(program.methods.run(ctx, seed, dialect).finally(abortSteps))
  let beats = 0
  for (await clock.advanceSettling(0); !timeline.has('', 'end'); beats++) {
    await clock.advanceSettling(beatMs / 2)
    if (isVisited(beats) && !timeline.has('', 'end')) visits.push(Promise.withResolvers())
    onAttemptsEnded()
    if (beats === cancelledBeat) {
      isRefusing = true
      for (const reject of pending) reject(new Error('cancelled'))
      pending = []
      abortSteps()
    }
    await clock.advanceSettling(beatMs / 2)
  }
  attempt.disable()
  const rank = ({ name, sentAt }: Message): number => rankOf(`start of ${name}`, sentAt - since)
  let deliveredAt = since
  for (const { name, sender, endedAt } of outbox.sort((a, b) => a.sentAt - b.sentAt || rank(a) - rank(b))) {
    deliveredAt = Math.max(deliveredAt, endedAt!)
    if (sender?.hasSucceeded !== false) timeline.note('', `message of ${name}`, deliveredAt)
  }
  return { beats, lines: [...timeline.of(''), program.methods.stored(ctx)] }
}

interface Message {
  readonly name: string
  readonly sender: Attempt | undefined
  readonly sentAt: number
  endedAt?: number
}

interface Attempt {
  readonly effects: (() => void)[]
  hasSucceeded: boolean
}
