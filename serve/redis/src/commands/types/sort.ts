/** SORT and SORT_RO: sort the elements of a list, set or sorted set, by their own values or by those of other keys. */

import { compareKeys } from '@orbitkv/bytes'
import type { RecordView } from '@orbitkv/engine'
import { noteProgress } from '@orbitkv/runtime'
import {
  type Collection,
  collectionIn,
  hashTag,
  listTag,
  memberOf,
  newCollection,
  replaceWith,
  setTag,
  sortedSetTag,
} from '../../collections/collection.ts'
import { scoreOrder } from '../../collections/element-keys.ts'
import { redisKeyspace, stringTag } from '../../collections/keyspaces.ts'
import { pushItem } from '../../collections/list-items.ts'
import { keepValue } from '../../collections/memory-guard.ts'
import { scoredIn } from '../../collections/sorted-set.ts'
import { type Call, lookUp } from '../../core/command.ts'
import { numberAt } from '../../core/read-arguments.ts'
import type { Arguments } from '../../protocol/arguments.ts'
import { CommandError, syntaxError, wrongType } from '../../protocol/command-error.ts'
import { parseDouble } from '../../protocol/doubles.ts'

interface SortOptions {
  by: Uint8Array | undefined
  readonly gets: Uint8Array[]
  offset: number
  count: number
  isReverse: boolean
  isText: boolean
  /** The argument index of the destination key. */
  storeIndex: number | undefined
}

interface Sorted {
  readonly element: Uint8Array
  /** The sort key. Undefined if the key named by the BY pattern does not exist. */
  readonly weight: Uint8Array | undefined
  readonly number: number
}

const star = 0x2a

export function sort(call: Call, mayStore: boolean): void {
  const options = sortOptions(call, mayStore)
  const record = lookUp(call, 1)
  if (record !== undefined && ![listTag, setTag, sortedSetTag].includes(record.tag)) throw new CommandError(wrongType)
  const collection = record === undefined ? undefined : collectionIn(call, record, call.arguments.copy(1))
  const isUnsorted = options.by !== undefined && !options.by.includes(star)
  // A set has no order of its own, so it is sorted anyway if the result is stored.
  const sortsAnyway = isUnsorted && collection?.tag === setTag && options.storeIndex !== undefined
  if (sortsAnyway) Object.assign(options, { by: undefined, isText: true })
  const elements = elementsOf(collection, isUnsorted && options.isReverse)
  const inOrder = isUnsorted && !sortsAnyway ? elements : sorted(call, elements, options)
  const results = resultsOf(call, limited(inOrder, options), options.gets)
  if (options.storeIndex === undefined) reply(call, results)
  else store(call, results, options.storeIndex)
}

function sortOptions(call: Call, mayStore: boolean): SortOptions {
  const { arguments: args } = call
  const options: SortOptions = {
    by: undefined,
    gets: [],
    offset: 0,
    count: -1,
    isReverse: false,
    isText: false,
    storeIndex: undefined,
  }
  for (let index = 2; index < args.count; index++) {
    const more = args.count - 1 - index
    if (args.is(index, 'ASC')) options.isReverse = false
    else if (args.is(index, 'DESC')) options.isReverse = true
    else if (args.is(index, 'ALPHA')) options.isText = true
    else if (args.is(index, 'LIMIT') && more >= 2) {
      options.offset = numberAt(call, ++index)
      options.count = numberAt(call, ++index)
    } else if (mayStore && args.is(index, 'STORE') && more >= 1) options.storeIndex = ++index
    else if (args.is(index, 'BY') && more >= 1) options.by = args.copy(++index)
    else if (args.is(index, 'GET') && more >= 1) options.gets.push(args.copy(++index))
    else throw new CommandError(syntaxError)
  }
  return options
}

/** The argument index of the destination key of SORT: the last one given. */
export function keyStoredUnder(args: Arguments, offset: number): readonly number[] {
  let stored: number | undefined
  for (let index = 2; offset + index + 1 < args.count; index++) {
    if (args.is(offset + index, 'STORE')) stored = ++index
    else index += optionArguments(args, offset + index)
  }
  return stored === undefined ? [] : [stored]
}

/**
 * Finds the keys that SORT's patterns read, for an ACL check. Returns `any` if a BY or GET pattern derives keys from
 * the elements, and otherwise no keys.
 */
export function keysOfPatterns(args: Arguments, offset: number): readonly number[] | 'any' {
  for (let index = 2; offset + index + 1 < args.count; index++) {
    const pattern = args.copy(offset + index + 1)
    if (args.is(offset + index, 'BY') && pattern.includes(star)) return 'any'
    if (args.is(offset + index, 'GET') && !(pattern.length === 1 && pattern[0] === 0x23)) return 'any'
    index += args.is(offset + index, 'STORE') ? 1 : optionArguments(args, offset + index)
  }
  return []
}

/** The number of arguments that an option other than STORE takes. */
function optionArguments(args: Arguments, index: number): number {
  if (args.is(index, 'LIMIT')) return 2
  return args.is(index, 'BY') || args.is(index, 'GET') ? 1 : 0
}

function elementsOf(collection: Collection | undefined, isReverse: boolean): Uint8Array[] {
  const elements: Uint8Array[] = []
  if (collection === undefined) return elements
  const isScored = collection.tag === sortedSetTag
  for (const record of collection.records(isScored ? scoreOrder : 0, { reverse: isReverse })) {
    if (isScored) elements.push(scoredIn(record).member)
    else elements.push(collection.tag === listTag ? keepValue(record) : memberOf(record))
  }
  return elements
}

function sorted(call: Call, elements: readonly Uint8Array[], { by, isText, isReverse }: SortOptions): Uint8Array[] {
  const entries = elements.map((element): Sorted => {
    const weight = by === undefined ? element : valueAt(call, by, element)
    return { element, weight, number: isText ? 0 : numberOf(weight) }
  })
  const direction = isReverse ? -1 : 1
  entries.sort((a, b) => {
    noteProgress()
    return direction * (isText ? compareTexts(a.weight, b.weight) : compareNumbers(a, b))
  })
  return entries.map(({ element }) => element)
}

function numberOf(weight: Uint8Array | undefined): number {
  if (weight === undefined || weight.length === 0) return 0
  const number = parseDouble(weight, 0, weight.length)
  if (number === undefined) throw new CommandError("ERR One or more scores can't be converted into double")
  return number
}

function compareNumbers(a: Sorted, b: Sorted): number {
  if (a.number !== b.number) return a.number < b.number ? -1 : 1
  return compareTexts(a.element, b.element)
}

function compareTexts(a: Uint8Array | undefined, b: Uint8Array | undefined): number {
  if (a === undefined || b === undefined) return Number(a !== undefined) - Number(b !== undefined)
  return compareKeys(a, b)
}

function limited(elements: readonly Uint8Array[], { offset, count }: SortOptions): readonly Uint8Array[] {
  const first = Math.max(0, offset)
  return elements.slice(first, count < 0 ? elements.length : first + count)
}

function resultsOf(
  call: Call,
  elements: readonly Uint8Array[],
  gets: readonly Uint8Array[],
): readonly (Uint8Array | undefined)[] {
  if (gets.length === 0) return elements
  return elements.flatMap((element) =>
    gets.map((pattern) => (pattern.length === 1 && pattern[0] === 0x23 ? element : valueAt(call, pattern, element))),
  )
}

/** Substitutes the element for the `*` in a pattern, and returns the value of that key or of the hash field after `->`. */
function valueAt(call: Call, pattern: Uint8Array, element: Uint8Array): Uint8Array | undefined {
  const starAt = pattern.indexOf(star)
  if (starAt < 0) return undefined
  const arrowAt = Buffer.from(pattern).indexOf('->', starAt + 1)
  const hasField = arrowAt >= 0 && arrowAt + 2 < pattern.length
  const keyEnd = hasField ? arrowAt : pattern.length
  const key = Buffer.concat([pattern.subarray(0, starAt), element, pattern.subarray(starAt + 1, keyEnd)])
  const record = call.owner.get(redisKeyspace, key, 0, key.length)
  if (record === undefined) return undefined
  if (!hasField) return record.tag === stringTag ? keepValue(record) : undefined
  const field = pattern.subarray(arrowAt + 2)
  return record.tag === hashTag ? fieldIn(call, record, key, field) : undefined
}

function fieldIn(call: Call, record: RecordView, key: Uint8Array, field: Uint8Array): Uint8Array | undefined {
  const found = collectionIn(call, record, key).get(field, 0, field.length)
  return found === undefined ? undefined : keepValue(found)
}

function reply({ reply: to }: Call, results: readonly (Uint8Array | undefined)[]): void {
  to.array(results.length)
  for (const result of results) {
    if (result === undefined) to.null()
    else to.bulk(result, 0, result.length)
  }
}

const empty = new Uint8Array(0)

function store(call: Call, results: readonly (Uint8Array | undefined)[], index: number): void {
  const list = newCollection(call, call.arguments.copy(index), listTag)
  for (const result of results) pushItem(list, false, result ?? empty, 0, result?.length ?? 0)
  replaceWith(call, list)
  call.reply.integer(results.length)
}
