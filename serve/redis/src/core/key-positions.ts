/** Finds a command's keys among its arguments, for permissions, routing and COMMAND GETKEYS. */

import type { Arguments } from '../protocol/arguments.ts'
import { parseInteger } from '../protocol/numbers.ts'
import type { KeySpec } from './command.ts'

/**
 * Calls `add` with the argument index of each key of a spec. The command's name is argument `offset`. The result is
 * `malformed` for arguments that the command itself will reject, and `any` if only running it would reveal its keys.
 */
export function findKeys(
  spec: KeySpec,
  args: Arguments,
  offset: number,
  add: (index: number) => void,
): 'found' | 'malformed' | 'any' {
  const { count } = args
  if ('first' in spec) {
    const last = spec.last < 0 ? count + spec.last : Math.min(offset + spec.last, count - 1)
    for (let index = offset + spec.first; index <= last; index += spec.step) add(index)
  } else if ('keyword' in spec) {
    const at = keywordAt(spec.keyword, args, offset)
    if (at >= count) return 'malformed'
    const last = at + Math.floor((count - at - 1) / spec.parts)
    for (let index = at + 1; index <= last; index++) add(index)
  } else if ('countedAt' in spec) {
    const at = offset + spec.countedAt
    const keyCount = at < count ? parseInteger(args.bytes, args.start(at), args.end(at)) : undefined
    if (typeof keyCount !== 'number' || keyCount < 1 || at + keyCount >= count) return 'malformed'
    for (let index = at + 1; index <= at + keyCount; index++) add(index)
  } else {
    const indexes = spec.find?.(args, offset) ?? 'any'
    if (indexes === 'any') return 'any'
    for (const index of indexes) add(offset + index)
  }
  return 'found'
}

/**
 * Finds a keyword, such as STREAMS. It searches from the first argument, because options may come in any order, and skips
 * the two names after GROUP, which could equal the keyword.
 */
function keywordAt(keyword: string, args: Arguments, offset: number): number {
  let index = offset + 1
  while (index < args.count && !args.is(index, keyword)) index += args.is(index, 'GROUP') ? 3 : 1
  return index
}
