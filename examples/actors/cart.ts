/** A shopping cart: validated input, a state migration, a reminder that deletes abandoned carts, and a view for queries. */

import { defineActor } from 'orbitkv/actors'
import * as v from 'valibot'

interface CartState {
  quantities: Record<string, number>
}

const dayMs = 24 * 60 * 60 * 1000
const sku = v.pipe(v.string(), v.regex(/^[A-Z0-9-]{1,32}$/))

export const Cart = defineActor({
  name: 'cart',
  version: 2,
  state: (): CartState => ({ quantities: {} }),
  migrations: {
    2: (old: { items: string[] }): CartState => ({
      quantities: Object.fromEntries(old.items.map((item) => [item, 1])),
    }),
  },
  inputs: { add: [sku, v.pipe(v.number(), v.integer(), v.minValue(1))], remove: [sku] },
  methods: {
    add(ctx, item: string, quantity: number): number {
      const { quantities } = ctx.state
      quantities[item] = (quantities[item] ?? 0) + quantity
      // Each use replaces the reminder, so it fires only after 30 idle days.
      ctx.remind('abandon', { after: 30 * dayMs })
      return quantities[item]
    },
    remove(ctx, item: string): void {
      delete ctx.state.quantities[item]
    },
    checkOut(ctx): CartState['quantities'] {
      if (Object.keys(ctx.state.quantities).length === 0) throw new Error('the cart is empty')
      ctx.delete()
      return ctx.state.quantities
    },
    abandon: (ctx) => ctx.delete(),
  },
  views: {
    quantityOf: ({ state }, item: string): number | undefined => state.quantities[item],
  },
})
