/** Checks cold values against the checksums in their pointers, and cold objects against the list in a backup. */

/// <reference lib="es2024.collection" />

import { hasCode, messageOf } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import {
  type ColdPointer,
  ColdRecord,
  coldChunkBytes as chunkBytes,
  type Engine,
  type HeldColdObject,
  type Keyspace,
  type Pause,
} from '@orbitkv/engine'
import type { ObjectStore } from '@orbitkv/objects'
import { chunkIndexes } from './cold-cache.ts'
import { type ColdStorage, objectKey } from './cold-storage.ts'

const keysPerSlice = 512
/** An object's values are in key order, so successive batches read different ranges. */
const valuesPerBatch = 100_000

export interface ColdKey {
  readonly keyspace: Keyspace
  readonly key: Uint8Array
}

/** A missing or corrupt object, and the keys whose values are lost with it. */
export interface ColdLoss {
  readonly object: string
  readonly offset: number
  readonly problem: string
  readonly keys: ColdKey[]
}

type ColdValue = ColdKey & { readonly pointer: ColdPointer }

/** Reads every current cold value, bypassing the cache. Fails if the object store is unreachable. */
export async function findColdLosses(engine: Engine, storage: ColdStorage, pause: Pause): Promise<ColdLoss[]> {
  const losses = new Map<string, ColdLoss>()
  for await (const batch of coldValues(engine, pause)) {
    for (const [object, values] of Map.groupBy(batch, ({ pointer }) => pointer.object)) {
      const chunks = await readChunks(storage, object, values)
      for (const [index, { keyspace, key, pointer }] of values.entries()) {
        if (index % keysPerSlice === 0) await pause()
        const problem = problemOf(pointer, chunks)
        if (problem === undefined) continue
        if (!losses.has(object)) losses.set(object, { object, offset: pointer.offset, problem, keys: [] })
        losses.get(object)!.keys.push({ keyspace, key })
      }
    }
  }
  return [...losses.values()]
}

async function* coldValues(engine: Engine, pause: Pause): AsyncIterable<ColdValue[]> {
  let batch: ColdValue[] = []
  for (const keyspace of engine.keyspaces()) {
    let after: { gt?: Uint8Array } = {}
    for (let count = keysPerSlice; count === keysPerSlice; await pause()) {
      count = 0
      for (const record of engine.range(keyspace, { ...after, limit: keysPerSlice })) {
        const keyOf = (): Uint8Array =>
          Uint8Array.from(record.bytes.subarray(record.keyStart, record.keyStart + record.keyBytes))
        if (record instanceof ColdRecord) batch.push({ keyspace, key: keyOf(), pointer: record.pointer })
        if (++count === keysPerSlice) after = { gt: keyOf() }
      }
      if (batch.length < valuesPerBatch) continue
      yield batch
      batch = []
    }
  }
  yield batch
}

/** Maps each chunk index to its bytes, or to the reason why they are lost. */
async function readChunks(
  storage: ColdStorage,
  object: string,
  values: readonly ColdValue[],
): Promise<Map<number, Uint8Array | string>> {
  const bucket = await storage.open()
  const read = async (index: number): Promise<[number, Uint8Array | string]> => {
    const start = index * chunkBytes
    return [
      index,
      await bucket.getRange(objectKey(object), start, start + chunkBytes, storage.untilStopped).catch(lossOf),
    ]
  }
  return new Map(await Promise.all([...new Set(values.flatMap(({ pointer }) => chunkIndexes(pointer)))].map(read)))
}

/** Reads fetch whole chunks, so corruption affects every value in its chunk. */
function problemOf(pointer: ColdPointer, chunks: ReadonlyMap<number, Uint8Array | string>): string | undefined {
  let checksum = 0
  for (const index of chunkIndexes(pointer)) {
    const chunk = chunks.get(index)!
    if (typeof chunk === 'string') return chunk
    const start = pointer.offset - index * chunkBytes
    const part = chunk.subarray(Math.max(0, start), start + pointer.bytes)
    checksum = crc32c(checksum, part, 0, part.length)
  }
  return checksum === pointer.checksum ? undefined : 'checksum mismatch'
}

/** Verifies the objects that a backup lists. Fails if the object store is unreachable. */
export async function checkColdObjects(
  bucket: Pick<ObjectStore, 'get'>,
  objects: readonly HeldColdObject[],
): Promise<{ object: string; problem: string }[]> {
  const faults = []
  for (const { id, bytes, checksum } of objects) {
    const object = objectKey(id)
    const body = await bucket.get(object).catch(lossOf)
    if (typeof body === 'string') faults.push({ object, problem: body })
    else if (
      (bytes > 0 && body.length !== bytes) ||
      (checksum !== undefined && crc32c(0, body, 0, body.length) !== checksum)
    ) {
      faults.push({ object, problem: 'checksum mismatch' })
    }
  }
  return faults
}

function lossOf(error: unknown): string {
  if (hasCode(error, 'objects.not_found') || hasCode(error, 'objects.corrupt')) return messageOf(error)
  throw error
}
