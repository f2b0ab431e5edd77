/**
 * An object store in an Azure Blob Storage container, using Microsoft's SDK, an optional peer dependency. The SDK retries
 * each request. Checksums are stored as blob metadata. The account and its key or SAS come from
 * AZURE_STORAGE_CONNECTION_STRING.
 */

import { buffer } from 'node:stream/consumers'
import { assert, messageOf, OrbitError, second } from '@orbitkv/base'
import { awaited, type Clock } from '@orbitkv/runtime'
import {
  blockBytes,
  blockCount,
  checksumsFromText,
  checksumsToText,
  findDamage,
  makeChecksums,
  md5,
  objectBytesMax,
} from './checksums.ts'
import { objectsErrors } from './errors.ts'
import { checkKey } from './keys.ts'
import type { ListOptions, ObjectInfo, ObjectStore, PutOptions, RequestOptions } from './types.ts'
import { withUploadedFolders } from './uploaded-folders.ts'

type Container = import('@azure/storage-blob').ContainerClient
type SdkOptions = { readonly abortSignal: AbortSignal }

const attempts = 4
/** The SDK has no client-side timeout of its own. */
const requestMsMax = 120 * second

export interface AzureOptions {
  readonly clock: Clock
  /** Default: the environment variable AZURE_STORAGE_CONNECTION_STRING. */
  readonly connectionString?: string | undefined
}

/**
 * Opens the object store at `azure://CONTAINER/PREFIX`, without making a request. Throws `objects.bad_target` or
 * `objects.azure_sdk_missing`.
 */
export async function openAzureObjects(target: string, options: AzureOptions): Promise<ObjectStore> {
  const { clock, connectionString = process.env.AZURE_STORAGE_CONNECTION_STRING ?? '' } = options
  const [container = '', ...names] = target.slice('azure://'.length).split('/')
  const refuse = (problem: string): Error => objectsErrors.bad_target({ target, problem })
  if (!/^(?=.{3,63}$)[a-z0-9]+(-[a-z0-9]+)*$/.test(container)) throw refuse(`'${container}' is not a container name`)
  if (connectionString === '') throw refuse('AZURE_STORAGE_CONNECTION_STRING is not set')
  const sdk = await import('@azure/storage-blob').catch((error: unknown) => {
    throw objectsErrors.azure_sdk_missing({}, error)
  })
  const prefix = names.map((name) => (name === '' ? '' : `${name}/`)).join('')
  const retryOptions = { maxTries: attempts, retryDelayInMs: 100, maxRetryDelayInMs: 10 * second }
  try {
    const client = new sdk.ContainerClient(connectionString, container, { retryOptions })
    return withUploadedFolders(new AzureObjects(client, prefix, clock), clock)
  } catch {
    // Discard the SDK's error, because its message may contain the account key.
    throw refuse('AZURE_STORAGE_CONNECTION_STRING is not a valid connection string')
  }
}

class AzureObjects implements ObjectStore {
  readonly where: string
  readonly #container: Container
  readonly #prefix: string
  readonly #clock: Clock

  constructor(container: Container, prefix: string, clock: Clock) {
    this.#container = container
    this.#prefix = prefix
    this.#clock = clock
    this.where = `the container ${container.containerName} at ${new URL(container.url).host}`
  }

  async put(key: string, body: Uint8Array, { ifAbsent = false, signal }: PutOptions = {}): Promise<void> {
    const blob = this.#blob(key)
    if (body.length > objectBytesMax) throw objectsErrors.too_large({ key, bytes: body.length, max: objectBytesMax })
    const checksums = checksumsToText(await makeChecksums(body, this.#clock))
    const metadata = { orbit_bytes: String(body.length), ...(checksums === '' ? {} : { orbit_crc32c: checksums }) }
    // The SDK retries by itself, so only a check before the upload can tell an existing copy from a lost response.
    if (ifAbsent && (await this.head(key, signal && { signal })) !== undefined) {
      throw objectsErrors.exists({ key, where: this.where })
    }
    const conditions = ifAbsent ? { ifNoneMatch: '*' } : {}
    const bytes = Buffer.from(body.buffer, body.byteOffset, body.length)
    const blobHTTPHeaders = { blobContentMD5: await md5(body, this.#clock) }
    await this.#request('writing', key, signal, async (sdk) => {
      try {
        await blob.upload(bytes, bytes.length, { ...sdk, metadata, conditions, blobHTTPHeaders })
      } catch (error) {
        if (kindOf(error as SdkError) !== 'exists') throw error
        // An earlier attempt whose response was lost may have created the blob. Matching checksums mean success.
        if ((await blob.getProperties(sdk)).metadata?.orbit_crc32c !== checksums) throw error
      }
    })
  }

  get(key: string, options?: RequestOptions): Promise<Uint8Array> {
    return this.getRange(key, 0, objectBytesMax, options)
  }

  async getRange(key: string, start: number, end: number, { signal }: RequestOptions = {}): Promise<Uint8Array> {
    const blob = this.#blob(key)
    assert(start >= 0 && start <= end, 'a range ends after its start')
    if (start === end) return new Uint8Array(0)
    const first = Math.floor(start / blockBytes)
    const from = first * blockBytes
    const count = blockCount(end) * blockBytes - from
    const { body, metadata = {} } = await this.#request('reading', key, signal, async (sdk) => {
      try {
        const { readableStreamBody, metadata } = await blob.download(from, count, sdk)
        return { body: await buffer(readableStreamBody as NodeJS.ReadableStream), metadata }
      } catch (error) {
        // The range starts after the end of the object.
        if ((error as SdkError).statusCode !== 416) throw error
        return { body: Buffer.alloc(0), metadata: (await blob.getProperties(sdk)).metadata }
      }
    })
    const range = new Uint8Array(body.buffer, body.byteOffset, body.length).subarray(start - from, end - from)
    // Tools that copy objects often drop their metadata. Without checksums, the bytes are returned unverified.
    if (metadata.orbit_bytes === undefined) return range
    const corrupt = (offset: number, problem: string): Error =>
      objectsErrors.corrupt({ key, where: this.where, offset, problem })
    const bytes = Number(metadata.orbit_bytes)
    const checksums = Number.isInteger(bytes) ? checksumsFromText(metadata.orbit_crc32c ?? '', bytes) : undefined
    if (checksums === undefined) throw corrupt(0, 'its checksums are malformed')
    const expected = Math.max(0, Math.min(count, bytes - from))
    if (body.length !== expected) throw corrupt(from, `read ${body.length} bytes, expected ${expected}`)
    const damaged = await findDamage(body, first, checksums, this.#clock)
    if (damaged !== undefined) throw corrupt(damaged, 'checksum mismatch')
    return range
  }

  async head(key: string, { signal }: RequestOptions = {}): Promise<ObjectInfo | undefined> {
    const blob = this.#blob(key)
    try {
      const { contentLength = 0 } = await this.#request('checking', key, signal, (sdk) => blob.getProperties(sdk))
      return { key, bytes: contentLength }
    } catch (error) {
      if (error instanceof OrbitError && error.code === 'objects.not_found') return undefined
      throw error
    }
  }

  async *list(prefix: string, { shallow, signal }: ListOptions = {}): AsyncIterable<string> {
    let continuationToken = ''
    do {
      const { value: page } = await this.#request('listing', prefix, signal, async (sdk) => {
        const options = { ...sdk, prefix: this.#prefix + prefix }
        const blobs = shallow
          ? this.#container.listBlobsByHierarchy('/', options)
          : this.#container.listBlobsFlat(options)
        return blobs.byPage(continuationToken === '' ? {} : { continuationToken }).next()
      })
      const { blobItems, blobPrefixes = [] } = page.segment
      for (const { name } of [...blobItems, ...blobPrefixes]) yield name.slice(this.#prefix.length)
      continuationToken = page.continuationToken ?? ''
    } while (continuationToken !== '')
  }

  async delete(key: string, { signal }: RequestOptions = {}): Promise<void> {
    const blob = this.#blob(key)
    await this.#request('deleting', key, signal, (sdk) => blob.deleteIfExists(sdk))
  }

  /** There is nothing to remove: an upload is a single request, so it leaves no temporary data. */
  async sweep(): Promise<number> {
    return 0
  }

  /** There is nothing to close, because the SDK shares its connections across the process. */
  close(): void {}

  #blob(key: string): import('@azure/storage-blob').BlockBlobClient {
    checkKey(key)
    return this.#container.getBlockBlobClient(this.#prefix + key)
  }

  async #request<Result>(
    operation: string,
    key: string,
    signal: AbortSignal | undefined,
    send: (options: SdkOptions) => Promise<Result>,
  ): Promise<Result> {
    const deadline = new AbortController()
    const timer = this.#clock.after(requestMsMax, () => deadline.abort(), awaited)
    try {
      return await send({ abortSignal: AbortSignal.any(signal ? [signal, deadline.signal] : [deadline.signal]) })
    } catch (error) {
      const kind = signal?.aborted ? 'stopped' : kindOf(error as SdkError)
      const reason = deadline.signal.aborted ? 'timed out' : (messageOf(error).split('\n')[0] ?? '')
      throw objectsErrors[kind]({ operation, key, where: this.where, attempts, reason }, error)
    } finally {
      timer.cancel()
    }
  }
}

interface SdkError {
  readonly statusCode?: number
  readonly details?: { readonly errorCode?: string }
}

function kindOf({ statusCode = 0, details }: SdkError): keyof typeof objectsErrors.specs {
  if (details?.errorCode === 'ContainerNotFound') return 'no_bucket'
  if (details?.errorCode === 'BlobAlreadyExists' || statusCode === 412) return 'exists'
  if (statusCode === 404) return 'not_found'
  if (statusCode === 401 || statusCode === 403) return 'denied'
  if (statusCode === 429 || statusCode === 503) return 'overloaded'
  if (statusCode >= 500) return 'server_failed'
  return statusCode >= 300 ? 'refused' : 'unreachable'
}
