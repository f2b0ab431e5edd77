/**
 * Merges the replies of several shards or workers, given in the order in which they were asked.
 *
 * If any reply is an error, it is the result, except for `kills`. Replies of a type that the merge does not handle, such as
 * a status, are all equal, so the first is used.
 */

import { assert } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import type { MergeKind } from '../core/spread.ts'
import { elementsOf, integerOf, isError, textOf, wordOf } from '../protocol/reply-reader.ts'
import { mergeInfo } from './merge-info.ts'

/**
 * Merges encoded replies into one. `pick`, which returns a random integer below its argument, is used for the kind
 * `any`. `entriesMax` limits the result for `newest` and `youngest`.
 */
export function mergeReplies(
  kind: MergeKind,
  replies: readonly Uint8Array[],
  pick: (below: number) => number,
  entriesMax = Number.POSITIVE_INFINITY,
): Uint8Array {
  const [first] = replies
  assert(first !== undefined, 'there is at least one reply')
  if (kind === 'kills') return killed(replies, first)
  const failed = replies.find(isError)
  if (failed !== undefined) return failed
  if (!replies.every((reply) => typesOf[kind].includes(reply[0]))) return first
  switch (kind) {
    case 'all_succeeded':
      return first
    case 'agg_sum':
      return integer(replies.reduce((sum, reply) => sum + integerOf(reply), 0))
    case 'agg_min':
      return integer(Math.min(...replies.map(integerOf)))
    case 'agg_logical_and':
      return elementWise(replies, (numbers) => Math.min(...numbers))
    case 'concatenate':
      return list(first[0], replies.flatMap(elementsOf))
    case 'union':
      return union(first[0], replies)
    case 'sum_of_names':
      return sumOfNames(replies)
    case 'texts':
      return joined(first, replies.map(textOf).join(''))
    case 'any':
      return anyOf(replies, pick)
    case 'newest':
      return sorted(replies, entriesMax, (a, b) => numberIn(b, 1) - numberIn(a, 1))
    case 'youngest':
      return sorted(replies, entriesMax, (a, b) => numberIn(a, -3) - numberIn(b, -3))
    case 'info':
      return joined(first, mergeInfo(replies.map(textOf)))
  }
}

export function asStandalone(info: Uint8Array): Uint8Array {
  return isError(info) ? info : joined(info, textOf(info).replace('redis_mode:cluster', 'redis_mode:standalone'))
}

/**
 * Gives INFO the identity of one worker, since cluster clients drop a node whose run ID is that of another. The scope tells a
 * command that reads every key that this port lists only that worker's shards.
 */
export function asWorker(info: Uint8Array, runId: string, port: number): Uint8Array {
  if (isError(info)) return info
  const text = textOf(info)
    .replace(/^orbitkv_shards:/m, 'orbitkv_scope:worker\r\n$&')
    .replace(/^(run_id|master_replid):\w+/gm, `$1:${runId}`)
    .replace(/^tcp_port:\d+/m, `tcp_port:${port}`)
  return joined(info, text)
}

const numbers = [0x3a]
const lists = [0x2a, 0x7e]
const texts = [0x24, 0x3d]
const anything = Array.from({ length: 128 }, (_, type) => type)

/** The RESP type bytes that each kind can merge. */
const typesOf: Readonly<Record<Exclude<MergeKind, 'kills'>, readonly number[]>> = {
  all_succeeded: anything,
  agg_sum: numbers,
  agg_min: numbers,
  agg_logical_and: lists,
  concatenate: lists,
  union: lists,
  sum_of_names: lists,
  texts,
  any: anything,
  newest: lists,
  youngest: lists,
  info: texts,
}

function killed(replies: readonly Uint8Array[], first: Uint8Array): Uint8Array {
  const done = replies.filter((reply) => !isError(reply))
  const [one] = done
  if (one === undefined) return first
  return one[0] === 0x3a ? integer(done.reduce((sum, reply) => sum + integerOf(reply), 0)) : one
}

export function integer(value: number): Uint8Array {
  return encodeText(`:${value}\r\n`)
}

export function list(type: number, elements: readonly Uint8Array[]): Uint8Array {
  return Buffer.concat([
    encodeText(`${String.fromCharCode(type)}${type === 0x25 ? elements.length / 2 : elements.length}\r\n`),
    ...elements,
  ])
}

function elementWise(replies: readonly Uint8Array[], merge: (numbers: number[]) => number): Uint8Array {
  const columns = replies.map((reply) => elementsOf(reply).map(integerOf))
  const merged = (columns[0] ?? []).map((_, index) => merge(columns.map((column) => column[index])))
  return list(0x2a, merged.map(integer))
}

function union(type: number, replies: readonly Uint8Array[]): Uint8Array {
  const found = new Map<string, Uint8Array>()
  for (const element of replies.flatMap(elementsOf)) found.set(Buffer.from(element).toString('latin1'), element)
  return list(type, [...found.values()])
}

function sumOfNames(replies: readonly Uint8Array[]): Uint8Array {
  const [first = [], ...others] = replies.map(elementsOf)
  const merged = first.map((element, index) => {
    if (index % 2 === 0) return element
    return integer(others.reduce((sum, other) => sum + integerOf(other[index]), integerOf(element)))
  })
  return list(0x2a, merged)
}

function anyOf(replies: readonly Uint8Array[], pick: (below: number) => number): Uint8Array {
  const there = replies.filter((reply) => reply[0] === 0x24 && reply[1] !== 0x2d)
  return there.length === 0 ? replies[0] : there[pick(there.length)]
}

/** Sorts the elements of all replies and keeps at most `entriesMax`. */
function sorted(
  replies: readonly Uint8Array[],
  entriesMax: number,
  compare: (a: Uint8Array, b: Uint8Array) => number,
): Uint8Array {
  const entries = replies.flatMap(elementsOf).sort(compare)
  return list(replies[0][0], entries.slice(0, entriesMax))
}

/**
 * Reads an element of an array or map as a number, whether encoded as one or as a string. A negative index counts from the
 * end.
 */
function numberIn(entry: Uint8Array, index: number): number {
  const element = elementsOf(entry).at(index) as Uint8Array
  return Number(wordOf(element))
}

/** Encodes text with the same string type as `like`. */
function joined(like: Uint8Array, text: string): Uint8Array {
  const isVerbatim = like[0] === 0x3d
  const bytes = encodeText(isVerbatim ? `txt:${text}` : text)
  return Buffer.concat([encodeText(`${isVerbatim ? '=' : '$'}${bytes.length}\r\n`), bytes, encodeText('\r\n')])
}

/**
 * Merges the array replies of several shards into the order of the original keys. `keys[i][j]` is the one-based
 * position in the result of element `j` of reply `i`.
 */
export function inKeyOrder(replies: readonly Uint8Array[], keys: readonly (readonly number[])[]): Uint8Array {
  const failed = replies.find(isError)
  if (failed !== undefined) return failed
  const elements: Uint8Array[] = []
  for (const [i, reply] of replies.entries()) {
    for (const [j, element] of elementsOf(reply).entries()) elements[keys[i]![j]! - 1] = element
  }
  return list(0x2a, elements)
}
