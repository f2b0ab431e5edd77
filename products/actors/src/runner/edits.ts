/**
 * Describes a change to a state that only sets or adds members, as a counter or a growing list does. A replay repeats such a change
 * without going through the rest of the state.
 */

import { decodeStored, encodeResult } from '../api/codec.ts'
import type { Edit } from '../journal-types.ts'
import type { Snapshot } from './held-state.ts'
import { contentsOf, hasContents, isPart, isPlain, partsOf } from './parts.ts'

const editsMax = 100

/** Returns undefined if a part was moved, shared or removed, or if the change is large. */
export function editsOf({ parts, contents }: Snapshot, state: unknown): Edit[] | undefined {
  const before = new Map(parts.map((part, index) => [part, contents[index]]))
  const added = new Set<object>()
  const edits: Edit[] = []
  const path: (string | number)[] = []
  function walk(part: object): boolean {
    if (!isPlain(part)) return partsOf(part).every((one) => before.has(one) && hasContents(one, before.get(one)!))
    const old = before.get(part)!
    const { keys, values } = contentsOf(part)
    if (values.length < old.values.length || old.keys?.some((key, index) => key !== keys![index])) return false
    return values.every((value, index) => {
      if (value === old.values[index] && !isPart(value)) return true
      path.push((keys?.[index] as string | undefined) ?? index)
      // A property that is undefined is not stored, so its place among the others is unknown.
      const isSettable = index >= old.values.length || !(isPart(old.values[index]) || old.values[index] === undefined)
      const isDescribed = value === old.values[index] ? walk(value as object) : isSettable && add(value)
      path.pop()
      return isDescribed
    })
  }
  function add(value: unknown): boolean {
    const isNew = partsOf(value).every((part) => !before.has(part) && !added.has(part) && added.add(part))
    return isNew && value !== undefined && edits.push([[...path], encodeResult(value, 'the state')]) <= editsMax
  }
  return isPart(state) && state === parts[0] && walk(state) ? edits : undefined
}

export function valueAt(state: unknown, path: Edit[0]): unknown {
  return path.reduce(
    (part, key) => (isPart(part) && Object.hasOwn(part, key) ? Reflect.get(part, key) : undefined),
    state,
  )
}

/** Returns false if the state lacks the part to which the edit belongs. */
export function applyEdit(state: unknown, [path, text]: Edit): boolean {
  const part = valueAt(state, path.slice(0, -1))
  const property = { value: decodeStored(text), writable: true, enumerable: true, configurable: true }
  return isPart(part) && Reflect.defineProperty(part, path.at(-1)!, property)
}
