/** Applies a method's `ctx.start`, `ctx.notify` and `ctx.cancelRun`. */

import { actorErrors } from '../api/errors.ts'
import type { RunChange } from '../code.ts'
import type { HostedType } from '../hosted-type.ts'
import { labelOf } from '../protocol.ts'
import type { Batch } from '../storage/batch.ts'
import type { ActorAddress } from '../storage/keys.ts'
import { type Environment, hasFormat6 } from './environment.ts'
import { StoredRun } from './stored-run.ts'

export function changeRuns(
  environment: Environment,
  batch: Batch,
  address: ActorAddress,
  { version }: HostedType,
  changes: readonly RunChange[],
): void {
  const cancelled = new Set<StoredRun | undefined>()
  let stopped: string | undefined
  for (const change of changes) {
    if (change.kind === 'start' && StoredRun.cancelsRestart(batch, address, change.run)) stopped = change.run
    if (change.run === stopped) continue
    const run = StoredRun.find(environment, batch, address, change.run)
    const details = { actor: labelOf(address), run: change.run }
    if (change.kind === 'start') {
      const { method, args, replace } = change
      if (!replace && run?.header.failure) throw actorErrors.run_failed(details)
      const mayCompensate = cancelled.delete(run) && run && !run.header.failure && !run.isCancelledEarly
      if (mayCompensate && hasFormat6(environment.shard.router))
        run.update({ successor: { method, version, args, sequence: batch.nextSequence() } })
      else StoredRun.start(environment, batch, address, change.run, { method, version, args })
    } else if (change.kind === 'cancel') {
      run?.cancel(true)
      cancelled.add(run)
    } else if (run !== undefined) run.signal(change.name, change.value)
    else throw actorErrors.no_such_run(details)
  }
}
