/** Parses the range and encoding flags shared by scan and export. */

import { hasCode, messageOf } from '@orbitkv/base'
import { bytesFromText, type Encoding } from '@orbitkv/transfer/basics'
import type { ScanRange } from '@orbitkv/transfer/targets'
import { cliErrors } from '../errors.ts'
import type { Arguments } from './args/parse.ts'

const bounds = ['gt', 'gte', 'lt', 'lte'] as const

/** Parses the range flags. Throws `cli.flags_conflict` for a prefix with bounds, or two bounds at the same end. */
export function rangeOf(args: Arguments, encoding: Encoding): ScanRange {
  const given = bounds.filter((name) => args.text(name) !== undefined)
  const conflict =
    args.text('prefix') !== undefined && given[0] !== undefined ? (['prefix', given[0]] as const) : sameEnd(given)
  if (conflict !== undefined) throw cliErrors.flags_conflict({ first: `--${conflict[0]}`, second: `--${conflict[1]}` })
  const range: {
    prefix?: Uint8Array
    gt?: Uint8Array
    gte?: Uint8Array
    lt?: Uint8Array
    lte?: Uint8Array
    limit?: number
  } = {}
  for (const name of ['prefix', ...bounds] as const) {
    const text = args.text(name)
    if (text !== undefined) range[name] = bytesFromText(text, encoding, `--${name}`)
  }
  const limit = args.number('limit')
  if (limit !== undefined) range.limit = limit
  return range
}

function sameEnd(given: readonly string[]): readonly [string, string] | undefined {
  if (given.includes('gt') && given.includes('gte')) return ['gt', 'gte']
  return given.includes('lt') && given.includes('lte') ? ['lt', 'lte'] : undefined
}

/** Whether a command has --keyspace. Without it, the flags that only records have are refused. */
export function isForRecords(args: Arguments): boolean {
  if (args.text('keyspace') !== undefined) return true
  const stray = args.command.flags.find(({ name }) => ['index', 'if-revision'].includes(name) && args.typed(name))
  if (stray !== undefined) throw cliErrors.flag_not_here({ flag: `--${stray.name}`, what: 'keys outside a --keyspace' })
  return false
}

/** The encoding selected by --hex or --base64. */
export function encodingOf(args: Arguments): Encoding {
  if (args.on('hex') && args.on('base64')) throw cliErrors.flags_conflict({ first: '--hex', second: '--base64' })
  if (args.on('hex')) return 'hex'
  return args.on('base64') ? 'base64' : 'text'
}

/** Reads typed text. If it does not fit its keyspace, the error says `what` it was. */
export async function naming<Result>(what: string, read: () => Promise<Result>): Promise<Result> {
  try {
    return await read()
  } catch (error) {
    if (!['codecs.cannot_encode', 'store.bad_range', 'cli.wrong_type'].some((code) => hasCode(error, code))) throw error
    throw cliErrors.misfit({ what, problem: messageOf(error) }, error)
  }
}
