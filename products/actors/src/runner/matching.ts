/**
 * Finds the parts of a run's state in the state that other calls have left. A member of an object or Map is identified by its key,
 * and an element of an array or Set by its `id`, or else by its unchanged contents.
 */

import { isDeepStrictEqual } from 'node:util'
import { contentsOf, isPart, isSameKind } from './parts.ts'

export interface Matches {
  /** The old part for each new one that has one. */
  readonly origins: Map<object, object>
  /** For an element that was either changed or replaced, the element that is now in its place. */
  readonly doubts: Map<object, object>
}

/**
 * What is known of a change. After an `unmoved` one, elements are in their old places. Format 4 records only whether a `step` or a
 * `wait` came before a state, and not who made it. Its runs could always read an old element, so there are no doubts.
 */
export type Hint = 'unmoved' | 'step' | 'wait'

export function matchParts(old: unknown, fresh: unknown, hint?: Hint): Matches {
  const matches: Matches = { origins: new Map(), doubts: new Map() }
  const successors = new Map<object, object>()
  function match(before: unknown, after: unknown): void {
    if (!isPart(before) || !isPart(after) || !isSameKind(before, after)) return
    // One object may have been in two places, which other calls have changed separately.
    if (successors.has(before) && !isDeepStrictEqual(successors.get(before), after)) return
    successors.set(before, after)
    matches.origins.set(after, before)
    const was = contentsOf(before)
    const { keys, values } = contentsOf(after)
    if (!values.some(isPart)) return
    const byKey = new Map(was.keys?.map((key, index) => [key, was.values[index]]))
    const members =
      keys?.map((key) => byKey.get(key)) ??
      (hint === 'unmoved' ? was.values : matchElements(was.values, values, matches.doubts, hint))
    for (const [index, value] of values.entries()) {
      const isReplaced = idOf(value) && idOf(members[index]) && !isDeepStrictEqual(idOf(value), idOf(members[index]))
      if (!isReplaced) match(members[index], value)
    }
  }
  match(old, fresh)
  return matches
}

/** Returns the old element for each new one. Elements that look alike match by their places, unless some were removed. */
function matchElements(
  old: readonly unknown[],
  fresh: readonly unknown[],
  doubts: Matches['doubts'],
  hint?: Hint,
): unknown[] {
  const places = Map.groupBy(fresh.keys(), (index) => identityOf(fresh[index]))
  const origins: unknown[] = []
  const unmatched: number[] = []
  for (const [identity, before] of Map.groupBy(old.keys(), (index) => identityOf(old[index]))) {
    const after = places.get(identity) ?? []
    const hasMoved = before.length === 1 && after.length === 1
    const staying = new Set(fresh.length >= old.length || after.length === before.length ? after : [])
    for (const index of before) {
      if (hasMoved || staying.has(index)) origins[hasMoved ? after[0] : index] = old[index]
      else unmatched.push(index)
    }
  }
  const isInPlace =
    fresh.length >= old.length && origins.every((origin, index) => !isPart(origin) || origin === old[index])
  for (const index of unmatched) {
    const before = old[index]
    const after = fresh[index]
    const isInDoubt = isPart(before) && isPart(after) && idOf(before) === undefined && origins[index] === undefined
    if (isInDoubt && hint === undefined) doubts.set(before, after)
    else if (isInDoubt && hint === 'step' && isInPlace && resembles(before, after)) origins[index] = before
  }
  return origins
}

/** Whether an element has kept one of its members, if it has several. */
function resembles(before: object, after: object): boolean {
  const members = Object.entries(before)
  return members.length < 2 || members.some(([key, value]) => isDeepStrictEqual(value, Reflect.get(after, key)))
}

function idOf(value: unknown): unknown {
  return isPart(value) ? Reflect.get(value, 'id') : undefined
}

function identityOf(value: unknown): string {
  const id = idOf(value)
  return id === undefined ? textOf(value) : `id ${textOf(id)}`
}

function textOf(value: unknown): string {
  if (!isPart(value)) return typeof value === 'string' ? JSON.stringify(value) : String(value)
  const { keys, values } = contentsOf(value)
  const members = values.flatMap((member, index) => (member === undefined ? [] : `${keys?.[index]}:${textOf(member)}`))
  return `{${keys === undefined ? members : members.sort()}}`
}
