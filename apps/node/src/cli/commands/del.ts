/** `orbit del`: deletes keys. */

import { bytesFromText, jsonFromBytes } from '@orbitkv/transfer/basics'
import { thousands } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { withTarget } from '../open-target.ts'
import { encodingOf, isForRecords } from '../range-flags.ts'

export async function del(context: Context): Promise<number> {
  const { args, output, json } = context
  if (isForRecords(args)) return (await import('./records/run.ts')).deleteRecords(context)
  const encoding = encodingOf(args)
  const keys = args.operands.map(({ text }) => bytesFromText(text, encoding, 'KEY'))
  const deleted = await withTarget(context, 'change', (target) => target.delete(keys))
  const count = deleted.filter(Boolean).length
  if (json) {
    await output.json({
      deleted: count,
      keys: keys.map((key, index) => ({ key: jsonFromBytes(key), deleted: deleted[index] })),
    })
  } else {
    await output.lines([`deleted ${thousands(count)} of ${thousands(keys.length)}`])
  }
  return exitCodes.ok.code
}
