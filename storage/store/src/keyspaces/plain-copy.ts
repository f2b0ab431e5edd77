/**
 * Copies a decoded value for an index function, which may change its argument, as `tags.sort()` does. The reader's caller
 * gets the original. A copy costs a fraction of decoding the value again, unless V8 keeps an object as a hash table. It does
 * that with more than about 128 members, and with sparse integer keys. Nothing here may import Node modules.
 */

/** A larger record may have a wide object, and counting its members costs much of what decoding does. */
const recordBytesMax = 2048
const depthMax = 32
/** This also ends the copy of a value with cycles, which a program's own codec may return. */
const objectsMax = 100_000

let objectsLeft = 0

/** A deep copy, or undefined if decoding may be cheaper, or if the value holds an object that `structured` does not make. */
export function plainCopy(value: unknown, recordBytes: number): unknown {
  if (recordBytes > recordBytesMax) return undefined
  objectsLeft = objectsMax
  const copy = copyOf(value, 0)
  return objectsLeft < 0 ? undefined : copy
}

function copyOf(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null) return value
  const prototype = depth < depthMax && --objectsLeft >= 0 && Object.getPrototypeOf(value)
  if (prototype === Object.prototype && !mayHaveIntegerKeys(value)) {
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

/** Integer keys are listed first, and the digits sort before the colon. */
function mayHaveIntegerKeys(value: object): boolean {
  for (const name in value) return name < ':' && name >= '0'
  return false
}
