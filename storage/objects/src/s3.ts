/**
 * An object store in a bucket of S3 or an S3-compatible service. Checksums are stored as metadata
 * (`x-amz-meta-orbit-crc32c`, `x-amz-meta-orbit-bytes`). Large objects use concurrent multipart uploads.
 *
 * The SDK finds credentials and retries requests. It does not retry a truncated or corrupt response body, or a conflict
 * between conditional writes, so those are retried here.
 */

import { assert, forEachConcurrently, MiB, raceAbort } from '@orbitkv/base'
import type { Clock, RandomUint32 } from '@orbitkv/runtime'
import {
  blockBytes,
  blockCount,
  checksumsFromText,
  checksumsToText,
  findDamage,
  makeChecksums,
  objectBytesMax,
} from './checksums.ts'
import type { S3Config } from './config.ts'
import { objectsErrors } from './errors.ts'
import { checkKey } from './keys.ts'
import { retrying } from './retry.ts'
import { attemptsOf, classifyFailure, isRetained, isUploadGone, statusOf } from './s3-failures.ts'
import { type ListCursor, openS3, type S3Requests, type S3Response } from './s3-requests.ts'
import type { ChangeOptions, ListOptions, ObjectInfo, ObjectStore, PutOptions, RequestOptions } from './types.ts'
import { withUploadedFolders } from './uploaded-folders.ts'

/** The part size of multipart uploads. S3 requires at least 5 MiB for all parts but the last. */
const partBytes = 8 * MiB
const concurrentPartsMax = 4

export interface S3Options {
  readonly clock: Clock
  readonly randomUint32: RandomUint32
  readonly config: S3Config
  /** Whether the service is Google Cloud Storage. */
  readonly isGoogle?: boolean
}

export async function openS3Objects(options: S3Options): Promise<ObjectStore> {
  return withUploadedFolders(
    new S3Objects(options, await openS3(options.config, options.clock, options.isGoogle)),
    options.clock,
  )
}

class S3Objects implements ObjectStore {
  readonly where: string
  readonly #options: S3Options
  readonly #requests: S3Requests
  readonly #prefix: string

  constructor(options: S3Options, requests: S3Requests) {
    this.#options = options
    this.#requests = requests
    const { bucket, prefix } = options.config
    this.#prefix = prefix === '' ? '' : `${prefix}/`
    this.where = `the bucket ${bucket} at ${requests.endpoint}`
  }

  async put(
    key: string,
    body: Uint8Array,
    { ifAbsent = false, heedsLock, signal, upkeep }: PutOptions = {},
  ): Promise<void> {
    checkKey(key)
    if (body.length > objectBytesMax) throw objectsErrors.too_large({ key, bytes: body.length, max: objectBytesMax })
    const checksums = checksumsToText(await makeChecksums(body, this.#options.clock, upkeep))
    const metadata = { 'orbit-crc32c': checksums, 'orbit-bytes': String(body.length) }
    // Some services ignore or refuse If-None-Match, so check first as well. On those, a race remains between the check
    // and the put.
    if (ifAbsent && (await this.head(key, { signal: signal as AbortSignal })) !== undefined) {
      throw objectsErrors.exists({ key, where: this.where })
    }
    if (heedsLock) await this.#checkLock('writing', key, signal)
    const options = { metadata, ifAbsent, signal }
    // Google does not evaluate preconditions in a multipart upload.
    const hasParts = body.length > 2 * partBytes && !this.#options.isGoogle
    await this.#retrying('writing', key, signal, async (attempt) => {
      try {
        if (hasParts) await this.#putParts(key, body, options)
        else await this.#requests.put(this.#prefix + key, body, options)
      } catch (error) {
        // A completion whose response was lost has ended the upload, so its repeat finds none.
        if (isUploadGone(error) && (await this.#hasStored(key, checksums, signal))) return
        // An earlier attempt whose response was lost may have created the object. If this was a retry and the stored
        // checksums match, the write has succeeded.
        if (!isAlreadyPresent(error)) throw error
        const refusal = ifAbsent ? objectsErrors.exists({ key, where: this.where }, error) : error
        if (attempt + attemptsOf(error) === 2) throw refusal
        if (!(await this.#hasStored(key, checksums, signal))) throw refusal
      }
    })
  }

  async #hasStored(key: string, checksums: string, signal: AbortSignal | undefined): Promise<boolean> {
    try {
      return (await this.#requests.head(this.#prefix + key, signal)).metadata['orbit-crc32c'] === checksums
    } catch (error) {
      if (isMissing(error)) return false
      throw error
    }
  }

  async #putParts(
    key: string,
    body: Uint8Array,
    options: { metadata: Record<string, string>; ifAbsent: boolean; signal: AbortSignal | undefined },
  ): Promise<void> {
    const name = this.#prefix + key
    const { signal } = options
    const upload = await this.#requests.createMultipartUpload(name, options)
    const starts = Array.from({ length: Math.ceil(body.length / partBytes) }, (_, part) => part * partBytes)
    const tags: string[] = []
    try {
      await forEachConcurrently(starts, concurrentPartsMax, async (start, part) => {
        const bytes = body.subarray(start, start + partBytes)
        tags[part] = await this.#requests.uploadPart(name, upload, part + 1, bytes, signal)
      })
      await this.#requests.completeMultipartUpload(name, upload, tags, options)
    } catch (error) {
      // Abort the upload, or its parts would be billed indefinitely. If that fails too, a lifecycle rule must remove
      // them.
      await this.#requests.abortMultipartUpload(name, upload).catch(() => undefined)
      throw error
    }
  }

  get(key: string, { signal }: RequestOptions = {}): Promise<Uint8Array> {
    checkKey(key)
    return this.#retrying('reading', key, signal, async () => {
      const response = await this.#requests.get(this.#prefix + key, undefined, signal)
      if (!hasChecksums(response)) return response.body
      const { bytes, checksums } = this.#checksumsOf(key, response)
      if (response.body.length !== bytes) throw this.#wrongLength(key, response.body.length, bytes)
      await this.#check(key, response.body, 0, checksums)
      return response.body
    })
  }

  getRange(key: string, start: number, end: number, { signal }: RequestOptions = {}): Promise<Uint8Array> {
    checkKey(key)
    assert(start >= 0 && start <= end, 'a range ends after its start')
    if (start === end) return Promise.resolve(new Uint8Array(0))
    const first = Math.floor(start / blockBytes)
    const from = first * blockBytes
    return this.#retrying('reading', key, signal, async () => {
      const response = await this.#blocks(key, from, blockCount(end) * blockBytes, signal)
      if (response === undefined) return new Uint8Array(0)
      if (!hasChecksums(response)) return response.body.subarray(start - from, end - from)
      const { bytes, checksums } = this.#checksumsOf(key, response)
      const expected = Math.max(0, Math.min(bytes, blockCount(end) * blockBytes) - from)
      if (response.body.length !== expected) throw this.#wrongLength(key, response.body.length, expected)
      await this.#check(key, response.body, first, checksums)
      return response.body.subarray(start - from, Math.max(start - from, Math.min(end, bytes) - from))
    })
  }

  /** Reads the bytes `[from, to)`. Returns undefined if `from` is past the object's end, where services answer 416. */
  async #blocks(
    key: string,
    from: number,
    to: number,
    signal: AbortSignal | undefined,
  ): Promise<S3Response | undefined> {
    try {
      return await this.#requests.get(this.#prefix + key, { from, to }, signal)
    } catch (error) {
      if (statusOf(error) !== 416) throw error
      const { metadata, bytes } = await this.#requests.head(this.#prefix + key, signal)
      if (Number(metadata['orbit-bytes'] ?? bytes) <= from) return undefined
      throw error
    }
  }

  async head(key: string, { signal }: RequestOptions = {}): Promise<ObjectInfo | undefined> {
    checkKey(key)
    return this.#retrying('checking', key, signal, async () => {
      try {
        const { metadata, bytes } = await this.#requests.head(this.#prefix + key, signal)
        return { key, bytes: Number(metadata['orbit-bytes'] ?? bytes) }
      } catch (error) {
        if (isMissing(error)) return undefined
        throw error
      }
    })
  }

  async *list(prefix: string, options: ListOptions = {}): AsyncIterable<string> {
    let after: ListCursor | undefined
    do {
      const {
        keys,
        sizes = [],
        next,
      } = await this.#retrying('listing', prefix, options.signal, () =>
        this.#requests.list(this.#prefix + prefix, after, options),
      )
      // A listing that is cut short would make backups or claims look absent.
      if (
        next !== undefined &&
        (next.token === undefined
          ? next.key <= (after?.key ?? '')
          : next.token === after?.token && next.key <= after.key)
      ) {
        const reason = 'its listing is incomplete and does not advance'
        throw objectsErrors.refused({ operation: 'listing', key: prefix, where: this.where, reason })
      }
      for (const [index, bytes] of sizes.entries())
        if (bytes !== undefined) options.sizes?.set(keys[index].slice(this.#prefix.length), bytes)
      for (const key of keys) yield key.slice(this.#prefix.length)
      after = next
    } while (after !== undefined)
  }

  async delete(key: string, { heedsLock, signal }: ChangeOptions = {}): Promise<void> {
    checkKey(key)
    // In a versioned bucket, deleting an absent object would leave a delete marker.
    if (heedsLock && (await this.#checkLock('deleting', key, signal)) === 'absent') return
    await this.#retrying('deleting', key, signal, async () => {
      try {
        await this.#requests.delete(this.#prefix + key, signal)
      } catch (error) {
        // Google Cloud Storage answers 404 for an absent object, whereas S3 answers 204.
        if (!isMissing(error)) throw error
      }
    })
  }

  /** Throws `objects.retained` if Object Lock protects the object. */
  #checkLock(operation: string, key: string, signal: AbortSignal | undefined): Promise<'absent' | 'unlocked'> {
    return this.#retrying(operation, key, signal, async () => {
      try {
        const { lock } = await this.#requests.head(this.#prefix + key, signal)
        if (lock === undefined) return 'unlocked'
        throw objectsErrors.retained({ operation, key, where: this.where, reason: lock })
      } catch (error) {
        if (isMissing(error)) return 'absent'
        throw error
      }
    })
  }

  /** Incomplete multipart uploads are left to a bucket lifecycle rule, because their owners are unknown. */
  sweep(): Promise<number> {
    return Promise.resolve(0)
  }

  close(): void {
    this.#requests.close()
  }

  #retrying<Result>(
    operation: string,
    key: string,
    signal: AbortSignal | undefined,
    attempt: (number: number) => Promise<Result>,
  ): Promise<Result> {
    const { clock, randomUint32, config } = this.#options
    const name = { operation, key, where: this.where }
    const work = retrying({ clock, randomUint32, retryCount: config.retryCount, signal }, attempt, (error) =>
      classifyFailure(error, name),
    )
    // The SDK ignores the signal while it waits between attempts, so reject here as soon as it is aborted.
    return raceAbort(work, signal, () => {
      throw objectsErrors.stopped(name)
    })
  }

  #checksumsOf(key: string, { metadata }: S3Response): { bytes: number; checksums: Uint32Array } {
    const bytes = Number(metadata['orbit-bytes'] ?? Number.NaN)
    const checksums = Number.isInteger(bytes) ? checksumsFromText(metadata['orbit-crc32c'] ?? '', bytes) : undefined
    if (checksums === undefined) throw this.#corrupt(key, 0, 'its checksums are malformed')
    return { bytes, checksums }
  }

  async #check(key: string, body: Uint8Array, first: number, checksums: Uint32Array): Promise<void> {
    const damaged = await findDamage(body, first, checksums, this.#options.clock)
    if (damaged !== undefined) throw this.#corrupt(key, damaged, 'checksum mismatch')
  }

  /** The error for a body whose length differs from what was written, for example after truncation in transit. */
  #wrongLength(key: string, found: number, expected: number): Error {
    return this.#corrupt(key, Math.min(found, expected), `read ${found} bytes, expected ${expected}`)
  }

  #corrupt(key: string, offset: number, problem: string): Error {
    return objectsErrors.corrupt({ key, where: this.where, offset, problem })
  }
}

/** Whether the object still has its checksums. Tools that copy objects often drop the metadata that holds them. */
function hasChecksums({ metadata }: S3Response): boolean {
  return metadata['orbit-bytes'] !== undefined
}

function isMissing(error: unknown): boolean {
  const { name } = (error ?? {}) as { name?: string }
  return name === 'NotFound' || name === 'NoSuchKey' || (statusOf(error) === 404 && name !== 'NoSuchBucket')
}

function isAlreadyPresent(error: unknown): boolean {
  return statusOf(error) === 412 || isRetained(error)
}
