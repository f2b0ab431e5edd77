/** The states of an order, and the commands that lead from one to another. */

import type { CommandType, EventType, OrderState } from '../types.ts'

export type Transition = Exclude<CommandType, 'place' | 'trade'>

/**
 * For each command, the next state if some quantity remains (`partly`) and if none does (`wholly`). The executor treats
 * a `reduce` of the whole remainder as a `cancel`.
 */
type Transitions = Readonly<Record<Transition, { readonly partly?: OrderState; readonly wholly?: OrderState }>>

const from = (state: OrderState): Transitions => ({
  amend: { partly: state },
  reduce: { partly: state },
  fill: { partly: 'partially_filled', wholly: 'filled' },
  cancel: { wholly: 'cancelled' },
  expire: { wholly: 'expired' },
})

/** The state machine of an order. Only a late fill changes a finished order, which stays finished. */
export const transitions: Readonly<Record<OrderState, Partial<Transitions>>> = {
  open: from('open'),
  partially_filled: from('partially_filled'),
  filled: {},
  cancelled: { fill: { partly: 'cancelled', wholly: 'filled' } },
  expired: { fill: { partly: 'expired', wholly: 'filled' } },
}

export const eventOf: Readonly<Record<Transition, EventType>> = {
  amend: 'amended',
  reduce: 'reduced',
  fill: 'filled',
  cancel: 'cancelled',
  expire: 'expired',
}
