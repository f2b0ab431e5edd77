/**
 * Wraps a bucket so that it can also read the files of a local object store (folder.ts) that another tool has uploaded
 * to it. Such objects are named `KEY.object` and end with their checksums (object-file.ts). If both `KEY` and
 * `KEY.object` exist, `KEY` was written later and takes precedence.
 */

import { hasCode } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { blockBytes, blockCount, findDamage, objectBytesMax } from './checksums.ts'
import { objectsErrors } from './errors.ts'
import { decodeTail, suffix, type Tail, tailBytesMax } from './object-file.ts'
import type { ObjectStore, RequestOptions } from './types.ts'

export function withUploadedFolders(bucket: ObjectStore, clock: Clock): ObjectStore {
  const { where } = bucket

  async function readTail(key: string, options?: RequestOptions): Promise<Tail | undefined> {
    const size = (await bucket.head(key + suffix, options))?.bytes
    if (size === undefined) return undefined
    const tail = decodeTail(await bucket.getRange(key + suffix, Math.max(0, size - tailBytesMax), size, options), size)
    if ('problem' in tail) throw objectsErrors.corrupt({ key, where, ...tail })
    return tail
  }

  /** Reads a range of the uploaded file, if `error` says that the key itself is absent. */
  async function readUploaded(
    error: unknown,
    key: string,
    { start, end }: { readonly start: number; readonly end: number },
    options?: RequestOptions,
  ): Promise<Uint8Array> {
    const tail = hasCode(error, 'objects.not_found') ? await readTail(key, options) : undefined
    if (tail === undefined) throw error
    if (start >= tail.bytes) return new Uint8Array(0)
    const first = Math.floor(start / blockBytes)
    const from = first * blockBytes
    const body = await bucket.getRange(key + suffix, from, Math.min(tail.bytes, blockCount(end) * blockBytes), options)
    const offset = await findDamage(body, first, tail.checksums, clock)
    if (offset !== undefined) throw objectsErrors.corrupt({ key, where, offset, problem: 'checksum mismatch' })
    return body.subarray(start - from, end - from)
  }

  return {
    where,
    put: (key, body, options) => bucket.put(key, body, options),
    get: (key, options) =>
      bucket.get(key, options).catch((error) => readUploaded(error, key, { start: 0, end: objectBytesMax }, options)),
    getRange: (key, start, end, options) =>
      bucket.getRange(key, start, end, options).catch((error) => readUploaded(error, key, { start, end }, options)),
    async head(key, options) {
      const found = (await bucket.head(key, options)) ?? (await readTail(key, options))
      return found && { key, bytes: found.bytes }
    },
    async *list(prefix, options) {
      const listed = new Set<string>()
      for await (const name of bucket.list(prefix, options)) {
        const key = name.endsWith(suffix) ? name.slice(0, -suffix.length) : name
        if (!listed.has(key)) yield key
        listed.add(key)
      }
    },
    async delete(key, options) {
      await bucket.delete(key, options)
      await bucket.delete(key + suffix, options)
    },
    sweep: (folder, options) => bucket.sweep(folder, options),
    close: () => bucket.close(),
  }
}
