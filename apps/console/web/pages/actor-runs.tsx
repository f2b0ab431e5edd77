/** The runs of an actor: their steps and what they wait for, with buttons that retry or cancel them. */

import { useState } from 'preact/hooks'
import { type ApiError, api } from '../api.ts'
import { Badge, Card, Facts, Problem, Table } from '../components/parts.tsx'
import { dateTime } from '../format.ts'
import { onActor, useRights } from '../rights.tsx'

interface Step {
  readonly kind: 'step' | 'sleep' | 'signal'
  readonly name: string
  readonly status: string
  readonly attempts: number
  readonly startedAt: number
  readonly until?: number
  readonly error?: string
  readonly preview: string
}

export interface Run {
  readonly id: string
  readonly method: string
  readonly version: number
  readonly status: string
  readonly stepCount: number
  readonly step?: Step
  readonly steps: readonly Step[]
  readonly error?: string
  readonly endedAt?: number
  readonly result?: unknown
  readonly heldBy?: { readonly method: string; readonly run?: string }
}

const resultCharsMax = 2000

export interface ActorName {
  readonly type: string
  readonly id: string
}

export function runPath({ type, id }: ActorName, run: string): string {
  return `v1/runs/${[type, id, run].map(encodeURIComponent).join('/')}`
}

export function ActorRun({ run, actor, onChanged }: { run: Run; actor: ActorName; onChanged(): void }) {
  const mayChange = useRights(...['orbit.actor', 'del'].map((one) => onActor(one, actor.type, actor.id))).every(Boolean)
  const [error, setError] = useState<ApiError | undefined>(undefined)
  const { id, method, version, status, stepCount, steps } = run
  const removal = status === 'failed' ? 'Delete' : 'Cancel'
  const change = (action: 'retry' | 'force-retry' | 'cancel'): void => {
    if (action === 'cancel' && !confirm(`${removal} the run ${id}?`)) return
    void api(`${runPath(actor, id)}/${action}`, {})
      .then(() => setError(undefined), setError)
      .finally(onChanged)
  }
  const aside = (
    <span class="row">
      <Badge state={status} />
      {status === 'failed' && mayChange && (
        <button type="button" class="small" onClick={() => change('retry')}>
          Retry
        </button>
      )}
      {status === 'failed' && error?.code === 'actors.stale_retry' && (
        <button type="button" class="small danger" onClick={() => change('force-retry')}>
          Retry anyway
        </button>
      )}
      {run.endedAt === undefined && mayChange && (
        <button type="button" class="small danger" onClick={() => change('cancel')}>
          {removal}
        </button>
      )}
    </span>
  )
  const progress =
    run.endedAt === undefined
      ? { 'Waits for': waitOf(run), ...holderFact(run.heldBy, id) }
      : { Ended: dateTime(run.endedAt), Result: JSON.stringify(run.result)?.slice(0, resultCharsMax) ?? '–' }
  const rows = steps.map((step, index) => [
    `${stepCount - steps.length + index + 1}. ${step.kind === 'step' ? step.name : `${step.kind} ${step.name}`}`,
    <Badge key="status" state={step.status} />,
    dateTime(step.startedAt),
    step.error === undefined ? step.preview : `attempt ${step.attempts || 1}: ${step.error}`,
  ])
  return (
    <Card title={`Run ${id}`} aside={aside}>
      <Problem error={error} />
      {run.error !== undefined && <p class="notice warn">{run.error}</p>}
      <Facts items={{ Method: method, Version: version, ...progress }} />
      {rows.length > 0 && <Table label={`Steps of ${id}`} head={['Step', 'Status', 'Started', 'Result']} rows={rows} />}
    </Card>
  )
}

export function holderFact(holder: Run['heldBy'], shownRun?: string): Record<string, string> {
  if (holder === undefined) return {}
  const { method, run } = holder
  return { 'Actor held by': run === undefined ? method : run === shownRun ? 'this run' : `${method} (run ${run})` }
}

export function waitOf({ id, status, step, heldBy }: Run): string {
  if (heldBy !== undefined && heldBy.run !== id) return 'earlier exclusive methods'
  if (status !== 'waiting' || step?.status !== 'waiting') return '–'
  const what = {
    step: `the next attempt of ${step.name}`,
    sleep: 'the end of a sleep',
    signal: `the signal ${step.name}`,
  }
  return what[step.kind] + (step.until === undefined ? '' : `, until ${dateTime(step.until)}`)
}
