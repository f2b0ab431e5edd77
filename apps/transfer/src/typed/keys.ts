/**
 * Reads typed keys, prefixes and bounds by the types that a keyspace has stored at their place.
 *
 * The place of an element is the range of the keys, or index entries, that begin with the elements before it. Tuples sort by type, so
 * the first and the last entry of that range show whether it has one type, at a cost that does not depend on its size.
 */

import { hasCode } from '@orbitkv/base'
import { fromReadable, partitionedTuple, structured, toTagged, tuple } from '@orbitkv/codecs'
import type { ByteRange, KeyspaceView, RangeTexts, StoredIndex } from '@orbitkv/store/stored'
import { cliErrors } from '../errors.ts'
import { conform, formOfType, readTyped, type TextType, typeOfValue, typesOf, valuesAt } from './text.ts'

export interface StoredRecord {
  /** What it sorts by: its key, or its entry in an index. */
  readonly position: Uint8Array
  readonly key: Uint8Array
  readonly value: Uint8Array
  readonly revision: number
}

export interface Scan {
  readonly range: ByteRange
  readonly index?: StoredIndex | undefined
  readonly keysOnly?: boolean
  readonly limit: number
}

export type Scanner = (view: KeyspaceView, scan: Scan) => AsyncIterable<StoredRecord>

const encoded = /^\{"\$encoded":/

/** Its methods throw `cli.wrong_type`, `codecs.cannot_encode` and `store.bad_range`. */
export class KeyReader {
  readonly #view: KeyspaceView
  readonly #scan: Scanner
  readonly #index: StoredIndex | undefined
  readonly #ends = new Map<string, Promise<unknown[][]>>()

  constructor(view: KeyspaceView, scan: Scanner, index?: StoredIndex) {
    this.#view = view
    this.#scan = scan
    this.#index = index
  }

  /** A whole key. It may be the first of its type, so only an element that is easily mistaken for the stored type is refused. */
  async key(text: string): Promise<Uint8Array> {
    if (!this.#hasElements(text)) return this.#view.keyFrom(text)
    const ends = text.trimStart()[0] === '[' ? [] : await this.#endsAfter([])
    if (ends.length > 0 && ends.every(({ length }) => length > 1))
      throw wrongType('a key has several elements here', `it as in ${jsonOf(ends[0])}`)
    return this.#view.keyFrom(jsonOf(await this.#elements(text, [], true)))
  }

  async range({ prefix, ...bounds }: RangeTexts): Promise<ByteRange> {
    const texts: Record<string, string | undefined> = { prefix, ...bounds }
    const start = this.#hasElements(prefix) ? await this.#elements(prefix, []) : []
    if (start.length > 0) texts.prefix = jsonOf(start)
    for (const [name, text] of Object.entries(bounds))
      if (this.#hasElements(text)) texts[name] = jsonOf(await this.#elements(text, start))
    return this.#view.rangeOf(texts, this.#index)
  }

  #hasElements(text: string | undefined): text is string {
    return text !== undefined && !encoded.test(text) && (!!this.#index || !!this.#view.key?.name.endsWith('tuple'))
  }

  async #elements(text: string, before: readonly unknown[], isKey = false): Promise<unknown[]> {
    const typesAfter = async (start: readonly unknown[]): Promise<TextType[]> =>
      typesOf((await this.#endsAfter(start)).map((elements) => elements[start.length]))
    if (!/^\s*(?:[["]|\{\s*"\$|null$)/.test(text)) return [bareElement(text, await typesAfter(before))]
    const json = fromReadable(structured(), text)
    const elements = [...before]
    for (const element of [structured().decode(json, 0, json.length)].flat())
      elements.push(writtenElement(element, await typesAfter(elements), isKey))
    return elements.slice(before.length)
  }

  /** The elements of the first and the last entry that continue these elements with anything but null. */
  #endsAfter(start: readonly unknown[]): Promise<unknown[][]> {
    const prefix = jsonOf(start)
    if (!this.#ends.has(prefix)) this.#ends.set(prefix, this.#readEnds(prefix))
    return this.#ends.get(prefix)!
  }

  async #readEnds(prefix: string): Promise<unknown[][]> {
    const index = this.#index
    const ends: unknown[][] = []
    try {
      const range = this.#view.rangeOf({ prefix, gt: '[null]' }, index)
      for (const reverse of [false, true]) {
        const scan = { range: { ...range, reverse }, index, keysOnly: !index?.fields, limit: 1 }
        for await (const record of this.#scan(this.#view, scan)) ends.push(elementsOf(this.#view, record, index))
      }
    } catch (error) {
      // The user of one partition cannot list the others. The search itself reports any refusal that concerns it.
      if (!hasCode(error, 'http.forbidden')) throw error
    }
    return ends
  }
}

/** An entry has a Date as its number, so only the record tells them apart. */
export function elementsOf(view: KeyspaceView, { position, key, value }: StoredRecord, index?: StoredIndex): unknown[] {
  if (index === undefined) return view.key!.decode(key, 0, key.length) as unknown[]
  const codec = view.declared(index).isLocal ? partitionedTuple : tuple()
  const elements = codec.decode(position, 0, position.length - key.length - 1)
  const { fields = [] } = index
  const record = index.fields && view.value!.decode(value, 0, value.length)
  return elements.map((element, at) => {
    const path = fields[at - elements.length + fields.length]
    return (path && valuesAt(record, path).find((one) => one instanceof Date && one.getTime() === element)) || element
  })
}

/** A text without JSON's quotes or brackets. */
function bareElement(text: string, types: readonly TextType[]): unknown {
  const [type, other] = types
  // In an empty place, a number is a number.
  if (type === undefined) return /^(?:true|false|-?(?:0|[1-9]\d{0,14})(?:\.\d+)?)$/.test(text) ? JSON.parse(text) : text
  if (other === undefined) {
    const value = type === 'string' ? text : readTyped(text.trim(), type)
    if (value !== undefined) return value
    const tag = type === 'number' && readTyped(text, 'date') ? `{"$date":"${text}"} for a Date` : 'one'
    throw wrongType(`${shown(text)} is not ${formOfType(type)}, which is what is stored here`, tag)
  }
  const typed = ['number', 'date', ...types].find(
    (one) => one !== 'string' && readTyped(text, one as TextType) !== undefined,
  )
  if (typed === undefined && types.includes('string')) return text
  const forms = [...(typed ? [readTyped(text, typed as TextType)] : []), text].map((one) => jsonOf([one]))
  throw wrongType(`the types ${types.join(' and ')} are stored here`, forms.join(' or '))
}

/** An element whose type was written out. */
function writtenElement(element: unknown, types: readonly TextType[], isKey: boolean): unknown {
  const [own, [type]] = [typeOfValue(element), types]
  const isTime = (one: TextType): boolean => one === 'number' || one === 'date'
  if (own === undefined || types.length !== 1 || own === type || (isTime(own) && isTime(type))) return element
  if (type === 'json' || type.endsWith(']')) return element
  const meant = type === 'string' && typeof element !== 'object' ? String(element) : conform(element, type)
  // JSON has no form of its own for these two.
  if (meant !== undefined && (type === 'date' || type === 'bigint')) return meant
  if (meant === undefined && isKey) return element
  const form = meant === undefined ? 'one' : jsonOf(meant)
  throw wrongType(`${jsonOf(element).slice(0, 60)} is not ${formOfType(type)}, which is what is stored here`, form)
}

function jsonOf(value: unknown): string {
  return JSON.stringify(toTagged(value))
}

function shown(text: string): string {
  return JSON.stringify(text.slice(0, 60))
}

function wrongType(problem: string, form: string): Error {
  return cliErrors.wrong_type({ problem, form })
}
