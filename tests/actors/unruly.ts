/** An actor that misbehaves on request, for isolation.test.ts. A gate is a file: the method goes on once it exists. */

import { appendFileSync, existsSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { type ActorType, defineActor } from 'orbitkv/actors'

const hoard: unknown[] = []

const slips = {
  async rejection() {
    void Promise.reject(new Error('nobody awaits this'))
    await sleep(60_000)
  },
  async exception() {
    setTimeout(() => {
      throw new Error('thrown in a timer')
    })
    await sleep(60_000)
  },
  exit() {
    try {
      process.exit(3)
    } catch {}
  },
  async spin() {
    await sleep(1)
    for (;;);
  },
  heap() {
    for (;;) hoard.push(new Array(100_000).fill(0))
  },
  async signal() {
    await sleep(1)
    process.kill(process.pid, 'SIGKILL')
  },
}
type Slip = keyof typeof slips

export const Unruly = defineActor({
  name: 'unruly',
  attempts: 2,
  state: () => ({ n: 0 }),
  views: { agrees: ({ state, keys }) => keys.get('n') === state.n },
  methods: {
    add: (ctx) => ++ctx.state.n,
    pid(ctx) {
      ctx.memory.pid = process.pid
      return process.pid
    },
    both: (ctx) => ctx.keys.set('n', ++ctx.state.n),
    remembered: (ctx) => ctx.memory.pid as number | undefined,
    slip(ctx, name: Slip, runs?: string): unknown {
      if (runs !== undefined) appendFileSync(runs, 'x')
      ctx.state.n++
      return slips[name]()
    },
    slipLater: (ctx, name: Slip, runs: string) => ctx.remind('slip', { after: 0, args: [name, runs] }),
    async await(ctx, gate: string): Promise<number[]> {
      const nested = await ctx.call(Unruly, `${ctx.id}-callee`).add()
      appendFileSync(`${gate}.runs`, 'x')
      while (!existsSync(gate)) await sleep(10)
      return [++ctx.state.n, nested]
    },
    block(ctx, gate: string) {
      appendFileSync(`${gate}.runs`, 'x')
      while (!existsSync(gate)) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 10)
      return ++ctx.state.n
    },
  },
})

/** It makes a change, and calls another one that reads it back: directly, or from a step. */
export const Hasty: ActorType = defineActor({
  name: 'hasty',
  reentrant: ['begin'],
  state: () => ({ n: 0 }),
  methods: {
    read: (ctx) => ctx.state.n,
    async begin(ctx, method: string) {
      ctx.state.n++
      return Object(ctx.call(Hasty, 'child'))[method]()
    },
    ask: async (ctx) => Object(ctx.call(Hasty, 'parent')).read(),
    askInStep: async (ctx) => ctx.step('ask', () => Object(ctx.call(Hasty, 'parent')).read(), { attempts: 1 }),
  },
})

export const Brief = defineActor({ ...Unruly, name: 'brief', timeout: 1000 })
