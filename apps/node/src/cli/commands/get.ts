/** `orbit get`: prints the value of a key. */

import { bytesFromText, jsonFromBytes, textFromBytes } from '@orbitkv/transfer/basics'
import { cliErrors } from '../../errors.ts'
import { shortText } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { withTarget } from '../open-target.ts'
import { encodingOf, isForRecords } from '../range-flags.ts'

export async function get(context: Context): Promise<number> {
  const { args, output, json } = context
  if (isForRecords(args)) return (await import('./records/run.ts')).getRecord(context)
  const encoding = encodingOf(args)
  const key = bytesFromText(args.operand(0) as string, encoding, 'KEY')
  const value = await withTarget(context, 'read', (target) => target.get(key))
  if (json) {
    await output.json({
      key: jsonFromBytes(key),
      found: value !== undefined,
      ...(value === undefined ? {} : { value: jsonFromBytes(value) }),
    })
    return value === undefined ? exitCodes.notFound.code : exitCodes.ok.code
  }
  if (value === undefined) throw cliErrors.not_found({ key: shortText(key) })
  if (args.on('raw') || (encoding === 'text' && !output.isTerminal)) await output.bytes(value)
  else await output.lines([textFromBytes(value, encoding, true)])
  return exitCodes.ok.code
}
