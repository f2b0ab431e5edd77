/** Describes stored runs, for `ctx.runs`, `inspect` and `runs.get`. */

import { storedAsJson } from '../api/codec.ts'
import type { FoundRun, RunInfo, StepInfo } from '../api/types.ts'
import type { ActorAddress } from '../storage/keys.ts'
import type { Records, Run, Stored } from '../storage/records.ts'
import { isCancelledEarly } from './run-states.ts'

const previewChars = 200

/** The first `runsMax` runs of an actor by id, each with its latest `stepsMax` steps. */
export function describeRuns(records: Records, address: ActorAddress, runsMax: number, stepsMax: number): RunInfo[] {
  const runs = Array.from(records.range('runs', { ...address.range(), limit: runsMax }), ({ key, header }) => ({
    key,
    header,
  }))
  return runs
    .filter(({ header }) => !isCancelledEarly(header))
    .map(({ key, header }) =>
      describeRun(records, address, key.toString('utf8', address.prefix.length), header, stepsMax),
    )
}

export function describeRun(records: Records, address: ActorAddress, id: string, run: Run, stepsMax: number): RunInfo {
  const { method, version, startedAt, stepCount, failure } = run
  const { lt } = address.range(`${id}\0`)
  const gte = address.key(`${id}\0`, Math.max(0, stepCount - stepsMax))
  const steps = Array.from(records.range('steps', { gte, lt }), describeStep)
  const step = steps.at(-1)
  const status = run.listedAs ?? (step?.status === 'waiting' ? 'waiting' : 'running')
  return {
    id,
    method,
    version,
    status: failure ? 'failed' : status,
    startedAt,
    stepCount,
    step,
    error: failure?.message,
    steps,
  }
}

/** Describes an unfinished or a finished run, with its result as text. */
export function findRun(
  records: Records,
  address: ActorAddress,
  id: string,
  table: 'runs' | 'finishedRuns',
  stepsMax: number,
): (FoundRun & { readonly result: string }) | undefined {
  const stored = records.get(table, address.key(id))
  if (stored === undefined) return undefined
  const { header, text } = stored
  const name = { type: address.type, actor: address.id, id }
  if ('steps' in header) return { ...name, ...header, step: header.steps.at(-1), result: text }
  return { ...name, ...describeRun(records, address, id, header, stepsMax), result: '' }
}

function describeStep({ header, text }: Stored<'steps'>): StepInfo {
  const { kind, name, status, attempts, startedAt, endedAt, until, error } = header
  const preview = storedAsJson(text).slice(0, previewChars)
  return { kind, name, status, attempts, startedAt, endedAt, until, error: error?.message, preview }
}
