/** `orbit put`: stores a value from the command line or from standard input. */

import { valueBytesMaxMax } from '@orbitkv/engine'
import { bytesFromText, jsonFromBytes } from '@orbitkv/transfer/basics'
import { cliErrors } from '../../errors.ts'
import { shortText } from '../../text.ts'
import type { Context } from '../context.ts'
import { exitCodes } from '../exit-codes.ts'
import { withTarget } from '../open-target.ts'
import { encodingOf, isForRecords } from '../range-flags.ts'

export async function put(context: Context): Promise<number> {
  const { args, output, json } = context
  const given = args.operands[1]
  const fromInput = given?.text === '-' && !given.literal
  if (isForRecords(args))
    return (await import('./records/run.ts')).putRecord(context, fromInput ? await readAll(context.input) : undefined)
  const encoding = encodingOf(args)
  const key = bytesFromText(args.operand(0) as string, encoding, 'KEY')
  const value = fromInput ? await readAll(context.input) : bytesFromText(args.operand(1) as string, encoding, 'VALUE')
  const revision = await withTarget(context, 'create', (target) => target.put(key, value, args.number('ttl')))
  if (json)
    await output.json({ key: jsonFromBytes(key), bytes: value.length, ...(revision === undefined ? {} : { revision }) })
  else await output.lines([`stored ${shortText(key)}`])
  return exitCodes.ok.code
}

/** Reads all of standard input, up to the maximum value size. */
async function readAll(input: AsyncIterable<Uint8Array>): Promise<Uint8Array> {
  const chunks: Uint8Array[] = []
  let bytes = 0
  for await (const chunk of input) {
    chunks.push(chunk)
    bytes += chunk.length
    if (bytes > valueBytesMaxMax) throw cliErrors.input_too_large({ bytesMax: valueBytesMaxMax })
  }
  return Buffer.concat(chunks)
}
