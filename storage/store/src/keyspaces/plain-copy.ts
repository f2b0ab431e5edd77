/**
 * Copies a decoded value for an index function, which may change its argument, as `tags.sort()` does. The reader's caller
 * gets the original. A copy costs a fraction of decoding the value again. Nothing here may import Node modules.
 */

const depthMax = 32
/** This also ends the copy of a value with cycles, which a program's own codec may return. */
const objectsMax = 100_000

let objectsLeft = 0

/** A deep copy, or undefined if the value holds an object that `structured` does not make, or is very large. */
export function plainCopy(value: unknown): unknown {
  objectsLeft = objectsMax
  const copy = copyOf(value, 0)
  return objectsLeft < 0 ? undefined : copy
}

function copyOf(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null) return value
  const prototype = depth < depthMax && --objectsLeft >= 0 && Object.getPrototypeOf(value)
  if (prototype === Object.prototype) {
    const copy: Record<string, unknown> = { ...value }
    for (const name in copy) if (typeof copy[name] === 'object') copy[name] = copyOf(copy[name], depth + 1)
    return copy
  }
  if (prototype === Date.prototype) return new Date((value as Date).getTime())
  if (prototype === Uint8Array.prototype) return (value as Uint8Array).slice()
  if (prototype === Array.prototype) return copiesOf(value as unknown[], depth)
  if (prototype === Set.prototype) return new Set(copiesOf([...(value as Set<unknown>)], depth))
  if (prototype === Map.prototype) {
    const pairs = copiesOf([...(value as Map<unknown, unknown>)], depth) as [unknown, unknown][]
    return objectsLeft < 0 ? undefined : new Map(pairs)
  }
  objectsLeft = -1
  return undefined
}

function copiesOf(items: unknown[], depth: number): unknown[] {
  return items.map((item) => copyOf(item, depth + 1))
}
