/**
 * Decodes a packed body. operation-writer.ts shows the layout.
 *
 * Invariant: every count is checked before anything is made for it, so the limits here bound the work and memory of any body.
 */

import { ByteReader, decodeShortText } from './bytes.ts'
import { wireErrors } from './errors.ts'
import * as flags from './flags.ts'
import {
  type IndexedOperation,
  intents,
  kinds,
  type PackedIndexing,
  type PackedKeyspace,
  type PackedScan,
  type PackedWrite,
} from './packed.ts'

type Kind = IndexedOperation['op']

/** Of one write, for its conditions and for its operations. A body may have twice as many parts in all its writes. */
const partsMax = 10_000
const indexKeysMax = 500_000
const indexKeysPerRecordMax = 1000
const indexesMax = 64
const earlierWritesMax = 256
const nameCharsMax = 255
const textBytesMax = 512 * 1024

const { keysOnly, ttl, lease, ifRevision, keyspace, at, takesSnapshot, indexed, keepExpiry, idempotencyKey } = flags
/** Version 1 accepts its four flags on each of its kinds. */
const ofVersion1 = keysOnly | ttl | lease | ifRevision
const allowedFlags: Record<'alone' | 'condition' | 'mutation', Partial<Record<Kind, number>>> = {
  alone: {
    get: ofVersion1 | keyspace | at | takesSnapshot,
    put: ofVersion1 | keyspace | keepExpiry | idempotencyKey,
    delete: ofVersion1 | keyspace | idempotencyKey,
    increment: ttl | lease | keyspace,
    write: 0,
    scan: keysOnly | keyspace | takesSnapshot,
  },
  condition: { get: ifRevision | keyspace, scan: keyspace },
  mutation: { put: ttl | lease | keyspace | keepExpiry | indexed, delete: keyspace | indexed },
}

/** Indexes must rise, which also limits a body to `packedOperationsMax` operations. */
export function readOperations(body: Uint8Array): IndexedOperation[] {
  const operations: IndexedOperation[] = []
  for (let reader = new OperationReader(body), indexMin = 0; !reader.isAtEnd; ) {
    const operation = reader.operation(allowedFlags.alone)
    if (operation.index < indexMin) throw malformed('the indexes of the operations do not rise')
    indexMin = operation.index + 1
    operations.push(operation)
  }
  return operations
}

/** Most operations name the same keyspace as the last one, also in the next body, and can share its object. */
let lastKeyspace: PackedKeyspace | undefined

class OperationReader extends ByteReader {
  #partsLeft = 2 * partsMax
  #indexKeysLeft = indexKeysMax

  operation(allowed: Partial<Record<Kind, number>>): IndexedOperation {
    const op = kinds[this.u8() - 1]
    const index = this.u8()
    const set = this.u8()
    if (allowed[op] === undefined || (set & ~allowed[op]) !== 0) throw malformed('unknown operation or flag')
    const isRead = op === 'get' || op === 'scan'
    return {
      op,
      index,
      key: this.blob(),
      value: op === 'put' || op === 'increment' ? this.blob() : undefined,
      keysOnly: set & keysOnly ? true : undefined,
      ttl: set & ttl ? this.u64() : undefined,
      lease: set & lease ? this.u64() : undefined,
      ifRevision: set & ifRevision ? this.u64() : undefined,
      keyspace: set & keyspace ? this.#readKeyspace() : undefined,
      at: isRead && set & at ? this.u64() : undefined,
      takesSnapshot: isRead && set & takesSnapshot ? true : undefined,
      keepExpiry: !isRead && set & keepExpiry ? true : undefined,
      idempotencyKey: set & idempotencyKey ? this.#text(256) : undefined,
      indexed: !isRead && set & indexed ? this.#indexing() : undefined,
      write: op === 'write' ? this.#write() : undefined,
      scan: op === 'scan' ? this.#scan() : undefined,
    }
  }

  #readKeyspace(): PackedKeyspace {
    const last = lastKeyspace
    const name = this.#text(nameCharsMax, last?.name)
    const keyCodec = this.#text(nameCharsMax, last?.keyCodec)
    if (name === '') throw malformed('a keyspace has no name')
    if (name !== last?.name || keyCodec !== last.keyCodec) lastKeyspace = { name, keyCodec }
    return lastKeyspace!
  }

  #indexing(): PackedIndexing {
    const replaces = this.u64()
    const updates = this.#list(indexesMax, 'indexes', () => {
      const name = this.#text(nameCharsMax)
      const version = this.#version()
      const set = this.#flags(3)
      const update = { name, version, unique: (set & 1) !== 0, before: this.#indexKeys(), after: this.#indexKeys() }
      return set & 2 ? { ...update, multiEntry: true } : update
    })
    return { replaces, updates }
  }

  #indexKeys(): Uint8Array[] {
    if (this.#indexKeysLeft <= 0)
      throw malformed(`the batch or transaction has over ${indexKeysMax} index entries; split it`)
    const keys = this.#list(indexKeysPerRecordMax, 'keys of one record in one index', () => this.blob())
    // An empty list costs memory too.
    this.#indexKeysLeft -= keys.length || 1
    return keys
  }

  #write(): PackedWrite {
    const intent = intents[this.u8() - 1]
    if (intent === undefined) throw malformed('unknown kind of write')
    const after = this.#list(earlierWritesMax, 'earlier writes', () => this.#text(256))
    const conditions = this.#parts(allowedFlags.condition, 'reads of keys or ranges')
    const operations = this.#parts(allowedFlags.mutation, 'writes')
    return { intent, after: after.length === 0 ? undefined : after, conditions, operations }
  }

  #parts(allowed: Partial<Record<Kind, number>>, what: string): IndexedOperation[] {
    const parts = this.#list(Math.min(partsMax, this.#partsLeft), what, () => this.operation(allowed))
    this.#partsLeft -= parts.length
    return parts
  }

  #scan(): PackedScan {
    const set = this.#flags(7)
    const limit = this.u32()
    const cursor = this.#text(textBytesMax, '') || undefined
    const index =
      set & 2 ? { name: this.#text(nameCharsMax), version: this.#version(), isPartial: (set & 4) !== 0 } : undefined
    const reverse = (set & 1) !== 0
    // The order is that of `boundNames`.
    return {
      reverse,
      limit,
      cursor,
      index,
      prefix: this.#bound(),
      gt: this.#bound(),
      gte: this.#bound(),
      lt: this.#bound(),
      lte: this.#bound(),
    }
  }

  #bound(): Uint8Array | undefined {
    return this.#flags(1) ? this.blob() : undefined
  }

  #list<Item>(countMax: number, what: string, read: () => Item): Item[] {
    const count = this.u32()
    if (count > countMax) throw wireErrors.too_large({ count, what, countMax })
    const items: Item[] = []
    while (items.length < count) items.push(read())
    return items
  }

  /** Returns `likely` without decoding, if the bytes are that ASCII text. */
  #text(charsMax: number, likely?: string): string {
    if (likely !== undefined && this.#takes(likely)) return likely
    const bytes = this.blob()
    const text = bytes.length > 3 * charsMax ? undefined : decodeShortText(bytes)
    if (text === undefined || text.length > charsMax) throw malformed(`a text has more than ${charsMax} characters`)
    return text
  }

  /** Passes the next blob if it is this ASCII text. */
  #takes(text: string): boolean {
    const { bytes, offset } = this
    const start = offset + 4
    if (start + text.length > bytes.length || this.u32() !== text.length) this.offset = offset
    else {
      let at = 0
      while (at < text.length && bytes[start + at] === text.charCodeAt(at) && bytes[start + at] <= 0x7f) at++
      this.offset = at === text.length ? start + at : offset
    }
    return this.offset !== offset
  }

  #version(): number {
    const version = this.u64()
    if (version === 0) throw malformed('an index has version 0')
    return version
  }

  #flags(max: number): number {
    const set = this.u8()
    if (set > max) throw malformed('unknown flag')
    return set
  }
}

function malformed(problem: string): Error {
  return wireErrors.malformed({ problem })
}
