/** The keys of one actor: stored values, with the unwritten changes of a call over them. */

import { actorErrors } from '../api/errors.ts'
import { decodeValue } from '../api/json.ts'
import { actorLimits } from '../api/limits.ts'
import { checkId, checkInteger, checkPrefix } from '../api/reference.ts'
import type { KeyListOptions, KeyReader } from '../api/types.ts'
import type { ActorAddress } from '../storage/keys.ts'
import type { Records } from '../storage/records.ts'

/** JSON text by key; the empty text is a deletion. */
export type KeyChanges = ReadonlyMap<string, string>

const listedMax = 10_000
const listedBytesMax = 4 * actorLimits.effectBytesMax

export class StoredKeys implements KeyReader {
  readonly #records: Records
  readonly #address: ActorAddress
  readonly #changes: KeyChanges | undefined

  constructor(records: Records, address: ActorAddress, changes?: KeyChanges) {
    this.#records = records
    this.#address = address
    this.#changes = changes
  }

  get<Value>(key: string): Value | undefined {
    const changed = this.#changes?.get(checkId(key, 'a key'))
    return decodeValue(changed ?? this.#records.get('keys', this.#address.key(key))?.text ?? '') as Value | undefined
  }

  list<Value>({ prefix, after, reverse = false, limit = 100 }: KeyListOptions = {}): { key: string; value: Value }[] {
    checkInteger(limit, 'limit', 1, listedMax)
    let { gte, lt } = this.#address.range(checkPrefix(prefix))
    if (after !== undefined) {
      const bound = this.#address.key(checkId(after, 'after') + (reverse ? '' : '\0'))
      if (reverse && bound.compare(lt) < 0) lt = bound
      if (!reverse && bound.compare(gte) > 0) gte = bound
    }
    const found = this.#read(gte, lt, reverse, limit)
    for (const [name, text] of this.#changes ?? []) {
      const key = this.#address.key(name)
      if (text !== '' && key.compare(gte) >= 0 && key.compare(lt) < 0) found.push({ key, name, text })
    }
    found.sort((a, b) => (reverse ? b.key.compare(a.key) : a.key.compare(b.key)))
    return found.slice(0, limit).map(({ name, text }) => ({ key: name, value: JSON.parse(text) as Value }))
  }

  /** The first stored entries that the call has not changed. */
  #read(gte: Buffer, lt: Buffer, reverse: boolean, limit: number): { key: Buffer; name: string; text: string }[] {
    const found: { key: Buffer; name: string; text: string }[] = []
    if (gte.compare(lt) >= 0) return found
    let bytes = 0
    for (const { key, text } of this.#records.range('keys', { gte, lt, reverse, expected: limit })) {
      const name = key.toString('utf8', this.#address.prefix.length)
      if (this.#changes?.has(name)) continue
      bytes += text.length
      if (bytes > listedBytesMax)
        throw actorErrors.too_large({ what: 'the listing', max: listedBytesMax, unit: 'bytes' })
      if (found.push({ key, name, text }) === limit) break
    }
    return found
  }
}
