/** The actions of `orbit actors` on runs. */

import {
  type ActorsWithRuns,
  actorErrors,
  type FoundRun,
  packBytes,
  type RunName,
  type RunStatus,
  runsOf,
  type StepInfo,
} from '@orbitkv/actors/api'
import type { Context } from '../../context.ts'
import { type Action, type Outcome, parseArgument, printable, required, tableOf } from './action.ts'

type ShownRun = Omit<FoundRun, 'type' | 'actor'>

const runsPerPageMax = 1000

export async function findRuns(context: Context, remote: ActorsWithRuns): Promise<Outcome> {
  const { args } = context
  const runs = runsOf(remote)
  if (args.operand(2) !== undefined) {
    const { run } = packBytes({ run: await runs.find(nameOf(context)) })
    if (run === undefined) throw actorErrors.bad_argument({ name: 'RUN', expected: 'an id listed by runs' })
    return outcomeOf(run)
  }
  const status = args.text('status') as RunStatus | undefined
  const filter = { type: args.operand(1), status, olderThan: args.number('older-than') }
  const limit = Math.min(args.number('limit') ?? 100, runsPerPageMax)
  const page = await runs.list({ ...filter, limit, cursor: args.text('after') })
  const counts = await runs.count(filter)
  const rows = page.runs.map((run) => [run.type, run.actor, timeOf(run.startedAt), summaryOf(run)])
  const totals = Object.entries(counts).flatMap(([name, count]) => (count === 0 ? [] : `${count} ${name}`))
  const more = page.cursor === undefined ? [] : [`more results: continue with --after ${page.cursor}`]
  const lines = [...tableOf([['TYPE', 'ID', 'STARTED', 'RUN'], ...rows]), totals.join(', ') || 'no runs', ...more]
  return { document: { ...page, counts }, lines }
}

export async function showRun(context: Context, remote: ActorsWithRuns): Promise<Outcome> {
  const run = await remote.runs.get(nameOf(context))
  if (run === undefined) throw actorErrors.bad_argument({ name: 'RUN', expected: 'an id listed by inspect' })
  return outcomeOf(run)
}

function outcomeOf(run: ShownRun): Outcome {
  const rows = run.steps.map((step) => [
    labelOf(step),
    step.status,
    step.attempts,
    timeOf(step.startedAt),
    step.error ?? step.preview,
  ])
  const head = ['STEP', 'STATUS', 'FAILURES', 'STARTED', 'RESULT']
  const result = run.result === undefined ? [] : [printable(`result: ${JSON.stringify(run.result)}`)]
  return { document: { run }, lines: [...tableOf([[summaryOf(run)]]), ...tableOf([head, ...rows]), ...result] }
}

export function changeRun(how: 'cancel' | 'retry' | 'signal'): Action {
  return async (context, { runs }) => {
    const run = nameOf(context)
    const value = context.args.operand(5)
    const found = await (how === 'signal'
      ? runs.signal(
          run,
          required(context, 'TYPE', 'ID', 'RUN', 'NAME')[3],
          value === undefined || (value && parseArgument(value)),
        )
      : how === 'retry'
        ? runs.retry(run, { force: context.args.on('force') })
        : runs.cancel(run))
    const expected = `the id of ${how === 'retry' ? 'a failed' : 'an unfinished'} run, as listed by inspect`
    if (!found) throw actorErrors.bad_argument({ name: 'RUN', expected })
    return { document: { found }, lines: [{ cancel: 'cancelled', retry: 'retrying', signal: 'signalled' }[how]] }
  }
}

export function summaryOf(run: Omit<ShownRun, 'steps'>): string {
  const { id, method, heldBy } = run
  if (heldBy === undefined) return progressOf(run)
  return heldBy.run === id
    ? `${progressOf(run)}; it holds the actor`
    : `${id}: ${method}, queued; the actor is held by ${holderOf(heldBy)}`
}

export function holderOf({ method, run }: NonNullable<ShownRun['heldBy']>): string {
  return run === undefined ? method : `${method} (run ${run})`
}

function progressOf({ id, method, status, step, error }: Omit<ShownRun, 'steps'>): string {
  if (error !== undefined || step === undefined || status === 'done')
    return `${id}: ${method}, ${status}${error ? `: ${error}` : ''}`
  const until = step.status === 'waiting' && step.until !== undefined ? ` until ${timeOf(step.until)}` : ''
  return `${id}: ${method}, ${status} at ${labelOf(step)}${until}`
}

function nameOf(context: Context): RunName {
  const [type, actor, id] = required(context, 'TYPE', 'ID', 'RUN')
  return { type, actor, id }
}

function labelOf({ kind, name }: StepInfo): string {
  return `${kind} ${name}`.trim()
}

function timeOf(ms: number): string {
  return new Date(ms).toISOString()
}
