/** The parts of objects, arrays, Sets and Maps, in one form. Nothing here may import Node modules. */

import { isBytes, isDate } from '@orbitkv/base'
import { isRestored, typeOf } from '@orbitkv/codecs'

export type Parts = Map<unknown, unknown>

/** Returns `Object`, `Array`, `Set` or `Map` for such a value of any realm. An instance of another class has no parts. */
export function containerOf(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined
  if (!Object.getPrototypeOf(Object.getPrototypeOf(value) ?? value)) return 'Object'
  return Array.isArray(value) ? 'Array' : /^(Set|Map)$/.exec(typeOf(value))?.[0]
}

/** The parts by their names. The names of the items of an array or Set are their positions. */
export function partsOf(value: unknown, type: string | undefined = containerOf(value)): Parts {
  const all = value as Parts
  return new Map<unknown, unknown>(
    type === 'Object' ? Object.entries(all) : type === 'Map' ? all : type ? [...(value as unknown[])].entries() : [],
  )
}

export function fromParts(type: string, parts: Parts): unknown {
  if (type === 'Object') return Object.fromEntries(parts)
  return type === 'Map' ? parts : type === 'Set' ? new Set(parts.values()) : [...parts.values()]
}

/** Copies a value as deeply as `guide` reaches. */
export function deepCopy<Value>(value: Value, guide: unknown = value): Value {
  const type = guide && containerOf(value)
  if (!type) return isDate(value) || (isBytes(value) && !('equals' in value)) ? structuredClone(value) : value
  const [parts, guides] = [partsOf(value), partsOf(guide)]
  for (const [name, part] of parts) parts.set(name, deepCopy(part, guides.get(name) ?? null))
  return fromParts(type as string, parts) as Value
}

/** Whether a schema's output lacks a part of its input. */
export function drops(input: unknown, output: unknown): boolean {
  const type = input !== output && containerOf(input)
  if (!type) return false
  if (type === 'Map' || type === 'Set') return drops([...partsOf(input).values()], [...partsOf(output).values()])
  const kept = Object(output)
  return Object.keys(input as object).some(
    (name) => !Object.hasOwn(kept, name) || drops(Object(input)[name], kept[name]),
  )
}

export function isSame(one: unknown, other: unknown): boolean {
  if (one === other) return true
  const type = containerOf(one)
  if (type !== containerOf(other)) return false
  const [left, right] = [Object(one), Object(other)]
  if (type === 'Array')
    return left.length === right.length && left.every((item: unknown, at: number) => isSame(item, right[at]))
  if (type !== 'Object') return isRestored(one, other) && isRestored(other, one)
  for (const name in left) if (!isSame(left[name], right[name])) return false
  for (const name in right) if (right[name] !== undefined && !Object.hasOwn(left, name)) return false
  return true
}
