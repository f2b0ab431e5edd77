/**
 * A map for up to about ten million entries, in which no call moves more than a small part of them.
 *
 * A `Map` rehashes all its entries at once, when it grows and also when entries come and go. This class fills one `Map`
 * up to a limit, and spreads further entries over many others by their hash. An entry stays where it was added.
 */

const firstEntriesMax = 16_384
const partBits = 10

export class SplitMap<Key extends string | number | bigint, Value extends object> {
  readonly #first = new Map<Key, Value>()
  /** Empty until `#first` overflows, so a small map computes no hash of its own. */
  #parts: Map<Key, Value>[] = []
  #size = 0

  get size(): number {
    return this.#size
  }

  get(key: Key): Value | undefined {
    return this.#first.get(key) ?? this.#partOf(key)?.get(key)
  }

  has(key: Key): boolean {
    return this.get(key) !== undefined
  }

  set(key: Key, value: Value): this {
    if (this.#size === firstEntriesMax && this.#parts.length === 0)
      this.#parts = Array.from({ length: 2 ** partBits }, () => new Map())
    const map = this.#mapOf(key)
    const sizeBefore = map.size
    this.#size += map.set(key, value).size - sizeBefore
    return this
  }

  delete(key: Key): boolean {
    const isDeleted = this.#mapOf(key).delete(key)
    if (isDeleted && --this.#size === 0) this.#parts = []
    return isDeleted
  }

  /** The values are in the order of insertion only until the map overflows. */
  *values(): Generator<Value> {
    yield* this.#first.values()
    for (const part of this.#parts) yield* part.values()
  }

  #mapOf(key: Key): Map<Key, Value> {
    const part = this.#partOf(key)
    return part === undefined || this.#first.has(key) ? this.#first : part
  }

  #partOf(key: Key): Map<Key, Value> | undefined {
    return this.#parts.length === 0 ? undefined : this.#parts[hashOf(key) >>> (32 - partBits)]
  }
}

/** A multiplicative hash, whose upper bits depend on the whole key. A number must be an integer to spread well. */
function hashOf(key: string | number | bigint): number {
  const multiplier = 0x9e3779b1
  if (typeof key === 'bigint') return hashOf(Number(BigInt.asUintN(48, key ^ (key >> 48n))))
  if (typeof key === 'number') return Math.imul(Math.imul(key / 2 ** 32, multiplier) ^ key, multiplier)
  let hash = 0
  for (let at = 0; at < key.length; at++) hash = Math.imul(hash ^ key.charCodeAt(at), multiplier)
  return hash
}
