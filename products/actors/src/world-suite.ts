/** A test harness: embedded actors on a simulated clock and an in-memory disk. They can be closed and reopened. */

import type { TestContext } from 'node:test'
import { type LogConfig, openLogEngine } from '@orbitkv/engine-log'
import { type Call, type Router, routingErrors } from '@orbitkv/routing'
import { type Disk, MemoryDisk } from '@orbitkv/runtime'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { hostStore } from '@orbitkv/shard'
import { EngineStore, type Store, storeConfig } from '@orbitkv/store'
import {
  type ActorContext,
  type ActorsWithRuns,
  type ActorType,
  defineActor,
  type RandomContext,
  type RunContext,
} from './api/index.ts'
import type { ActorsConfig } from './config.ts'
import { type Embedded, embedActors } from './embedded.ts'
import { ActorGateway } from './gateway.ts'
import { Registry } from './registry.ts'
import { openRejections } from './runner/rejections.ts'
import { actorService } from './runtime/service.ts'

export const Counter = defineActor({
  name: 'counter',
  state: () => ({ n: 0 }),
  methods: {
    add: (ctx, by: number) => (ctx.state.n += by),
    read: (ctx) => ctx.state.n,
    announce: (ctx, count: number) => {
      for (let i = 0; i < count; i++) ctx.emit('counted', ++ctx.state.n)
    },
  },
  views: { above: ({ state }, floor: number) => (state.n > floor ? state.n : undefined) },
})

type OpenActors = ActorsWithRuns & Pick<Embedded<Store>, 'store' | 'close'>
type Options = Partial<ActorsConfig> & { readonly store?: Partial<LogConfig> }

interface Hosted {
  readonly actors: OpenActors & Pick<ActorGateway, 'cancel' | 'events'>
  readonly router: Router
  deploy(types: readonly ActorType[]): void
  /** Ends all work in progress and rebuilds the service from the store. */
  changeLeader(): void
  /** Fails the nested calls of the next `ms`, as the worker of their callees does until it has loaded its actors. */
  startCalleesLate(ms: number, error?: Error): void
}

export class World {
  readonly clock = new SimulatedClock()
  readonly disk: Disk
  /** What `onError` received. */
  readonly errors: Error[] = []
  actors!: OpenActors

  constructor(t: TestContext, disk: Disk = new MemoryDisk()) {
    this.disk = disk
    // node:test keeps its hooks until the process ends, and a thousand worlds take gigabytes.
    const open: World[] = [this]
    t.after(() => open.pop()?.actors?.close())
  }

  /** Opens embedded actors on the disk, after closing any that are already open. */
  async open(types: readonly ActorType[], { store = {}, ...settings }: Options = {}): Promise<OpenActors> {
    await this.actors?.close()
    const { clock } = this
    const onError = (error: unknown) => void this.errors.push(error as Error)
    this.actors = await embedActors(() => this.#openStore(store), { ...settings, actors: types, clock, onError })
    return this.actors
  }

  /** Hosts the actors as a server does: with a router, a replaceable module and leader changes. */
  async host(types: readonly ActorType[], log: Options['store'] = {}): Promise<Hosted> {
    const store = await this.#openStore(log)
    const host = hostStore(store, this.clock, (error) => void this.errors.push(error as Error))
    const code = new Registry(types)
    const onFailure = (_: unknown, method: string, error: Error) => method === 'onDisconnect' && this.errors.push(error)
    host.register(actorService({ registry: code, onFailure }))
    const closeRejections = openRejections(code)
    const close = async () => {
      host.stop()
      await store.close()
      closeRejections()
    }
    const actors = Object.assign(new ActorGateway(host.router, code), { store, close })
    this.actors = actors
    let outage: { readonly untilMs: number; readonly error: Error } | undefined
    const { slots } = host.router
    const call = (one: Call) =>
      Object(one.request).origin && outage && this.clock.now() < outage.untilMs
        ? Promise.reject(outage.error)
        : host.call(one)
    return {
      actors,
      router: host.router,
      deploy: (next) => code.replace(next),
      changeLeader: () => host.attach(0, store),
      startCalleesLate: (ms, error = routingErrors.no_such_service({ shard: 0, service: 'actors' })) => {
        outage = { untilMs: this.clock.now() + ms, error }
        host.router.locator = { slots, locate: () => ({ call }) }
      },
    }
  }

  /** Advances the clock, and waits for all work that is due by then. */
  async pass(ms: number): Promise<void> {
    await this.#settle()
    for (let left = ms; left > 0; left -= 100) {
      await this.clock.advanceAwaiting(Math.min(left, 100))
      await this.#settle()
    }
  }

  /** Advances the clock while the actors are closed. */
  async downtime(ms: number, types: readonly ActorType[]): Promise<OpenActors> {
    await this.actors.close()
    await this.clock.advanceAwaiting(ms)
    await this.open(types)
    await this.pass(1)
    return this.actors
  }

  async #openStore(options: NonNullable<Options['store']>): Promise<Store> {
    const { clock, disk } = this
    const engine = await openLogEngine('data', {
      disk,
      clock,
      config: { zeroAhead: false, reserveBytes: 0, ...options },
    })
    return new EngineStore(engine, { path: 'data', clock, config: storeConfig.parse({}), ...options })
  }

  async #settle(): Promise<void> {
    for (let quiet = 0, seen = -1; quiet < 5; quiet++) {
      await this.actors.store.flush()
      await this.clock.advanceAwaiting(0)
      if (seen !== this.actors.store.publishedRevision) quiet = 0
      seen = this.actors.store.publishedRevision
    }
  }
}

/** The error code of a call, or its result. */
export function outcomeOf(call: Promise<unknown>): Promise<unknown> {
  return call.catch((error) => error.code ?? error)
}

export function gate(): { opened: Promise<void>; open: () => void } {
  let open = () => {}
  return { opened: new Promise<void>((resolve) => (open = resolve)), open: () => open() }
}

export async function take<Item>(items: AsyncIterable<Item>, count: number): Promise<Item[]> {
  const taken: Item[] = []
  for await (const item of items) if (taken.push(item) === count) break
  return taken
}

export type State = { n: number; value?: unknown }
export type Script = (ctx: ActorContext<State> & RunContext & RandomContext) => unknown

/** An actor whose methods run functions that the test supplies. */
export function scripted(options: object = {}) {
  const scripts: Script[] = []
  const run = (ctx: ActorContext<State> & RunContext & RandomContext, index: number): unknown => scripts[index](ctx)
  const type = defineActor({ name: 's', state: (): State => ({ n: 0 }), methods: { run, other: run }, ...options })
  return { type, script: (script: Script) => scripts.push(script) - 1 }
}
