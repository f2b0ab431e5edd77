/** `orbit reset-time`: sets the time of a data directory's stores back to the system clock, after a clock that was ahead. */

import { second } from '@orbitkv/base'
import { retryCold } from '@orbitkv/engine'
import type { Store } from 'orbitkv'
import { readDirectory } from '../../../directory/stores.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { eachStore } from '../../open-target.ts'
import { checkOutdatedStore } from '../../outdated-store.ts'

export async function resetTime(context: Context): Promise<number> {
  const { output, json, clock } = context
  checkOutdatedStore(context)
  const directory = await readDirectory(context.config)
  const { path } = directory
  const reset = async ({ owner }: Store): Promise<number> => {
    owner.beginTurn()
    const aheadMs = owner.now() - clock.now()
    // A reset drops the history, which so small a lead is not worth.
    if (aheadMs < second) return 0
    while (!(await retryCold(() => owner.resetTime()))) await clock.turn()
    return aheadMs
  }
  const aheadMs = Math.max(...(await eachStore(context, directory, 'change', reset)))
  const result = aheadMs === 0 ? 'is not ahead' : `was set back by ${Math.round(aheadMs / second)} s`
  await (json ? output.json({ path, aheadMs }) : output.lines([`the time of ${path} ${result}`]))
  return exitCodes.ok.code
}
