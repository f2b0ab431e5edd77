/**
 * Expresses a command on keys of several shards as commands on one key each, which give the same reply and notifications.
 * Only commands whose cost must not follow the size of their values are here. The others run on copies of their keys.
 */

import type { Command } from '../core/command.ts'
import { elementsOf, isError, isNull, wordOf } from '../protocol/reply-reader.ts'
import { integer, list, mergeReplies } from './merge.ts'
import type { Words } from './shard-messages.ts'
import { popsFromAnyKey } from './spread.ts'

type RunPiece = (words: Words) => Uint8Array

/** `keys` are argument indexes. Returns undefined, having run nothing, for any other command and for a wrong syntax. */
export function runInPieces(
  command: Command,
  words: Words,
  keys: readonly number[],
  run: RunPiece,
): Uint8Array | undefined {
  const { name, spread } = command
  if (spread?.kind === 'split') {
    const replies = keys.map((key) => run([name, words[key]]))
    return mergeReplies(spread.merge === 'agg_sum' ? 'agg_sum' : 'concatenate', replies, () => 0)
  }
  if (name.startsWith('mset') && words.length % 2 === 1) {
    const exists = name === 'msetnx' ? keys.map((key) => wordOf(run(['exists', words[key]]))) : undefined
    if (exists?.includes('1')) return integer(0)
    const replies = keys.map((key) => run(['set', words[key], words[key + 1]]))
    return exists === undefined ? replies[0] : integer(1)
  }
  if (popsFromAnyKey.has(name) || name.endsWith('mpop')) {
    for (const key of keys) {
      const reply = run(withKeys(command, words, keys, [key]))
      if (!isNull(reply) || key === keys.at(-1)) return reply
    }
  }
  if (name === 'smove') return moveMember(words, run)
  if (command.group === 'list') return moveItem(command, words, run)
  if (command.group === 'stream' && keys[0] + 2 * keys.length === words.length)
    return readStreams(command, words, keys, run)
  return undefined
}

/** Narrows a pop from any of several keys, or a read of several streams, to the keys at `some` of its argument indexes. */
export function withKeys(
  { group, flags }: Command,
  words: Words,
  keys: readonly number[],
  some: readonly number[],
): Words {
  const before = words.slice(0, keys[0])
  const names = some.map((key) => words[key])
  if (group === 'stream') return [...before, ...names, ...some.map((key) => words[key + keys.length])]
  if (flags.includes('movablekeys')) before[before.length - 1] = String(some.length)
  return [...before, ...names, ...words.slice(keys[0] + keys.length)]
}

function moveItem({ name, mayBlock }: Command, words: Words, run: RunPiece): Uint8Array | undefined {
  const [, source, target] = words
  const ends = name.endsWith('lmove') ? `${words[3]} ${words[4]}`.toLowerCase() : 'right left'
  const [, from, to] = /^(left|right) (left|right)$/.exec(ends) ?? []
  if (from === undefined || (mayBlock && !/^\d{1,12}(\.\d+)?$/.test(words.at(-1)!))) return undefined
  const item = run(['lindex', source, from === 'left' ? '0' : '-1'])
  if (isNull(item) || isError(item)) return item
  const pushed = run([`${to[0]}push`, target, wordOf(item)])
  return isError(pushed) ? pushed : run([`${from[0]}pop`, source])
}

function moveMember([, source, target, member]: Words, run: RunPiece): Uint8Array {
  const sizes = [run(['scard', source]), run(['scard', target])]
  if (wordOf(sizes[0]) === '0') return sizes[0]
  const removed = sizes.find(isError) ?? run(['srem', source, member])
  if (wordOf(removed) === '1') run(['sadd', target, member])
  return removed
}

function readStreams(command: Command, words: Words, keys: readonly number[], run: RunPiece): Uint8Array {
  const read = (key: number): Uint8Array => run(withKeys(command, words, keys, [key]))
  // A group must get nothing from the first stream if a later one fails.
  for (const key of command.isWrite ? keys : []) {
    const group = words[words.findIndex((word) => word.toUpperCase() === 'GROUP') + 1]
    const id = words[key + keys.length]
    const isWrongId = id !== '>' && (/^[-+(]/.test(id) || isError(run(['xrange', words[key], id, id, 'COUNT', '1'])))
    if (isWrongId || isError(run(['xpending', words[key], group, '-', '+', '0']))) return read(key)
  }
  const replies = keys.map(read)
  const found = replies.filter((reply) => !isNull(reply))
  return found.find(isError) ?? (found.length === 0 ? replies[0] : list(found[0][0], found.flatMap(elementsOf)))
}
