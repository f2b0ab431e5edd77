/**
 * Values in cold storage. An engine keeps such a record's key and metadata, and a pointer in place of its value, so
 * that only reading the value needs the object store. Spec: docs/formats/tiers-v1.md
 */

import { copyBytes } from '@orbitkv/bytes'
import { Loads } from './loads.ts'
import type { RecordView } from './record.ts'

export const coldPointerBytes = 20

export interface ColdPointer {
  /** The id of the object that holds the value, as 16 hexadecimal digits. */
  readonly object: string
  readonly offset: number
  readonly bytes: number
  readonly checksum: number
}

export interface ColdReader {
  /**
   * Returns the value if it is cached. Otherwise starts fetching it and throws `engine.cold` (see `coldMiss`), or
   * throws `engine.cold_failed` if a fetch of it has just failed.
   */
  read(pointer: ColdPointer): Uint8Array
  /** Fetches a value asynchronously. Rejects with `engine.cold_failed`. */
  fetch(pointer: ColdPointer): Promise<Uint8Array>
}

/** Decodes the pointer that a cold record stores in place of its value. */
export function pointerOf({ bytes, valueStart }: RecordView): ColdPointer {
  const stored = Buffer.from(bytes.buffer, bytes.byteOffset + valueStart, coldPointerBytes)
  const object = stored.toString('hex', 0, 8)
  return { object, offset: stored.readUInt32LE(8), bytes: stored.readUInt32LE(12), checksum: stored.readUInt32LE(16) }
}

export function encodePointer({ object, offset, bytes, checksum }: ColdPointer): Uint8Array {
  const stored = Buffer.alloc(coldPointerBytes)
  stored.write(object, 'hex')
  stored.writeUInt32LE(offset, 8)
  stored.writeUInt32LE(bytes, 12)
  stored.writeUInt32LE(checksum, 16)
  return stored
}

/** The view of a cold record. Only reading `valueStart` loads the value, and it throws like `ColdReader.read`. */
export class ColdRecord implements RecordView {
  readonly kind = 'put'
  readonly expired = false
  readonly keyStart = 0
  readonly keyBytes: number
  readonly valueBytes: number
  readonly keyspace: number
  readonly revision: number
  readonly createRevision: number
  readonly version: number
  readonly previousRevision: number
  readonly expiresAt: number
  readonly lease: number
  readonly tag: number
  /** The key, followed by space for the value. */
  readonly bytes: Uint8Array
  readonly pointer: ColdPointer
  readonly #reader: ColdReader
  #isLoaded = false

  constructor(stored: RecordView, reader: ColdReader) {
    this.pointer = pointerOf(stored)
    this.#reader = reader
    this.keyBytes = stored.keyBytes
    this.valueBytes = this.pointer.bytes
    this.keyspace = stored.keyspace
    this.revision = stored.revision
    this.createRevision = stored.createRevision
    this.version = stored.version
    this.previousRevision = stored.previousRevision
    this.expiresAt = stored.expiresAt
    this.lease = stored.lease
    this.tag = stored.tag
    this.bytes = new Uint8Array(this.keyBytes + this.valueBytes)
    copyBytes(this.bytes, 0, stored.bytes, stored.keyStart, stored.keyStart + stored.keyBytes)
  }

  get valueStart(): number {
    if (!this.#isLoaded) this.#load(Loads.read(this.pointer, this.#reader))
    return this.keyBytes
  }

  /** Loads the value, so that reading `valueStart` can no longer throw. */
  async fetch(): Promise<this> {
    this.#load(await this.#reader.fetch(this.pointer))
    return this
  }

  #load(value: Uint8Array): void {
    this.bytes.set(value, this.keyBytes)
    this.#isLoaded = true
  }
}

/** A record as an engine stores it. If it is cold, its value is a pointer. */
export interface StoredRecord extends RecordView {
  readonly isCold: boolean
}

export function handOut(record: StoredRecord | undefined, reader: ColdReader): RecordView | undefined {
  return record?.isCold === true ? new ColdRecord(record, reader) : record
}

export function* handOutAll(records: Iterable<StoredRecord>, reader: ColdReader): Iterable<RecordView> {
  for (const record of records) yield record.isCold ? new ColdRecord(record, reader) : record
}

/** For asynchronous reads: fetches the record's value if it is cold. */
export function withFetchedValue(record: RecordView | undefined): RecordView | undefined | Promise<RecordView> {
  return record instanceof ColdRecord ? record.fetch() : record
}
