/** Calls the function of a merge, for the store and for the client. Nothing here may import Node modules. */

import { isDate, isPromise } from '@orbitkv/base'
import { isRestored } from '@orbitkv/codecs'
import { argumentErrors } from '../argument-errors.ts'
import { indexErrors } from '../index-errors.ts'
import type { KeepExpiryOption, StandardSchema } from './codec-types.ts'
import type { KeyLifetime, MergeLifetime } from './database-types.ts'
import { shown, validated } from './schema.ts'
import { deleteRecord } from './typed-rules.ts'

type Change<Value> = (value: Value | undefined) => Value | undefined
type Members = Record<string, unknown>
type Path = readonly unknown[]

/** Returns the value that a merge stores, or undefined to delete the key. Each call of `read` decodes the record anew. */
export function merged<Value>(
  change: Change<Value>,
  read: () => Value | undefined,
  schema: StandardSchema<Value> | undefined,
  keyspace: string,
  key: unknown,
): Value | undefined {
  const result = resultOf(change, read(), keyspace, key)
  if (result === undefined || schema === undefined) return result
  const output = validated(schema, keyspace, key, result)
  let again: { readonly issues?: unknown; readonly value?: unknown } | undefined
  /** The schema's output for a part that the function has changed, and the function's own for the rest. */
  function keep(before: unknown, after: unknown, checked: unknown, path: Path): unknown {
    if (before === undefined) return checked
    if (isSame(before, after)) return after
    const parts = [before, after, checked]
    if (isRecord(before) && isRecord(after) && isRecord(checked)) {
      const members = { ...after, ...checked }
      for (const name of Object.keys(after)) {
        if (Object.hasOwn(checked, name))
          members[name] = keep(before[name], after[name], checked[name], [...path, name])
        else if (!Object.hasOwn(before, name)) delete members[name]
      }
      return members
    }
    if (parts.every((part) => part instanceof Map)) {
      const [old, given, valid] = parts
      if ([...valid].every(([name]) => given.has(name)))
        return new Map(
          [...valid].map(([name, one]) => [name, keep(old.get(name), given.get(name), one, [...path, name])]),
        )
    }
    if (parts.every((part) => part instanceof Set))
      return new Set(keep([...parts[0]], [...parts[1]], [...parts[2]], path) as unknown[])
    if (!parts.every(Array.isArray)) return allowed(after, checked, path)
    const [old, given, valid] = parts
    const origins = originsOf(old, given, valid)
    const rotated = (): unknown => outputWith(path, [...given.slice(1), given[0]])
    if (
      given.length === valid.length &&
      (!seemsMoved(given, valid) || isSame([...valid.slice(1), valid[0]], rotated()))
    )
      return valid.map((item, at) => keep(origins[at], given[at], item, [...path, at]))
    // The schema has sorted or filtered the items, so only their contents tell which is which.
    allowed(after, checked, path)
    const free = new Set(given.keys())
    return valid.map((item) => {
      const at = [...free].find((from) => origins[from] !== undefined && isRestored(item, given[from]))
      return free.delete(at!) ? keep(origins[at!], given[at!], item, [...path, at]) : item
    })
  }

  /** Returns the schema's output for a changed part, unless storing it would falsify the change. */
  function allowed(after: unknown, checked: unknown, path: Path): unknown {
    if (isRestored(checked, after)) return checked
    const details = { keyspace, key: shown(key), field: path.join('.') || 'the value' }
    again ??= Object(schema!['~standard'].validate(output))
    if (!again!.issues && !isSame(checked, partAt(again!.value, path))) throw indexErrors.transformed_twice(details)
    // A member that the schema computes from others has the same output whatever it holds.
    if (typeof path.at(-1) === 'string' && isSame(checked, outputWith(path, Symbol())))
      throw argumentErrors.invalid_value({ ...details, issue: `the schema discards the change of ${details.field}` })
    return checked
  }

  /** The schema's output for a part, had the function returned another one there. It is a symbol if the schema refuses that. */
  function outputWith(path: Path, part: unknown): unknown {
    try {
      const probe = [structuredClone(result)]
      const steps = [0, ...path]
      const last = steps.pop()
      const parent = Object(partAt(probe, steps))
      if (parent instanceof Map) parent.set(last, part)
      else parent[last as string] = part
      return partAt(validated(schema!, keyspace, key, probe[0]), path)
    } catch {
      return Symbol()
    }
  }
  return keep(read(), result, output, []) as Value
}

function partAt(value: unknown, path: Path): unknown {
  let part = value
  for (const step of path)
    part = part instanceof Map ? part.get(step) : (part instanceof Set ? [...part] : Object(part))[step as string]
  return part
}

/**
 * For each item, the equal one of `before`. An edited item has one whose members it carries although the schema's output
 * has no such members, or else the one that was in its place. A new item has none.
 */
function originsOf(before: readonly unknown[], after: readonly unknown[], valid: readonly unknown[]): unknown[] {
  const free = new Set(before.keys())
  const take = (isOrigin: (old: unknown) => boolean): number | undefined => {
    for (const at of free) if (isOrigin(before[at]) && free.delete(at)) return at
    return undefined
  }
  const carries = (item: unknown, old: unknown): boolean =>
    isRecord(item) &&
    Object.keys(item).some((name) => isSame(item[name], Object(old)[name]) && !valid.some((one) => name in Object(one)))
  const equals = after
    .map((item) => take((old) => isSame(old, item)))
    .map((at, position) => at ?? take((old) => carries(after[position], old)))
  let place = -1
  return equals.map((at) => {
    if (at === undefined && !free.delete(place + 1)) return undefined
    place = at ?? place + 1
    return before[place]
  })
}

/** Whether an item of a schema's output resembles a given item at another position, and not the one at its own. */
function seemsMoved(given: readonly unknown[], valid: readonly unknown[]): boolean {
  const isFrom = (item: unknown, one: unknown): boolean => isRestored(item, one) || isRestored(one, item)
  return valid.some(
    (item, at) => !isFrom(item, given[at]) && given.some((one, from) => isFrom(item, one) && !isFrom(valid[from], one)),
  )
}

function isSame(one: unknown, other: unknown): boolean {
  return isRestored(one, other) && isRestored(other, one)
}

/** Whether a value is a plain object, of any realm. */
function isRecord(value: unknown): value is Members {
  return typeof value === 'object' && value !== null && !Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value)
}

/** The options of the put that stores a merge's result. */
export function lifetimeOfMerge({ ttl, lease }: MergeLifetime): KeyLifetime & KeepExpiryOption {
  return { ttl: ttl ?? undefined, lease, keepExpiry: ttl !== null } as KeyLifetime
}

function resultOf<Value>(
  change: Change<Value>,
  value: Value | undefined,
  keyspace: string,
  key: unknown,
): Value | undefined {
  const result = change(value)
  if (isPromise(result)) {
    // Nothing awaits this promise, and an unhandled rejection would end the process.
    result.catch(() => {})
    throw argumentErrors.bad_argument({
      name: 'change',
      expected: 'a synchronous function',
      found: 'an async function',
    })
  }
  if (result === deleteRecord) return undefined
  if (result === undefined && value !== undefined) throw indexErrors.merge_without_result({ keyspace, key: shown(key) })
  // `(user) => user.visits++` changes a member, and returns that member instead of the record.
  const kind = result === null ? 'null' : Array.isArray(result) ? 'an array' : isDate(result) ? 'a Date' : undefined
  if (kind === undefined ? Object(value) === value && Object(result) !== result : isRecord(value)) {
    throw argumentErrors.bad_argument({
      name: `the result of the merge of ${shown(key)} in ${keyspace}`,
      expected: 'the whole record (use put to store another type)',
      found: kind ?? `a ${typeof result}`,
    })
  }
  return result
}
