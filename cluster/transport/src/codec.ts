/**
 * Encodes the values that travel between nodes, and between the workers of one node. Spec: docs/formats/peer-v1.md
 *
 * `v8.serialize` would tie the protocol to the Node version: an older Node cannot read a newer one's format.
 */

/// <reference lib="es2024.string" />

import { types } from 'node:util'
import { KiB } from '@orbitkv/base'
import { peerErrors } from './errors.ts'

const tags = {
  undefined: 1,
  null: 2,
  false: 3,
  true: 4,
  number: 5,
  bigint: 6,
  string: 7,
  bytes: 8,
  array: 9,
  object: 10,
  map: 11,
  set: 12,
  date: 13,
} as const
const depthMax = 256
/** Most strings are names of members. Up to this length, a loop costs less than a call of the UTF-8 codec. */
const shortTextMax = 24
/** Short strings that were decoded lately, by a hash of their bytes. Using one again as a name needs no look-up in V8. */
const recentTexts = new Array<string>(1024).fill('')

const threadScratch = Buffer.allocUnsafeSlow(256 * KiB)

/** Returns a new buffer whose first `headerBytes` are left for the caller to fill. */
export function encode(value: unknown, headerBytes = 0): Buffer {
  return encodeInto(Buffer.allocUnsafe(512), headerBytes, value)
}

/** Encodes from `start` on, in a larger buffer if need be. */
export function encodeInto(target: Buffer, start: number, value: unknown): Buffer {
  const writer = new Writer(target, start)
  writer.value(value, 0)
  return writer.buffer.subarray(0, writer.offset)
}

/** Byte strings in the result are views of `buffer`. Throws `peer.bad_message`. */
export function decode(buffer: Buffer, start = 0): unknown {
  const reader = new Reader(buffer, start)
  const value = reader.value(0)
  if (reader.offset !== buffer.length) throw peerErrors.bad_message({ problem: 'trailing bytes' })
  return value
}

/**
 * Encodes a message for another thread, which costs a fraction of cloning its objects and byte strings. Returns undefined if
 * only cloning can preserve the message.
 */
export function encodeForThread(value: unknown): ArrayBuffer | undefined {
  const writer = new Writer(threadScratch, 0)
  try {
    writer.value(value, 0)
  } catch {
    return undefined
  }
  const { buffer, byteOffset } = writer.buffer
  return writer.hasLoneSurrogate ? undefined : (buffer.slice(byteOffset, byteOffset + writer.offset) as ArrayBuffer)
}

/** Byte strings in the result are plain Uint8Arrays, as after cloning. */
export function decodeFromThread(message: ArrayBuffer): unknown {
  const buffer = Buffer.from(message)
  return new Reader(buffer, 0, true).value(0)
}

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length)
}

function checkDepth(depth: number): void {
  if (depth > depthMax) throw peerErrors.bad_message({ problem: `nested deeper than ${depthMax} levels` })
}

class Writer {
  buffer: Buffer
  offset: number
  /** Whether UTF-8 has changed a string. */
  hasLoneSurrogate = false
  #view: DataView

  constructor(buffer: Buffer, offset: number) {
    this.buffer = buffer
    this.#view = viewOf(buffer)
    this.offset = offset
  }

  value(value: unknown, depth: number): void {
    checkDepth(depth)
    if (typeof value === 'number') this.#number(tags.number, value)
    else if (typeof value === 'string') this.#text(tags.string, value)
    else if (typeof value === 'boolean') this.#tag(value ? tags.true : tags.false, 0)
    else if (typeof value === 'bigint') this.#text(tags.bigint, String(value))
    else if (value === undefined) this.#tag(tags.undefined, 0)
    else if (value === null) this.#tag(tags.null, 0)
    else if (Array.isArray(value)) this.#list(tags.array, value, depth)
    else if (types.isUint8Array(value)) this.#bytes(value)
    else this.#object(value, depth)
  }

  #object(value: object, depth: number): void {
    const type = Object.prototype.toString.call(value)
    if (type === '[object Object]') {
      const keys = Object.keys(value)
      this.#length(tags.object, keys.length, 0)
      for (const key of keys) {
        this.#text(tags.string, key)
        this.value((value as Record<string, unknown>)[key], depth + 1)
      }
    } else if (types.isMap(value)) this.#list(tags.map, [...value], depth)
    else if (types.isSet(value)) this.#list(tags.set, [...value], depth)
    else if (types.isDate(value)) this.#number(tags.date, value.getTime())
    else throw peerErrors.bad_message({ problem: `${type} cannot be sent to another node` })
  }

  #list(tag: number, items: readonly unknown[], depth: number): void {
    this.#length(tag, items.length, 0)
    for (const item of items) this.value(item, depth + 1)
  }

  #number(tag: number, value: number): void {
    this.#tag(tag, 8)
    this.#view.setFloat64(this.offset, value, true)
    this.offset += 8
  }

  #text(tag: number, text: string): void {
    if (text.length <= shortTextMax && this.#ascii(tag, text)) return
    const length = Buffer.byteLength(text)
    this.hasLoneSurrogate ||= length > text.length && !text.isWellFormed()
    this.#length(tag, length, length)
    this.offset += this.buffer.write(text, this.offset)
  }

  /** Writes nothing unless the whole text is ASCII. */
  #ascii(tag: number, text: string): boolean {
    this.#reserve(this.offset + 5 + text.length)
    const { buffer, offset } = this
    for (let at = 0; at < text.length; at++) {
      const code = text.charCodeAt(at)
      if (code > 0x7f) return false
      buffer[offset + 5 + at] = code
    }
    this.#length(tag, text.length, text.length)
    this.offset += text.length
    return true
  }

  #bytes(bytes: Uint8Array): void {
    this.#length(tags.bytes, bytes.length, bytes.length)
    this.buffer.set(bytes, this.offset)
    this.offset += bytes.length
  }

  #length(tag: number, length: number, payloadBytes: number): void {
    this.#tag(tag, 4 + payloadBytes)
    this.#view.setUint32(this.offset, length, true)
    this.offset += 4
  }

  /** Writes a tag and reserves space for what follows it. */
  #tag(tag: number, payloadBytes: number): void {
    this.#reserve(this.offset + 1 + payloadBytes)
    this.buffer[this.offset++] = tag
  }

  #reserve(end: number): void {
    if (end <= this.buffer.length) return
    const larger = Buffer.allocUnsafe(end + this.buffer.length)
    this.buffer.copy(larger, 0, 0, this.offset)
    this.buffer = larger
    this.#view = viewOf(larger)
  }
}

class Reader {
  offset: number
  readonly #buffer: Buffer
  readonly #view: DataView
  /** Set if byte strings are plain views of this memory, which the buffer fills. */
  readonly #memory: ArrayBufferLike | undefined

  constructor(buffer: Buffer, offset: number, isPlain = false) {
    this.#buffer = buffer
    this.#view = viewOf(buffer)
    this.#memory = isPlain ? buffer.buffer : undefined
    this.offset = offset
  }

  value(depth: number): unknown {
    checkDepth(depth)
    const tag = this.#buffer[this.#take(1)]
    switch (tag) {
      case tags.undefined:
        return undefined
      case tags.null:
        return null
      case tags.false:
        return false
      case tags.true:
        return true
      case tags.number:
        return this.#view.getFloat64(this.#take(8), true)
      case tags.date:
        return new Date(this.#view.getFloat64(this.#take(8), true))
      case tags.bigint:
        return this.#bigint()
      case tags.string:
        return this.#text()
      case tags.bytes:
        return this.#bytes()
      case tags.array:
        return this.#list(depth)
      case tags.set:
        return new Set(this.#list(depth))
      case tags.map:
        return this.#map(depth)
      case tags.object:
        return this.#object(depth)
      default:
        throw peerErrors.bad_message({ problem: `unknown tag ${tag}` })
    }
  }

  #object(depth: number): object {
    const object: Record<string, unknown> = {}
    for (let left = this.#length(); left > 0; left--) {
      const key = this.value(depth + 1)
      if (typeof key !== 'string') throw peerErrors.bad_message({ problem: 'a property name is not a string' })
      const value = this.value(depth + 1)
      if (key !== '__proto__') object[key] = value
      else Object.defineProperty(object, key, { value, enumerable: true, writable: true, configurable: true })
    }
    return object
  }

  #map(depth: number): Map<unknown, unknown> {
    const entries = this.#list(depth)
    if (!entries.every(Array.isArray)) throw peerErrors.bad_message({ problem: 'a map entry is not a pair' })
    return new Map(entries as [unknown, unknown][])
  }

  #list(depth: number): unknown[] {
    const items: unknown[] = []
    for (let left = this.#length(); left > 0; left--) items.push(this.value(depth + 1))
    return items
  }

  #bytes(): Uint8Array {
    const length = this.#length()
    const start = this.#take(length)
    return this.#memory ? new Uint8Array(this.#memory, start, length) : this.#buffer.subarray(start, this.offset)
  }

  #bigint(): bigint {
    const digits = this.#text()
    if (!/^-?\d+$/.test(digits)) throw peerErrors.bad_message({ problem: 'malformed integer' })
    return BigInt(digits)
  }

  #text(): string {
    const buffer = this.#buffer
    const length = this.#length()
    const start = this.#take(length)
    if (length > shortTextMax) return buffer.toString('utf8', start, this.offset)
    let hash = length
    for (let at = start; at < this.offset; at++) hash = (Math.imul(hash, 31) + buffer[at]) | 0
    const slot = hash & (recentTexts.length - 1)
    if (!isAsciiAt(buffer, start, length, recentTexts[slot]))
      recentTexts[slot] = buffer.toString('utf8', start, this.offset)
    return recentTexts[slot]
  }

  #length(): number {
    return this.#view.getUint32(this.#take(4), true)
  }

  /** Advances past `length` bytes and returns where they start. */
  #take(length: number): number {
    if (length > this.#buffer.length - this.offset) throw peerErrors.bad_message({ problem: 'truncated value' })
    this.offset += length
    return this.offset - length
  }
}

function isAsciiAt(buffer: Buffer, start: number, length: number, text: string): boolean {
  if (text.length !== length) return false
  for (let at = 0; at < length; at++) {
    const byte = buffer[start + at]
    if (byte > 0x7f || byte !== text.charCodeAt(at)) return false
  }
  return true
}
