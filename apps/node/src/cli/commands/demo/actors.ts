/** The actors that the demo's nodes host. */

import { defineActor, TerminalError } from '@orbitkv/actors'
import { minute, second } from '@orbitkv/base'

const cartItemsMax = 8

export const Cart = defineActor({
  name: 'cart',
  state: () => ({ items: [] as string[], checkouts: 0 }),
  methods: {
    add(ctx, item: string): void {
      if (ctx.state.items.push(item) > cartItemsMax) ctx.state = { items: [], checkouts: ctx.state.checkouts + 1 }
      ctx.remind('abandon', { after: 30 * minute })
    },
    abandon(ctx): void {
      ctx.state.items = []
    },
  },
})

/** Each shipment is a run. It waits for its courier's signal, and fails if it has no address. */
export const Shipment = defineActor({
  name: 'shipment',
  state: () => ({ status: 'new', address: '' }),
  internal: ['deliver'],
  methods: {
    send(ctx, address: string): void {
      ctx.state.address = address
      if (ctx.runs().length === 0) ctx.start('deliver')
    },
    arrive(ctx): void {
      ctx.notify('deliver', 'arrival')
    },
    async deliver(ctx): Promise<void> {
      await ctx.step('pack', () => `parcel ${ctx.id}`)
      await ctx.step('print the label', () => {
        if (ctx.state.address === '') throw new TerminalError('the shipment has no address')
        return ctx.state.address
      })
      ctx.state.status = 'on its way'
      await ctx.waitFor('arrival')
      await ctx.sleep(second)
      ctx.state.status = 'delivered'
    },
  },
})

export const Counter = defineActor({
  name: 'counter',
  state: () => ({ count: 0 }),
  methods: { increment: (ctx): number => ++ctx.state.count },
})
