/**
 * A keyspace as the console and the terminal know it: from its stored record, without the application's definition. It turns
 * what people type into bytes and ranges, by the rules of typed keyspaces. Nothing here may import Node modules.
 */

import { encodeText } from '@orbitkv/bytes/portable'
import {
  bytes,
  type Codec,
  codecsOf,
  fromReadable,
  fromTyped,
  structured,
  toReadable,
  toTyped,
  tuple,
} from '@orbitkv/codecs'
import { optionNames } from '../options.ts'
import type { IndexKeyRange } from './database-types.ts'
import { DeclaredIndex, type IndexIdentity, labelOf } from './declared-index.ts'
import type { KeyspaceRecord } from './directory.ts'
import type { ByteRange } from './listing.ts'
import { encodedBounds } from './typed-rules.ts'

export { entriesWith, labelOf } from './declared-index.ts'
export { type ByteRange, pageOf } from './listing.ts'

export interface StoredIndex extends IndexIdentity {
  readonly isBuilt: boolean
  /** The number of records that its build has passed. */
  readonly scanned?: number
  /** What has stopped its build. */
  readonly failure?: string
}

export interface StoredKeyspace extends Omit<KeyspaceRecord, 'id'> {
  readonly records: number
  /** An estimate of the size of its keys and values. */
  readonly bytes: number
  readonly indexes: StoredIndex[]
}

/** A prefix and bounds as they are typed. */
export type RangeTexts = Readonly<Partial<Record<'prefix' | 'gt' | 'gte' | 'lt' | 'lte', string | undefined>>>

/** The tokens of JSON text are its strings, its punctuation, and the words and numbers between them. */
export const jsonToken: RegExp = /"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{}:,]|[^\s"[\]{}:,]+/g

export class KeyspaceView {
  readonly stored: StoredKeyspace
  /** How a request names the keyspace. */
  readonly named: { readonly name: string; readonly keyCodec: string }
  /** A codec is undefined if only the application has it. */
  readonly key: Codec<unknown> | undefined
  readonly value: Codec<unknown> | undefined

  constructor(stored: StoredKeyspace) {
    const { key, value } = codecsOf(stored)
    this.stored = stored
    this.named = { name: stored.name, keyCodec: stored.keyCodec }
    this.key = key
    this.value = value
  }

  get valueCodec(): string {
    return this.stored.valueCodec ?? this.value!.name
  }

  get holdsJson(): boolean {
    return this.valueCodec === 'json' || this.valueCodec === 'structured'
  }

  /** What only the application has, and a write would need. */
  get ownCode(): string | undefined {
    if (this.key === undefined) return `the key codec ${this.stored.keyCodec}`
    if (this.value === undefined) return `the value codec ${this.valueCodec}`
    const index = this.stored.indexes.find(({ fields }) => fields === undefined)
    return index && `the function of the index ${index.name}`
  }

  /** The name that selects an index. While a label has several definitions, only their stored names tell them apart. */
  nameOf(index: StoredIndex): string {
    return this.stored.indexes.filter((one) => labelOf(one) === labelOf(index)).length > 1 ? index.name : labelOf(index)
  }

  index(name: string): StoredIndex | undefined {
    return this.stored.indexes.find((index) => this.nameOf(index) === name || index.name === name)
  }

  /** The options of an index that are on, by the names of its definition. */
  traitsOf(index: StoredIndex): string[] {
    return ['unique', 'multiEntry', 'ignoreCase', 'skipNull', 'global'].filter(
      (name) => index[name as keyof StoredIndex] === true,
    )
  }

  /** Describes an index that cannot be read yet. Only the application knows how far it has built that of a function. */
  progressOf({ isBuilt, failure, fields, scanned = 0 }: StoredIndex): string | undefined {
    if (isBuilt) return undefined
    if (failure !== undefined) return `build stopped: ${failure}`
    const [done, all] = [Math.min(scanned, this.stored.records), this.stored.records].map((n) => n.toLocaleString('en'))
    return fields ? `building, ${done} of ${all} records` : 'building in the application'
  }

  keyText(key: Uint8Array): string {
    return toTyped(this.key, key)
  }

  /** Throws `codecs.cannot_encode`, as do `valueFrom` and `rangeOf`. */
  keyFrom(text: string): Uint8Array {
    return fromTyped(this.key, text)
  }

  valueText(value: Uint8Array): string {
    return toTyped(this.value, value)
  }

  /** JSON is stored without its layout, as the application would store it. */
  valueFrom(text: string): Uint8Array {
    if (!this.holdsJson) return fromTyped(this.value, text)
    // Joining the tokens of invalid text, such as `1 2`, could make it valid.
    fromReadable(this.value, text)
    return fromReadable(this.value, text.match(jsonToken)!.join(''))
  }

  keyJson(key: Uint8Array): string {
    return toReadable(this.key, key)
  }

  keyFromJson(json: string): Uint8Array {
    return fromReadable(this.key, json)
  }

  valueJson(value: Uint8Array): string {
    return toReadable(this.value, value)
  }

  /** The bounds on the keys, or on the entries of an index. */
  rangeOf(texts: RangeTexts, index?: StoredIndex): ByteRange {
    const codec: Codec<unknown> = this.key ?? bytes
    const range: Record<string, unknown> = {}
    for (const name of ['prefix', ...optionNames.bounds] as (keyof RangeTexts)[]) {
      const text = texts[name]
      if (text !== undefined) range[name] = index ? indexKeyFrom(text) : decoded(codec, fromTyped(codec, text))
    }
    if (index !== undefined) return this.declared(index).rangeOf(range as IndexKeyRange)
    return encodedBounds(codec, range, (encoded) => (typeof encoded === 'string' ? encodeText(encoded) : encoded))
  }

  /** Its `keysOf` works only for an index of fields. */
  declared(index: StoredIndex): DeclaredIndex {
    const codecs = { key: this.key ?? bytes, value: structured() }
    return new DeclaredIndex(this.stored.name, codecs as never, labelOf(index), index as never)
  }
}

/** An index key is typed like a tuple, and may also hold Dates. */
function indexKeyFrom(text: string): unknown {
  const codec: Codec<unknown> = /^\s*[[{]/.test(text) ? structured() : tuple()
  return decoded(codec, fromTyped(codec, text))
}

function decoded(codec: Codec<unknown>, encoded: Uint8Array): unknown {
  return codec.decode(encoded, 0, encoded.length)
}
