/** A shopping assistant. Its method `order` streams an offer, waits for an approval, and then pays and ships. */

import { type ActorContext, defineActor, hasCode, PublicError, type RunContext, TerminalError } from 'orbitkv/actors'
import * as v from 'valibot'

export interface Chat {
  lines: { from: 'you' | 'assistant'; text: string }[]
  status: 'idle' | 'working' | 'asking'
}

type Types = { events: { changed: Chat }; output: string }
type Context = ActorContext<Chat, unknown, Types> & RunContext

const provider = process.env.PROVIDER_URL ?? 'http://127.0.0.1:3001'
const approvalMs = 3 * 24 * 60 * 60 * 1000
const linesMax = 50

async function order(ctx: Context, wish: string): Promise<void> {
  try {
    const offer = await ctx.step('offer', () => streamOffer(ctx, wish))
    say(ctx, offer, 'asking')

    const isApproved = await ctx.waitFor<boolean>('approval', { timeout: approvalMs })
    if (!isApproved) return say(ctx, 'I have ordered nothing.', 'idle')
    say(ctx, 'Paying…', 'working')

    const charge = await ctx.step('pay', ({ key }) => post(ctx, '/charges', key, offer))
    try {
      const parcel = await ctx.step('ship', ({ key }) => post(ctx, '/parcels', key, charge))
      say(ctx, `Paid with ${charge}, and shipped as ${parcel}.`, 'idle')
    } catch {
      await ctx.step('refund', ({ key }) => post(ctx, '/refunds', key, charge), { cancellable: false })
      say(ctx, 'I could not ship it, so I have refunded you.', 'idle')
    }
  } catch (error) {
    if (!hasCode(error, 'actors.run_cancelled')) throw error
    say(ctx, 'Stopped.', 'idle')
  }
}

export const Assistant = defineActor({
  name: 'assistant',
  types: {} as Types,
  state: (): Chat => ({ lines: [], status: 'idle' }),
  internal: ['order'],
  timeout: 120_000,
  inputs: { ask: [v.pipe(v.string(), v.maxLength(1000))], decide: [v.boolean()] },
  onDeadLetter: (ctx) => say(ctx, 'Something went wrong. We are looking into it.', 'idle'),
  methods: {
    order,
    read: (ctx) => ctx.state,
    ask(ctx, wish: string) {
      if (ctx.state.status !== 'idle') throw new PublicError('One order at a time, please.')
      ctx.state.lines.push({ from: 'you', text: wish })
      say(ctx, 'Let me see.', 'working')
      // A new order forgets one that has failed, which the dead letter has reported.
      ctx.start('order', { args: [wish], replace: true })
    },
    decide(ctx, isApproved: boolean) {
      if (ctx.state.status === 'asking') ctx.notify('order', 'approval', isApproved)
    },
    stop(ctx) {
      if (ctx.runs().some(({ step }) => step?.name === 'offer')) ctx.cancelRun('order')
    },
  },
})

function say(ctx: Context, text: string, status: Chat['status']): void {
  ctx.state.lines = [...ctx.state.lines, { from: 'assistant' as const, text }].slice(-linesMax)
  ctx.state.status = status
  ctx.emit('changed', ctx.state)
}

async function streamOffer(ctx: Context, wish: string): Promise<string> {
  const response = await fetch(`${provider}/answers`, { method: 'POST', body: wish, signal: ctx.signal })
  if (!response.ok) throw new Error(`the model answered ${response.status}`)
  let offer = ''
  for await (const words of response.body!.pipeThrough(new TextDecoderStream())) {
    ctx.stream(words)
    offer += words
  }
  return offer
}

async function post(ctx: Context, path: string, key: string, body: string): Promise<string> {
  const request = { method: 'POST', headers: { 'idempotency-key': key }, body, signal: ctx.signal }
  const response = await fetch(provider + path, request)
  if (response.ok) return response.text()
  throw new (response.status < 500 ? TerminalError : Error)(`${path} answered ${response.status}`)
}
