/** Reads and writes the parts of a state in one way. A part is an object, array, Map, Set, Date or byte array. */

import { isDate, isMap, isSet, isUint8Array } from 'node:util/types'

export interface Contents {
  /** The keys of an object or Map. */
  readonly keys?: readonly unknown[]
  readonly values: readonly unknown[]
}

export function isPart(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

/** Whether the part keeps its contents in its properties. */
export function isPlain(part: object): boolean {
  if (Array.isArray(part) || Object.getPrototypeOf(part) === Object.prototype) return true
  return !isMap(part) && !isSet(part) && !isDate(part) && !isUint8Array(part)
}

/** Whether one part can take the contents of the other. */
export function isSameKind(a: object, b: object): boolean {
  if (isPlain(a)) return isPlain(b) && Array.isArray(a) === Array.isArray(b)
  return a.constructor === b.constructor && Object(a).length === Object(b).length
}

/** The parts of a value, depth first. Their positions are the same after encoding and decoding it. */
export function partsOf(value: unknown, parts: object[] = []): object[] {
  if (!isPart(value)) return parts
  parts.push(value)
  // The objects that an error holds are not stored with it, and may be circular.
  if (value instanceof Error) return parts
  if (isPlain(value)) for (const member of Array.isArray(value) ? value : Object.values(value)) partsOf(member, parts)
  else if (isMap(value) || isSet(value)) for (const member of value.values()) partsOf(member, parts)
  return parts
}

export function contentsOf(part: object): Contents {
  if (Array.isArray(part)) return { values: [...part] }
  if (isPlain(part)) return { keys: Object.keys(part), values: Object.values(part) }
  if (isMap(part)) return { keys: [...part.keys()], values: [...part.values()] }
  if (isUint8Array(part)) return { values: [Buffer.from(part).toString('latin1')] }
  return { values: isDate(part) ? [part.getTime()] : [...(part as Set<unknown>)] }
}

export function hasContents(part: object, { keys = [], values }: Contents): boolean {
  const present = contentsOf(part)
  const isSame = (value: unknown, index: number): boolean =>
    (value === present.values[index] || Object.is(value, present.values[index])) &&
    keys[index] === present.keys?.[index]
  return values.length === present.values.length && values.every(isSame)
}

/** It removes as few members as it can, since a loop of the method may be going through them. */
export function setContents(part: object, { keys = [], values }: Contents): void {
  if (Array.isArray(part)) Object.assign(part, values, { length: values.length })
  else if (isDate(part)) part.setTime(values[0] as number)
  else if (isUint8Array(part)) part.set(Buffer.from(values[0] as string, 'latin1'))
  else if (isSet(part)) {
    for (const value of outOfOrder([...part], values)) part.delete(value)
    for (const value of values) part.add(value)
  } else if (isMap(part)) {
    for (const key of outOfOrder([...part.keys()], keys)) part.delete(key)
    for (const [index, key] of keys.entries()) part.set(key, values[index])
  } else {
    for (const key of outOfOrder(Object.keys(part), keys)) Reflect.deleteProperty(part, key as string)
    for (const [index, key] of keys.entries()) {
      const property = { value: values[index], writable: true, enumerable: true, configurable: true }
      Object.defineProperty(part, key as string, property)
    }
  }
}

/** The keys without which `present` is the start of `wanted`. */
function outOfOrder(present: readonly unknown[], wanted: readonly unknown[]): unknown[] {
  let kept = 0
  return present.filter((key) => {
    if (key !== wanted[kept]) return true
    kept++
    return false
  })
}
