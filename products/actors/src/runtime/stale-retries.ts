/**
 * A retry replays what its run has read, so it does not repeat a check such as "is this paid already?". This reports the retry of a
 * strict run if other calls have changed the state, or the keys that it has read, since it failed.
 */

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
  if (header.rules !== 'strict' || header.stepCount === 0) return undefined
  const { observations } = readJournal(records, address, id, header)
  const names = new Set(observations.flatMap((one) => (one.kind === 'read' ? one.name : [])))
  const reads = [...names].flatMap((name) => keysOfRead(name) ?? []).slice(0, readsMax)
  const values = reads.map((read) => {
    const limited = typeof read === 'string' ? read : { ...read, limit: Math.min(read.limit, listedKeysMax) }
    return digest(JSON.stringify(readKeys(records, address, limited)))
  })
  return digest(`${values} ${records.get('states', address.prefix)?.text}`)
}

/** Call it at the first turn after a retry, since the runs that were queued before this one may make such changes too. */
export function checkRetry(run: StoredRun): void {
  if (run.phase === 'active' && digestOfReads(run) !== run.header.readsAtFailure) {
    run.report(actorErrors.stale_retry({ actor: labelOf(run.address), run: run.id }))
  }
  run.update({ readsAtFailure: undefined })
}
