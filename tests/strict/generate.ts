/** Generates programs for keyspaces, indexes, expiry, batches and transactions. A program is data, so a failure can print it. */

import { hour, Random } from '@orbitkv/base'
import type { IndexKeyRange } from 'orbitkv'

export interface Card {
  readonly rank: number
  readonly code?: number
  readonly tags: readonly string[]
}

export type IndexName = 'rank' | 'code' | 'tags'

export interface Scan {
  readonly index: IndexName | undefined
  readonly range: IndexKeyRange
}

export type Write =
  | { readonly op: 'put'; readonly key: string; readonly card: Card; readonly ttl?: number }
  | { readonly op: 'delete'; readonly key: string }

/** What a loop does at each record that it meets. */
export type Reaction = 'nothing' | 'rewrite' | 'delete' | 'number' | 'move ahead' | 'move back' | 'retag'

export type Read =
  | { readonly op: 'get'; readonly keys: readonly string[] }
  | { readonly op: 'find'; readonly index: IndexName; readonly by: string | number }
  | { readonly op: 'loop'; readonly scan: Scan; readonly reaction: Reaction; readonly writes: readonly Write[] }

export type Step =
  | Write
  | Read
  | { readonly op: 'put if absent' | 'put if unchanged' | 'merge'; readonly key: string; readonly card: Card }
  | { readonly op: 'count' | 'pages'; readonly scan: Scan }
  | { readonly op: 'clear'; readonly range: IndexKeyRange }
  | { readonly op: 'raw'; readonly key: string; readonly ttl?: number }
  | { readonly op: 'batch'; readonly writes: readonly Write[] }
  | { readonly op: 'snapshot'; readonly writes: readonly Write[]; readonly reads: readonly Read[] }
  | { readonly op: 'pass'; readonly ms: number }
  | {
      readonly op: 'transact'
      readonly steps: readonly (Write | Read)[]
      readonly isAsync: boolean
      readonly throws: boolean
    }

export const keys = [...'abcdefg']
export const domains = { rank: [1, 2, 3, 4, 5, 6, 7], code: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12], tags: [...'wxyz'] }
const reactions: readonly Reaction[] = ['rewrite', 'delete', 'number', 'number', 'move ahead', 'move back', 'retag']

export function programOf(seed: number): Step[] {
  const random = new Random(seed)
  const some = <Item>(min: number, max: number, make: () => Item): Item[] =>
    Array.from({ length: random.between(min, max) }, make)
  const key = (): string => random.pick(keys)
  const indexName = (): IndexName => random.pick(['rank', 'rank', 'code', 'tags'])
  const card = (): Card => ({
    rank: random.pick(domains.rank),
    ...(random.chance(3) && { code: random.pick(domains.code) }),
    tags: domains.tags.filter(() => random.chance(3)),
  })
  // Time passes in whole hours, so no key is ever close to its expiry.
  const lifetime = () => (random.chance(4) ? { ttl: random.pick([0.5, 1.5]) * hour } : {})
  const write = (): Write =>
    random.chance(4) ? { op: 'delete', key: key() } : { op: 'put', key: key(), card: card(), ...lifetime() }
  const rangeOf = (values: readonly (string | number)[]): IndexKeyRange => {
    const bounds = random.pick([[], [], [], ['gte'], ['gt'], ['lt'], ['lte'], ['gte', 'lt'], ['prefix']])
    return Object.fromEntries(bounds.map((bound) => [bound, random.pick(values)]))
  }
  const scan = (): Scan => {
    const index = random.chance(4) ? undefined : indexName()
    const order = { reverse: random.chance(4), ...(random.chance(4) && { limit: random.between(1, 4) }) }
    return { index, range: { ...rangeOf(index === undefined ? keys : domains[index]), ...order } }
  }
  const read = (mayWrite: boolean): Read => {
    const index = indexName()
    if (random.chance(5)) return { op: 'get', keys: some(1, 3, key) }
    if (random.chance(4)) return { op: 'find', index, by: random.pick<string | number>(domains[index]) }
    if (!mayWrite || random.chance(4)) return { op: 'loop', scan: scan(), reaction: 'nothing', writes: [] }
    return {
      op: 'loop',
      scan: scan(),
      reaction: random.pick(reactions),
      writes: random.chance(3) ? some(1, 3, write) : [],
    }
  }
  const transaction = (): Step => ({
    op: 'transact',
    steps: [...some(0, 3, write), ...some(1, 3, () => (random.chance(4) ? write() : read(true)))],
    isAsync: random.chance(2),
    throws: random.chance(8),
  })
  const kinds: (() => Step)[] = [
    write,
    write,
    () => read(true),
    () => read(true),
    transaction,
    transaction,
    transaction,
    () => ({ op: random.pick(['put if absent', 'put if unchanged', 'merge']), key: key(), card: card() }),
    () => ({ op: random.pick(['count', 'pages']), scan: scan() }),
    () => ({ op: 'raw', key: key(), ...lifetime() }),
    () => ({ op: 'batch', writes: some(0, 5, write) }),
    () => ({ op: 'snapshot', writes: some(1, 3, write), reads: some(1, 2, () => read(false)) }),
    () => (random.chance(3) ? { op: 'clear', range: rangeOf(keys) } : { op: 'pass', ms: hour }),
  ]
  const filling = keys.map((key): Write => ({ op: 'put', key, card: card(), ...lifetime() }))
  return [...filling, ...some(8, 16, () => random.pick(kinds)())]
}
