/**
 * Copies a decoded value for an index function, which may change its argument, as `tags.sort()` does. The reader's caller
 * gets the original. A copy costs a fraction of decoding the value again, unless V8 keeps an object as a hash table. It does
 * that with more than about 128 members, and with sparse integer keys. Nothing here may import Node modules.
 */

/** A larger record may have a wide object, and counting its members costs much of what decoding does. */
const copiedBytesMax = 2048

/** One for each byte of the record. This ends the copy of a value with cycles, which a program's own codec may return. */
let objectsLeft = 0

/** A deep copy, or undefined if decoding may be cheaper, or if the value holds an object that `structured` does not make. */
export function plainCopy(value: unknown, recordBytes: number): unknown {
  objectsLeft = recordBytes > copiedBytesMax ? 0 : recordBytes
  const copy = copyOf(value)
  return objectsLeft < 0 ? undefined : copy
}

function copyOf(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value
  const prototype = --objectsLeft >= 0 && Object.getPrototypeOf(value)
  if (prototype === Object.prototype && !mayHaveIntegerKeys(value)) {
    const copy: Record<string, unknown> = { ...value }
    for (const name in copy) if (typeof copy[name] === 'object') copy[name] = copyOf(copy[name])
    return copy
  }
  if (prototype === Date.prototype) return new Date(value as Date)
  if (prototype === Uint8Array.prototype) return (value as Uint8Array).slice()
  if (prototype === Array.prototype) return (value as unknown[]).map(copyOf)
  if (prototype === Set.prototype) return new Set([...(value as Set<unknown>)].map(copyOf))
  if (prototype === Map.prototype)
    return new Map([...(value as Map<unknown, unknown>)].map((pair) => pair.map(copyOf) as typeof pair))
  objectsLeft = -1
  return undefined
}

/** Integer keys are listed first, and the digits sort before the colon. */
function mayHaveIntegerKeys(value: object): boolean {
  for (const name in value) return name < ':'
  return false
}
