/** The actors of the churn: jobs that use every kind of record and then delete themselves, and a tally that stays. */

import { defineActor } from '@orbitkv/actors/api'

export const Tally = defineActor({
  name: 'tally',
  state: () => ({ finished: 0 }),
  methods: {
    add: (ctx) => ++ctx.state.finished,
    read: (ctx) => ctx.state.finished,
  },
})

export const Job = defineActor({
  name: 'job',
  state: () => ({ result: '' }),
  methods: {
    async start(ctx): Promise<void> {
      ctx.state.result = await ctx.step('work', () => 'done')
      ctx.keys.set('note', ctx.id)
      ctx.emit('started')
      ctx.remind('finish', { after: 200 })
      ctx.remind('overdue', { after: 365 * 86_400_000, method: 'finish' })
    },
    finish(ctx): void {
      ctx.send(Tally, 'all').add()
      ctx.delete()
    },
  },
})
