/**
 * The objects that a run's method was given: its arguments, and the results of its entries and calls. A step may add one to the
 * state. A replay skips that step, so the journal says which object it was, and the method's later writes to it reach the state.
 */

import { isDeepStrictEqual } from 'node:util'
import type { GivenObservation } from '../journal-types.ts'
import type { HeldState } from './held-state.ts'
import { type Contents, contentsOf, hasContents, isPart, isPlain, partsOf, setContents } from './parts.ts'

type Key = GivenObservation['path'][number]

/** Bounds what each step pays for the warning about lost changes. */
const watchedMembersMax = 2000

export class GivenObjects {
  readonly #bySource = new Map<string, readonly object[]>()
  readonly #origins = new Map<object, { readonly source: string; readonly number: number }>()
  #watched: [part: object, contents: Contents][] = []

  add<Value>(source: string, value: Value): Value {
    const parts = partsOf(value)
    if (parts.length > 0) this.#bySource.set(source, parts)
    for (const [number, part] of parts.entries()) this.#origins.set(part, { source, number })
    return value
  }

  /** Remembers the contents of the arguments and of the latest results, apart from those in the state, before steps go on. */
  watch(state: readonly object[]): void {
    const inState = new Set(state)
    const [args = [], ...results] = this.#bySource.values()
    this.#watched = [...contentsOfFirst([args], inState), ...contentsOfFirst(results.reverse(), inState)]
  }

  /** Ends the watch, and returns the source of an object that has changed, unless it is among the recorded parts. */
  findChanged(recorded: readonly object[]): string | undefined {
    const changed = this.#watched.splice(0).find(([part, old]) => !hasContents(part, old) && !recorded.includes(part))
    return changed && this.#origins.get(changed[0])?.source
  }

  /** Describes the given objects that are among the parts of a state, and were not before. */
  find(parts: readonly object[], before: readonly object[]): GivenObservation[] {
    const added = new Set(parts.filter((part) => this.#origins.has(part)))
    for (const part of before) added.delete(part)
    const found: GivenObservation[] = []
    const walk = (part: object, path: readonly Key[], enclosing?: string): void => {
      const source = added.has(part) ? this.#origins.get(part)!.source : enclosing
      if (source !== undefined && source !== enclosing) {
        const origins = partsOf(part).map((one) => this.#origins.get(one))
        const numbers = origins.map((origin) => (origin?.source === source ? origin.number : -1))
        found.push({ kind: 'given', source, path, numbers })
      }
      const { keys, values } = contentsOf(part)
      for (const [index, value] of values.entries()) {
        if (isPart(value)) walk(value, [...path, keys && isPlain(part) ? String(keys[index]) : index], source)
      }
    }
    if (added.size > 0) walk(parts[0], ['state'])
    return found
  }

  /** Puts a given object in the place of its copy in `owner.state`. */
  restore({ source, path, numbers }: GivenObservation, owner: object, held: HeldState, isReshaped: boolean): void {
    const originals = numbers.map((number) => this.#bySource.get(source)?.[number])
    const parent = path.slice(0, -1).reduce<unknown>(memberOf, owner)
    const key = path.at(-1)!
    const copy = memberOf(parent, key)
    if (!isPart(parent) || !isPart(copy) || (isReshaped && !isDeepStrictEqual(copy, originals[0]))) {
      // After a migration the object cannot be found, and a change to it would be lost.
      for (const original of originals) if (!ArrayBuffer.isView(original)) Object.freeze(original)
      return
    }
    const original = held.substitute(copy, originals)
    if (isPlain(parent)) Reflect.set(parent, key, original)
    else {
      const contents = contentsOf(parent)
      setContents(parent, { ...contents, values: contents.values.with(Number(key), original) })
    }
  }
}

function* contentsOfFirst(sources: readonly (readonly object[])[], skipped: Set<object>): Iterable<[object, Contents]> {
  let members = 0
  for (const parts of sources) {
    for (const part of parts) {
      if (skipped.has(part) || ArrayBuffer.isView(part) || (Array.isArray(part) && part.length > watchedMembersMax))
        continue
      const contents = contentsOf(part)
      yield [part, contents]
      members += 1 + contents.values.length
      if (members > watchedMembersMax) return
    }
  }
}

function memberOf(part: unknown, key: Key): unknown {
  return isPart(part) ? Reflect.get(isPlain(part) ? part : contentsOf(part).values, key) : undefined
}
