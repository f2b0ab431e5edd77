/** `orbit scan`: prints entries in key order, one per line. */

import { jsonFromBytes, textFromBytes } from '@orbitkv/transfer/basics'
import { ServerTarget } from '@orbitkv/transfer/targets'
import { counted } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { withTarget } from '../open-target.ts'
import { encodingOf, isForRecords, rangeOf } from '../range-flags.ts'

export async function scan(context: Context): Promise<number> {
  const { args, output, notes, json } = context
  if (isForRecords(args)) return (await import('./records/run.ts')).scanRecords(context)
  const encoding = encodingOf(args)
  const keysOnly = args.on('keys-only')
  const range = { ...rangeOf(args, encoding), reverse: args.on('reverse'), keysOnly }
  await withTarget(context, 'read', async (target) => {
    if (target instanceof ServerTarget) target.onPartial = (note) => notes.line(json ? JSON.stringify({ note }) : note)
    for await (const page of target.pages(range)) {
      for (const { key, value } of page) {
        const line = json
          ? JSON.stringify({ key: jsonFromBytes(key), ...(keysOnly ? {} : { value: jsonFromBytes(value) }) })
          : keysOnly
            ? textFromBytes(key, encoding)
            : `${textFromBytes(key, encoding)}\t${textFromBytes(value, encoding)}`
        if (output.add(`${line}\n`)) await output.flush()
      }
    }
    await output.flush()
    if (target.keysLeftOut > 0 && !json)
      notes.line(`${counted(target.keysLeftOut, 'key')} without a plain value skipped`)
  })
  return exitCodes.ok.code
}
