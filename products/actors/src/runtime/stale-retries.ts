/**
 * A retry replays what its run has read, so it does not repeat a check such as "is this paid already?". Unless it is forced, it is
 * refused where it could repeat or contradict other work.
 */
import type { OrbitError } from '@orbitkv/base'
import { actorErrors } from '../api/errors.ts'
import { digest } from '../digest.ts'
import { labelOf } from '../protocol.ts'
import { keysOfRead } from '../runner/read-names.ts'
import { readJournal } from '../storage/journal.ts'
import { readKeys } from './actor-keys.ts'
import type { StoredRun } from './stored-run.ts'

const readsMax = 100
/** So many of the largest values still fit a listing. */
const listedKeysMax = 50

/** Call it when the run fails. Returns undefined if a retry would replay nothing. */
export function digestOfReads({ environment: { records }, address, id, header }: StoredRun): string | undefined {
  if (header.stepCount === 0) return undefined
  const { observations } = readJournal(records, address, id, header)
  const names = new Set(observations.flatMap((one) => (one.kind === 'read' ? one.name : [])))
  const reads = [...names].flatMap((name) => keysOfRead(name) ?? []).slice(0, readsMax)
  const values = reads.map((read) => {
    const limited = typeof read === 'string' ? read : { ...read, limit: Math.min(read.limit, listedKeysMax) }
    return digest(JSON.stringify(readKeys(records, address, limited)))
  })
  return digest(`${values} ${records.get('states', address.prefix)?.text}`)
}

/** Returns the reason to refuse the retry of a failed run. */
export function refusalOfRetry(run: StoredRun): OrbitError | undefined {
  const steps = run.entries.with('failed').flatMap(([, step]) => (step.kind === 'step' && !step.isSpent ? step : []))
  const doubted = steps.find(({ isOnce, error }) => isOnce && error?.details?.isInDoubt)
  if (doubted !== undefined)
    return refusal(run, `its step ${doubted.name} runs at most once, and may have taken effect`)
  // The journal cannot tell a call that undoes earlier work from one that only reports the failure.
  if (run.phase === 'active' && steps.length > 0 && run.header.sent?.length) {
    return refusal(run, `a call followed its failed step ${steps[0].name}, and may have undone earlier work`)
  }
  return refusalForReads(run)
}

/** Call it again at the first turn of the retry, since the methods that were queued before it may make changes too. */
export function refusalForReads(run: StoredRun): OrbitError | undefined {
  const { readsAtFailure } = run.header
  if (run.phase !== 'active' || digestOfReads(run) === readsAtFailure) return undefined
  if (readsAtFailure === undefined) return refusal(run, 'it has no record of the state in which it failed')
  return refusal(run, 'the state or keys that it had read have changed since it failed')
}

function refusal({ address, id }: StoredRun, reason: string): OrbitError {
  return actorErrors.stale_retry({ actor: labelOf(address), run: id, reason })
}
