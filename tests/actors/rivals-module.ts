/**
 * The actor module of rivals.test.ts. It kills its own process after `STEPS_PER_PROCESS` steps of the generated programs.
 * The outside effects of a ledger are the lines of its file in the folder `EFFECTS`.
 * If `FIRST_LOAD` names a folder, the worker that creates it gets the module half a second before the others.
 */

import { appendFileSync } from 'node:fs'
import { mkdir } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { rivalTypes, serialTypes } from '@orbitkv/actors/suite'
import { defineActor } from 'orbitkv/actors'

if (process.env.FIRST_LOAD) await mkdir(process.env.FIRST_LOAD).catch(() => setTimeout(500))

let steps = 0

function onStep(): void {
  if (++steps === Number(process.env.STEPS_PER_PROCESS)) process.kill(process.pid, 'SIGKILL')
}

export const { Till, Helper } = rivalTypes({ beatMs: 10, delay: (ms) => setTimeout(ms), onStep })

export const { Ledger, Clerk } = serialTypes({
  delay: (ms) => setTimeout(ms),
  record(actor, effect) {
    appendFileSync(join(process.env.EFFECTS!, actor), `${effect}\n`)
    onStep()
  },
})

const log: string[] = []

export const Video = defineActor({
  name: 'video',
  state: () => ({ n: 0 }),
  exclusive: ['convert'],
  shared: ['log', 'cancel', 'isWhole'],
  methods: {
    begin(ctx) {
      for (const id of ['first', 'second']) ctx.start(id, { method: 'convert' })
    },
    log: () => log,
    cancel: (ctx, id: string) => ctx.cancelRun(id),
    count: (ctx) => ctx.keys.set('n', ++ctx.state.n),
    isWhole: (ctx) => ctx.state.n === (ctx.keys.get('n') ?? 0),
    async convert(ctx) {
      async function work({ signal }: { signal: AbortSignal }): Promise<void> {
        log.push('begun')
        await setTimeout(600_000, undefined, { signal }).catch(() => setTimeout(500))
        log.push('settled')
      }
      await ctx.step('convert', work, { timeout: 600_000 }).catch(String)
      await ctx.step('tidy', () => log.push('tidied'), { cancellable: false })
    },
  },
})
