/** Parses the cursor and the options of the SCAN family. */

import { compileGlob, type Glob } from '@orbitkv/bytes'
import { CommandError, syntaxError } from '../protocol/command-error.ts'
import type { Call } from './command.ts'
import { numberAt } from './read-arguments.ts'

export function readCursor(call: Call, index: number): number {
  const text = call.arguments.text(index)
  if (text === '') return 0
  if (!/^[+-]?\d+$/.test(text) || BigInt(text) > 2n ** 64n - 1n) throw new CommandError('ERR invalid cursor')
  return Number(text)
}

export interface ScanOptions {
  count: number
  glob: Glob | undefined
  type: string | undefined
}

/** The number of keys or elements that a scan examines without COUNT, as in Redis. */
const scanCountDefault = 10

export function readScanOptions(call: Call, first: number, allowsType: boolean): ScanOptions {
  const { arguments: args } = call
  const options: ScanOptions = { count: scanCountDefault, glob: undefined, type: undefined }
  for (let index = first; index < args.count; index += 2) {
    if (index + 1 === args.count) throw new CommandError(syntaxError)
    if (args.is(index, 'COUNT')) {
      options.count = numberAt(call, index + 1)
      if (options.count < 1) throw new CommandError(syntaxError)
    } else if (args.is(index, 'MATCH')) options.glob = compileGlob(args.copy(index + 1))
    else if (allowsType && args.is(index, 'TYPE')) options.type = args.text(index + 1).toLowerCase()
    else throw new CommandError(syntaxError)
  }
  return options
}
