/** `orbit orders`: dispatches to the action. */

import { cliErrors } from '../../../errors.ts'
import type { Context } from '../../context.ts'
import { depth } from './depth.ts'
import { manage } from './manage.ts'
import { repairArchive } from './repair-archive.ts'
import { replay } from './replay.ts'

/** The maximum number of operands after each action. The default is 0. */
const operandsMax: Readonly<Record<string, number>> = {
  replay: 1,
  'repair-archive': 1,
  configure: Number.POSITIVE_INFINITY,
}

export function orders(context: Context): Promise<number> {
  const [action = '', ...operands] = context.args.operands.map(({ text }) => text)
  const extra = operands[operandsMax[action] ?? 0]
  if (extra !== undefined) throw cliErrors.extra_argument({ command: 'orders', given: extra })
  if (action === 'depth') return depth(context)
  if (action === 'repair-archive') {
    if (!operands[0]) throw cliErrors.missing_argument({ command: 'orders', argument: 'ARCHIVE' })
    return repairArchive(context, operands[0])
  }
  if (context.args.on('dry-run')) throw cliErrors.flags_conflict({ first: action, second: '--dry-run' })
  if (action !== 'replay') return manage(context, action, operands)
  if (operands[0] === undefined) throw cliErrors.missing_argument({ command: 'orders', argument: 'FILE' })
  return replay(context, operands[0])
}
