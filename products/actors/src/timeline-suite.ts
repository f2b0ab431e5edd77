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

/** Runs a program without the runtime, and cancels it in the middle of a beat. A step's effects wait for its success. */
export async function runPlainly(seed: number, cancelledBeat: number): Promise<{ beats: number; lines: unknown[] }> {
  const clock = new SimulatedClock()
  const timeline = new Timeline(clock)
  timeline.detach = (branch) => void branch.catch(() => {})
  const { program, peer } = timedTypes(timeline)
  const attempt = new AsyncLocalStorage<(() => void)[]>()
  const effect = (apply: () => void) => attempt.getStore()?.push(apply) ?? apply()
  const keys: object[] = []
  const reminders: object[] = []
  let pending: ((error: Error) => void)[] = []
  const entry = (promise: Promise<unknown>) => Promise.race([promise, new Promise((_, reject) => pending.push(reject))])
  const sleep = (ms: number) => entry(clock.sleep(ms))
  async function tryStep(work: () => unknown, begun = pending): Promise<unknown> {
    while (begun === pending) {
      const effects: (() => void)[] = []
      try {
        const result = await attempt.run(effects, work)
        if (begun === pending) for (const apply of effects) apply()
        return result
      } catch {
        await clock.sleep(beatMs)
      }
    }
    return undefined
  }
  const ctx = {
    id: '',
    state: program.state(),
    now: () => clock.now(),
    emit: (name: string, data: unknown) => effect(() => timeline.noteEvent('', name, data)),
    send: () => ({ note: (name: string) => effect(() => peer.methods.note(ctx, name)) }),
    keys: { set: (key: string) => effect(() => keys.push({ key })), list: () => keys },
    remind: (name: string) => effect(() => reminders.push({ name })),
    reminders: () => reminders,
    call: () => ({ work: () => peer.methods.work(ctx), rest: () => peer.methods.rest(ctx) }),
    sleep,
    waitFor: (_: string, { timeout }: { timeout: number }) => sleep(timeout),
    step: (_: string, work: () => unknown) => entry(tryStep(work)),
  } as unknown as Context
  timeline.detach(program.methods.run(ctx, seed, 'present'))
  let beats = 0
  for (await clock.advanceSettling(0); !timeline.has('', 'end'); beats++) {
    await clock.advanceSettling(beatMs / 2)
    if (beats === cancelledBeat) {
      for (const reject of pending) reject(new Error('cancelled'))
      pending = []
    }
    await clock.advanceSettling(beatMs / 2)
  }
  attempt.disable()
  return { beats, lines: [...timeline.of(''), program.methods.stored(ctx)] }
}
