/** The actions of `orbit actors` on one run. */

import { type ActorsWithRuns, actorErrors, type RunName, type RunSummary, type StepInfo } from '@orbitkv/actors/api'
import type { Context } from '../../context.ts'
import { type Action, type Outcome, parseArgument, required, tableOf } from './action.ts'

export async function showRun(context: Context, remote: ActorsWithRuns): Promise<Outcome> {
  const run = await remote.runs.get(nameOf(context))
  if (run === undefined) throw actorErrors.bad_argument({ name: 'RUN', expected: 'an id listed by inspect' })
  const rows = run.steps.map((step) => [
    labelOf(step),
    step.status,
    step.attempts,
    timeOf(step.startedAt),
    step.error ?? step.preview,
  ])
  const head = ['STEP', 'STATUS', 'FAILURES', 'STARTED', 'RESULT']
  return { document: { run }, lines: [...tableOf([[summaryOf(run)]]), ...tableOf([head, ...rows])] }
}

export function changeRun(how: 'cancel' | 'retry' | 'signal'): Action {
  return async (context, { runs }) => {
    const run = nameOf(context)
    const value = context.args.operand(5)
    const found = await (how === 'signal'
      ? runs.signal(run, required(context, 'TYPE', 'ID', 'RUN', 'NAME')[3], value && parseArgument(value))
      : runs[how](run))
    const expected = `the id of ${how === 'retry' ? 'a failed' : 'an unfinished'} run, as listed by inspect`
    if (!found) throw actorErrors.bad_argument({ name: 'RUN', expected })
    return { document: { found }, lines: [{ cancel: 'cancelled', retry: 'retrying', signal: 'signalled' }[how]] }
  }
}

export function summaryOf({ id, method, status, step, error }: RunSummary): string {
  if (error !== undefined || step === undefined) return `${id}: ${method}, ${status}${error ? `: ${error}` : ''}`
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
