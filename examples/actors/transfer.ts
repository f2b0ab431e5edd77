/**
 * A money transfer with compensation. Each step changes one actor and sends the next message in the same commit, so every
 * step happens exactly once, whatever fails in between.
 *
 *   start -> debit -> debited -> credit -> credited (done)
 *              |                   |
 *           refused             rejected -> refund -> refunded
 */

import { defineActor } from 'orbitkv/actors'
import * as v from 'valibot'

interface TransferState {
  status: 'new' | 'debiting' | 'crediting' | 'refunding' | 'done' | 'refused' | 'refunded'
  from: string
  to: string
  amount: number
}

const cents = v.pipe(v.number(), v.safeInteger(), v.minValue(1))
const accountId = v.pipe(v.string(), v.regex(/^[\w-]{1,64}$/))

export const Account = defineActor({
  name: 'account',
  state: () => ({ balance: 0, isFrozen: false }),
  inputs: { deposit: [cents] },
  methods: {
    deposit: (ctx, amount: number): number => (ctx.state.balance += amount),
    freeze(ctx): void {
      ctx.state.isFrozen = true
    },
    debit(ctx, transfer: string, amount: number): void {
      const isCovered = !ctx.state.isFrozen && ctx.state.balance >= amount
      if (isCovered) ctx.state.balance -= amount
      ctx.send(Transfer, transfer).debited(isCovered)
    },
    credit(ctx, transfer: string, amount: number): void {
      if (!ctx.state.isFrozen) ctx.state.balance += amount
      ctx.send(Transfer, transfer).credited(!ctx.state.isFrozen)
    },
    refund(ctx, transfer: string, amount: number): void {
      ctx.state.balance += amount
      ctx.send(Transfer, transfer).refunded()
    },
  },
  views: { balance: ({ state }) => state.balance },
})

export const Transfer = defineActor({
  name: 'transfer',
  state: (): TransferState => ({ status: 'new', from: '', to: '', amount: 0 }),
  inputs: { start: [accountId, accountId, cents] },
  methods: {
    start(ctx, from: string, to: string, amount: number): void {
      if (ctx.state.status !== 'new') throw new Error('this transfer has already started')
      ctx.state = { status: 'debiting', from, to, amount }
      ctx.send(Account, from).debit(ctx.id, amount)
    },
    debited(ctx, isCovered: boolean): void {
      ctx.state.status = isCovered ? 'crediting' : 'refused'
      if (isCovered) ctx.send(Account, ctx.state.to).credit(ctx.id, ctx.state.amount)
      else ctx.emit('ended', 'refused')
    },
    credited(ctx, isAccepted: boolean): void {
      ctx.state.status = isAccepted ? 'done' : 'refunding'
      if (isAccepted) ctx.emit('ended', 'done')
      else ctx.send(Account, ctx.state.from).refund(ctx.id, ctx.state.amount)
    },
    refunded(ctx): void {
      ctx.state.status = 'refunded'
      ctx.emit('ended', 'refunded')
    },
  },
  views: {
    unfinished: ({ state }) => (['done', 'refused', 'refunded'].includes(state.status) ? undefined : state.status),
  },
})
