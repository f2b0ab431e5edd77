/** The state machine of an order. A finished state has no transitions. */

import type { CommandType, OrderState } from './types.ts'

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

export const transitions: Readonly<Record<OrderState, Transitions | undefined>> = {
  open: from('open'),
  partially_filled: from('partially_filled'),
  filled: undefined,
  cancelled: undefined,
  expired: undefined,
}
