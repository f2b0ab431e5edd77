/** Says why an attempt waits: who holds its actor, what that method awaits and until when, and how it could let go. */

import { childSignal } from '../journal-types.ts'
import { labelOf } from '../protocol.ts'
import type { Step } from '../storage/records.ts'
import type { Attempt } from './attempt.ts'
import { letsGo } from './unfinished.ts'

const bySignal = 'send that work to another actor with ctx.send, and await its answer with ctx.waitFor'
const timeOf = (ms: number): string => new Date(ms).toISOString()

export function reasonOfWait(attempt: Attempt): string {
  const { mailbox, environment } = attempt.activation
  const { holder, unfinished } = mailbox
  const { by } = mailbox.decide(attempt)
  if (by === undefined) return 'its type has as many calls in progress as its concurrency allows'
  const method = by.method ?? (holder?.job.run && unfinished?.runs.get(holder.runId))
  const turn = method === undefined || method.id === holder?.runId ? holder?.turn : undefined
  const leftMs = turn && turn.timeoutMs - turn.runningMs(environment.shard.clock.monotonic())
  const limit = leftMs === undefined ? '' : `, until ${timeOf(environment.owner.now() + leftMs)} at the latest`
  const name = method?.name ?? turn?.method
  if (name === undefined) return 'earlier calls come first'
  const open = method?.open.filter(({ status }) => status === 'waiting' || status === 'running') ?? []
  const entry = open.find((step) => !letsGo(method!.header!, step)) ?? open.at(0)
  const callee = turn?.callees.at(0)
  const own = callee ? `awaits a call of ${labelOf(callee)}` : turn ? 'runs its own code' : 'comes first'
  const [what, remedy] = entry ? describeEntry(entry, limit) : [own + limit, bySignal]
  const who = method?.header ? `${name} (run ${method.id})` : name
  if (by.kind === 'exclusive') return `${who} ${what}; to let this call in, take one of the two out of exclusive`
  if (by.isSameMethod) {
    return `${who} ${what}, and a method does not overlap itself; to have several, begin each with ctx.start under its own id`
  }
  return `${who} holds the actor, and ${what}; to let go, ${remedy}`
}

function describeEntry({ kind, name, status, until }: Step, limit: string): [what: string, remedy: string] {
  const end = until === undefined ? '' : ` until ${timeOf(until)}`
  if (kind === 'sleep') return [`sleeps${end}`, bySignal]
  if (kind === 'step' && status === 'waiting' && end !== '') {
    return [`waits${end} to retry step ${name}`, 'give the step attempts: 1, and repeat it in a loop with ctx.sleep']
  }
  if (kind === 'step') return [`is in step ${name}${limit}`, bySignal]
  const child = name.slice(childSignal.length).replace(/ \(\S+\)$/, '')
  if (name.startsWith(childSignal)) return [`awaits its child ${child} for as long as that takes`, bySignal]
  return [`waits for signal ${name}${end || ' without a timeout'}`, bySignal]
}
