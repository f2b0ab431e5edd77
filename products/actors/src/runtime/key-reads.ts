/**
 * Loads an actor's keys from disk before its method reads them. `ctx.keys` is synchronous, so such a read would stop all
 * code in its process, and restarting the method after a miss would repeat its outside effects.
 *
 * The latest reads of each method are remembered as patterns (key-patterns.ts), which the next call fills in with its own
 * inputs. A wrong guess costs a read, and changes no result.
 */

import { load } from '@orbitkv/engine'
import type { KeyRange } from '../code.ts'
import type { Activation } from './activation.ts'
import { readKeys } from './actor-keys.ts'
import type { CallInputs, KeyPattern } from './key-patterns.ts'

/** An actor with at most this many keys has them all loaded in advance. */
const preloadedKeysMax = 16
const rememberedReadsMax = 8

/** A read of one key, or with `range` a listing whose prefix is `key`. */
interface ReadPattern {
  readonly key: KeyPattern
  readonly after?: KeyPattern | undefined
  readonly range?: Pick<KeyRange, 'reverse' | 'limit'>
}

export class KeyReads {
  readonly #byMethod = new Map<string, Map<string, ReadPattern>>()

  /** Without `inputs`, the read is remembered as it is, which costs less. */
  note(type: string, method: string, read: string | KeyRange, inputs: CallInputs | undefined): void {
    if (inputs?.isExhausted) return
    const reads = this.#byMethod.get(`${type} ${method}`) ?? new Map<string, ReadPattern>()
    if (reads.size === 0) this.#byMethod.set(`${type} ${method}`, reads)
    const pattern = patternOf(read, (key) => inputs?.patternOf(key) ?? [key])
    const name = JSON.stringify(pattern)
    reads.delete(name)
    reads.set(name, pattern)
    if (reads.size > rememberedReadsMax) reads.delete(reads.keys().next().value!)
  }

  /** Returns a promise if the keys are not in memory yet. Those that no input changes are loaded once for an activation. */
  preload(activation: Activation, method: string, inputs: CallInputs): Promise<void> | undefined {
    const { address, environment } = activation
    const { records } = environment
    const known = this.#byMethod.get(`${address.type} ${method}`)
    if (known === undefined) return undefined
    const isFirst = !activation.preloaded?.has(method)
    activation.preloaded = (activation.preloaded ?? new Set()).add(method)
    const reads = [...known.values()].filter((one) => isFirst || usesInputs(one)).flatMap((one) => readsOf(one, inputs))
    return load(reads.length + Number(isFirst), (index) => {
      if (index < reads.length) return readKeys(records, address, reads[index])
      const first = { ...address.range(), limit: preloadedKeysMax + 1 }
      return records.count('keys', first) <= preloadedKeysMax && [...records.range('keys', first)]
    })
  }
}

function patternOf(read: string | KeyRange, ofKey: (key: string) => KeyPattern): ReadPattern {
  if (typeof read === 'string') return { key: ofKey(read) }
  const { prefix, after, reverse, limit } = read
  return { key: ofKey(prefix), after: after === undefined ? undefined : ofKey(after), range: { reverse, limit } }
}

function usesInputs({ key, after = [] }: ReadPattern): boolean {
  return [...key, ...after].some((part) => typeof part !== 'string')
}

function readsOf({ key, after, range }: ReadPattern, inputs: CallInputs): (string | KeyRange)[] {
  const keys = inputs.keysOf(key)
  if (range === undefined) return keys
  const listings = keys.slice(0, 1).map((prefix) => ({ ...range, prefix }))
  if (after === undefined) return listings
  const start = inputs.keysOf(after).at(0)
  return start === undefined ? [] : listings.map((listing) => ({ ...listing, after: start }))
}
