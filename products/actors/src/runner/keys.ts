/** The keys of one actor: its stored values, overlaid with the call's uncommitted changes. */

import { checkOptionNames } from '@orbitkv/store/typed-rules'
import { decodeStored } from '../api/codec.ts'
import { actorErrors } from '../api/errors.ts'
import { checkId, checkInteger, checkPrefix } from '../api/reference.ts'
import type { KeyListOptions, KeyReader } from '../api/types.ts'
import type { KeyEntry, KeyRange, KeySource } from '../code.ts'

const listedMax = 10_000

export function keyRangeOf(options: KeyListOptions, source: KeySource): KeyRange {
  if (!source.isReplaying) checkOptionNames(options, ['prefix', 'after', 'reverse', 'limit'], 'a listing of keys')
  // A caller that passes `after`, even as undefined, reads page by page and so gets a page instead of an error.
  const { prefix, after, reverse = false, limit = 'after' in options ? listedMax : undefined } = options
  return {
    prefix: checkPrefix(prefix),
    ...(after !== undefined && { after: checkId(after, 'after') }),
    reverse: Boolean(reverse),
    limit: limit === undefined ? listedMax + 1 : checkInteger(limit, 'limit', 1, listedMax),
  }
}

export class Keys implements KeyReader {
  readonly #source: KeySource
  readonly #id: string
  readonly #changes: ReadonlyMap<string, string> | undefined

  /** In `changes`, an empty value is a deletion. */
  constructor(source: KeySource, id: string, changes?: ReadonlyMap<string, string>) {
    this.#source = source
    this.#id = id
    this.#changes = changes
  }

  get<Value>(key: string): Value | undefined {
    checkId(key, 'a key')
    return decodeStored(this.#changes?.get(key) ?? this.#source.getKey(this.#id, key)) as Value | undefined
  }

  list<Value>(options: KeyListOptions = {}): { key: string; value: Value }[] {
    const entries = listChanged(this.#source, this.#id, keyRangeOf(options, this.#source), this.#changes)
    if (entries.length > listedMax) {
      throw actorErrors.too_large({ what: 'a listing of keys without a limit', max: listedMax, unit: 'keys' })
    }
    return entries.map(([key, text]) => ({ key, value: decodeStored(text) as Value }))
  }
}

/** Lists the keys of `source` with the changes laid over them. */
export function listChanged(
  source: KeySource,
  id: string,
  range: KeyRange,
  changes?: ReadonlyMap<string, string>,
): KeyEntry[] {
  const { prefix, after, reverse, limit } = range
  const compare = (a: string, b: string): number => (reverse ? -1 : 1) * Buffer.from(a).compare(Buffer.from(b))
  const changed = [...(changes ?? [])].filter(
    ([key]) => key.startsWith(prefix) && (after === undefined || compare(key, after) > 0),
  )
  if (changed.length === 0) return source.listKeys(id, range)
  const deletions = changed.filter(([, text]) => text === '').length
  const stored = source.listKeys(id, { ...range, limit: limit + deletions })
  return [...new Map([...stored, ...changed])]
    .filter(([, text]) => text !== '')
    .sort(([a], [b]) => compare(a, b))
    .slice(0, limit)
}
