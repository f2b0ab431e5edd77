/** The oracle for generated programs: a `ctx` of plain JavaScript, which stores and replays nothing, and the comparison with it. */

import assert from 'node:assert/strict'
import { day } from '@orbitkv/base'
import type { Actors } from './api/index.ts'
import { type Context, initialState, type Outside, programTypes } from './programs-suite.ts'

export * from './programs-suite.ts'
export { compareRivals, type Rival, rivalTypes } from './rivals-suite.ts'
export * from './serial-suite.ts'
export { beatMs, type Dialect, Timeline, timedTypes } from './timeline-suite.ts'
export { World } from './world-suite.ts'

type Methods = Record<string, (ctx: unknown, ...args: unknown[]) => unknown>

/** Collects the effects of programs, as a service with idempotency keys would. */
export class RecordedOutside implements Outside {
  readonly delay: Outside['delay']
  onNewPoint = (): void => {}
  readonly #effects = new Map<string, Map<string, string>>()
  readonly #points = new Set<string>()

  constructor(delay: Outside['delay']) {
    this.delay = delay
  }

  effect(actor: string, key: string, text: string): void {
    this.#effects.set(actor, (this.#effects.get(actor) ?? new Map()).set(key + text, text))
  }

  reach(actor: string, point: string): boolean {
    if (this.#points.has(`${actor} ${point}`)) return false
    this.#points.add(`${actor} ${point}`)
    this.onNewPoint()
    return true
  }

  /** A counter would start again when a test kills the process. */
  stamp(): number {
    return Number(process.hrtime.bigint())
  }

  effectsOf(actor: string): string[] {
    return [...(this.#effects.get(actor)?.values() ?? [])].sort()
  }
}

export interface Subject {
  /** Repeats a request until it has an answer. */
  ask<Value>(request: (actors: Actors) => Promise<Value>): Promise<Value>
  effectsOf(actor: string): string[] | Promise<string[]>
  delay(ms: number): Promise<void>
}

/** Runs the program of a seed on the actor `id`, and throws unless it does what it does as plain JavaScript. */
export async function compareProgram(seed: number, id: string, { ask, effectsOf, delay }: Subject): Promise<void> {
  const method = seed % 3 === 0 ? 'reentrant' : 'exclusive'
  const result = await ask((actors) => resultOf(actors.call('program', id, method, [seed], { idempotencyKey: 'k' })))
  while ((await ask((actors) => actors.inspect('program', id))).outbox > 0) await delay(20)
  const stored = await ask((actors) => actors.call('program', id, 'stored'))
  const notes = await ask((actors) => actors.call('peer', id, 'notes'))
  assert.deepEqual({ seed, result, stored, notes, effects: await effectsOf(id) }, { seed, ...(await runPlainly(seed)) })
}

function resultOf(call: Promise<unknown>): Promise<unknown> {
  return call.catch((error) => (error.code === 'actors.run_cancelled' ? 'cancelled' : Promise.reject(error)))
}

/** Messages arrive in the order in which they were sent, and only a step that fails takes its own back. */
async function runPlainly(seed: number): Promise<object> {
  const outside = new RecordedOutside(async () => {})
  const { Program, Peer } = programTypes(outside)
  const keys = new Map<string, unknown>()
  const reminders = new Set<string>()
  const signals: unknown[] = []
  const never = new Promise(() => {})
  const fail = (code: string): Promise<never> => Promise.reject(Object.assign(new Error(code), { code }))
  /** The effects that the running step has made before its first wait. They apply when it succeeds. */
  let held: (() => unknown)[] | undefined
  const effect = (apply: () => unknown): unknown => held?.push(apply) ?? apply()
  /** It has an entry for each message, which is empty until its step has succeeded. */
  const outbox: (() => unknown)[] = []
  const send = (deliver: () => unknown): void => {
    const index = outbox.push(() => {}) - 1
    effect(() => (outbox[index] = deliver))
  }
  /** After the cancellation of a strict run, only steps that are not cancellable begin. */
  let isRefusing = false
  let time = 0
  let steps = 0
  const reference = ({ name }: { name: string }, make = (call: () => unknown) => call()): object => {
    const methods = (name === 'peer' ? Peer : Program).methods as unknown as Methods
    const call = async (method: string, args: unknown[]) => methods[method](name === 'peer' ? peer : ctx, ...args)
    const bind =
      (method: string) =>
      (...args: unknown[]) =>
        isRefusing && method === 'take'
          ? fail('actors.run_cancelled')
          : make(() => call(method, args).catch(() => fail('actors.method_failed')))
    return Object.fromEntries(Object.keys(methods).map((method) => [method, bind(method)]))
  }
  const ctx = {
    id: '',
    run: { id: '' },
    state: initialState(),
    keys: {
      get: (key: string) => keys.get(key),
      set: (key: string, value: unknown) => effect(() => keys.set(key, value)),
      list: () => [...keys.keys()].sort().map((key) => ({ key, value: keys.get(key) })),
      load: async () => {},
    },
    now: () => time,
    random: () => 0,
    uuid: () => '',
    runs: () => [],
    connections: () => [],
    remind: (name: string) => reminders.add(name),
    reminders: () => [...reminders],
    cancelReminder: () => {},
    emit: () => {},
    call: (type: { name: string }) => reference(type),
    send: (type: { name: string }) => reference(type, type.name === 'peer' ? send : effect),
    wait: (promise: unknown) => promise,
    notify: (_run: string, _name: string, value: unknown) => signals.push(value),
    cancelRun: () => {},
    async sleep(ms: number) {
      if (isRefusing) await fail('actors.run_cancelled')
      if (ms >= day) await never
      time += ms
    },
    async waitFor(name: string, options?: object) {
      isRefusing = name === 'the end'
      if (name === 'the end') return fail('actors.run_cancelled')
      if (name === 'edited') return signals.shift()
      return options === undefined ? never : undefined
    },
    step(_name: string, work: (step: { key: string }) => Promise<unknown>, { cancellable = true } = {}) {
      if (isRefusing && cancellable) return fail('actors.run_cancelled')
      const key = String(steps++)
      async function attempt(): Promise<unknown> {
        const effects: typeof held = []
        held = effects
        const result = work({ key })
        held = undefined
        await result
        for (const apply of effects) apply()
        return result
      }
      return attempt()
        .catch(attempt)
        .catch(() => fail('actors.step_failed'))
    },
  }
  const peer = { ...ctx, state: Peer.state('') }
  const result = await resultOf(Program.methods.exclusive(ctx as unknown as Context, seed))
  for (const deliver of outbox) await deliver()
  const stored = Program.methods.stored(ctx as unknown as Context)
  return { result, stored, notes: peer.state.notes.sort(), effects: outside.effectsOf('') }
}
