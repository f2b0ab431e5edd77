/**
 * An object store in an Azure Blob Storage container, using Microsoft's SDK, an optional peer dependency. Checksums are
 * stored as blob metadata. The account and its key or SAS come from AZURE_STORAGE_CONNECTION_STRING. Without that, the
 * machine's managed identity signs in to AZURE_STORAGE_ACCOUNT_URL.
 *
 * Requests are retried here, because the SDK retries neither 429, 502 and 504 nor a request that hangs.
 */

import { assert, hasCode, KiB, messageOf, OrbitError, raceAbort, second } from '@orbitkv/base'
import {
  assertPeerVersion,
  awaited,
  type Clock,
  type RandomUint32,
  realRandomUint32,
  type Timer,
} from '@orbitkv/runtime'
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
import { type AzureConfig, azureConfig } from './config.ts'
import { objectsErrors } from './errors.ts'
import { checkKey } from './keys.ts'
import { type Failure, retrying } from './retry.ts'
import type { RequestName } from './s3-failures.ts'
import { settingsOfQuery } from './target-query.ts'
import type { ListOptions, ObjectInfo, ObjectStore, PutOptions, RequestOptions } from './types.ts'
import { withUploadedFolders } from './uploaded-folders.ts'

type Container = import('@azure/storage-blob').ContainerClient
type SdkOptions = { readonly abortSignal: AbortSignal }

/** Restarts an attempt's timeout, with extra time for sending `bytes`. */
type Extend = (bytes?: number) => void

/** The SDK does not report the progress of an upload, so its timeout allows for this rate. */
const uploadBytesPerSecondMin = 128 * KiB
const transientKinds = ['overloaded', 'server_failed', 'unreachable', 'no_identity']

export interface AzureOptions {
  readonly clock: Clock
  readonly randomUint32?: RandomUint32
  /** Default: the environment variable AZURE_STORAGE_CONNECTION_STRING. */
  readonly connectionString?: string | undefined
}

/**
 * Opens the object store at `azure://CONTAINER/PREFIX`, without making a request. Throws `objects.bad_target` or
 * `objects.azure_sdk_missing`.
 */
export async function openAzureObjects(target: string, options: AzureOptions): Promise<ObjectStore> {
  const [path = '', query = ''] = target.slice('azure://'.length).split('?', 2)
  const [container = '', ...names] = path.split('/')
  // The query is not quoted, because it may be a misplaced SAS.
  const refuse = (problem: string): Error => objectsErrors.bad_target({ target: `azure://${path}`, problem })
  if (!/^(?=.{3,63}$)[a-z0-9]+(-[a-z0-9]+)*$/.test(container)) throw refuse(`'${container}' is not a container name`)
  const { values: config, faults } = azureConfig.read(settingsOfQuery(query))
  if (faults.length > 0) throw refuse(`${faults[0].field} ${faults[0].fault}`)
  const prefix = names.map((name) => (name === '' ? '' : `${name}/`)).join('')
  const client = await connect(container, options, refuse)
  return withUploadedFolders(new AzureObjects(client, prefix, config, options), options.clock)
}

async function connect(container: string, options: AzureOptions, refuse: (why: string) => Error): Promise<Container> {
  const { AZURE_STORAGE_ACCOUNT_URL: account = '', AZURE_CLIENT_ID: clientId = '' } = process.env
  const { connectionString = process.env.AZURE_STORAGE_CONNECTION_STRING ?? '' } = options
  if (connectionString === '' && account === '') {
    throw refuse('AZURE_STORAGE_CONNECTION_STRING is not set, nor AZURE_STORAGE_ACCOUNT_URL for a managed identity')
  }
  assertPeerVersion('@azure/storage-blob', import.meta.url)
  const sdk = await import('@azure/storage-blob').catch((error: unknown) => {
    throw objectsErrors.azure_sdk_missing({}, error)
  })
  const pipeline = { retryOptions: { maxTries: 1 } }
  if (connectionString === '') {
    if (!account.startsWith('https://') || !URL.canParse(account)) {
      throw refuse('AZURE_STORAGE_ACCOUNT_URL must have the form https://ACCOUNT.blob.core.windows.net')
    }
    assertPeerVersion('@azure/identity', import.meta.url)
    const { ManagedIdentityCredential } = await import('@azure/identity').catch((error: unknown) => {
      throw objectsErrors.azure_identity_missing({}, error)
    })
    const identity = new ManagedIdentityCredential(clientId === '' ? {} : { clientId })
    return new sdk.BlobServiceClient(account, identity, pipeline).getContainerClient(container)
  }
  try {
    return new sdk.ContainerClient(connectionString, container, pipeline)
  } catch {
    // Discard the SDK's error, because its message may contain the account key.
    throw refuse('AZURE_STORAGE_CONNECTION_STRING is not a valid connection string')
  }
}

class AzureObjects implements ObjectStore {
  readonly where: string
  readonly #container: Container
  readonly #prefix: string
  readonly #config: AzureConfig
  readonly #clock: Clock
  readonly #randomUint32: RandomUint32

  constructor(container: Container, prefix: string, config: AzureConfig, options: AzureOptions) {
    this.#container = container
    this.#prefix = prefix
    this.#config = config
    this.#clock = options.clock
    this.#randomUint32 = options.randomUint32 ?? realRandomUint32
    this.where = `the container ${container.containerName} at ${new URL(container.url).host}`
  }

  async put(key: string, body: Uint8Array, { ifAbsent = false, signal, upkeep }: PutOptions = {}): Promise<void> {
    const blob = this.#blob(key)
    if (body.length > objectBytesMax) throw objectsErrors.too_large({ key, bytes: body.length, max: objectBytesMax })
    const checksums = checksumsToText(await makeChecksums(body, this.#clock, upkeep))
    const metadata = { orbit_bytes: String(body.length), ...(checksums === '' ? {} : { orbit_crc32c: checksums }) }
    // After a retry, only a check before the upload can tell an existing copy from a lost response.
    if (ifAbsent && (await this.head(key, signal && { signal })) !== undefined) {
      throw objectsErrors.exists({ key, where: this.where })
    }
    const conditions = ifAbsent ? { ifNoneMatch: '*' } : {}
    const bytes = Buffer.from(body.buffer, body.byteOffset, body.length)
    const blobHTTPHeaders = { blobContentMD5: await md5(body, this.#clock) }
    const { accessTier: tier, encryptionScope } = this.#config
    const placement = {
      ...(tier === 'default' ? {} : { tier }),
      ...(encryptionScope === '' ? {} : { encryptionScope }),
    }
    await this.#request('writing', key, signal, async (sdk, extend) => {
      extend(bytes.length)
      try {
        await blob.upload(bytes, bytes.length, { ...sdk, ...placement, metadata, conditions, blobHTTPHeaders })
      } catch (error) {
        if (!['exists', 'retained'].includes(kindOf(error as SdkError))) throw error
        // An earlier attempt whose response was lost may have created the blob. Matching checksums mean success.
        if ((await blob.getProperties(sdk)).metadata?.orbit_crc32c === checksums) return
        throw ifAbsent ? objectsErrors.exists({ key, where: this.where }, error) : error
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
    const { body, metadata = {} } = await this.#request('reading', key, signal, async (sdk, extend) => {
      try {
        const { readableStreamBody, metadata } = await blob.download(from, count, sdk)
        const chunks: Buffer[] = []
        for await (const chunk of readableStreamBody as AsyncIterable<Buffer>) {
          chunks.push(chunk)
          extend()
        }
        return { body: Buffer.concat(chunks), metadata }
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
      if (hasCode(error, 'objects.not_found')) return undefined
      throw error
    }
  }

  async *list(prefix: string, { shallow, signal, sizes }: ListOptions = {}): AsyncIterable<string> {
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
      for (const { name, properties } of blobItems)
        if (properties.contentLength !== undefined)
          sizes?.set(name.slice(this.#prefix.length), properties.contentLength)
      for (const { name } of [...blobItems, ...blobPrefixes]) yield name.slice(this.#prefix.length)
      continuationToken = page.continuationToken ?? ''
    } while (continuationToken !== '')
  }

  async delete(key: string, { signal }: RequestOptions = {}): Promise<void> {
    const blob = this.#blob(key)
    await this.#request('deleting', key, signal, (sdk) =>
      blob.deleteIfExists(sdk).catch((error: SdkError) => {
        // Azure deletes a blob only together with its snapshots.
        if (error.details?.errorCode !== 'SnapshotsPresent') throw error
        return blob.deleteIfExists({ ...sdk, deleteSnapshots: 'include' })
      }),
    )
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

  #request<Result>(
    operation: string,
    key: string,
    signal: AbortSignal | undefined,
    send: (options: SdkOptions, extend: Extend) => Promise<Result>,
  ): Promise<Result> {
    const { retryCount } = this.#config
    return retrying(
      { clock: this.#clock, randomUint32: this.#randomUint32, retryCount, signal },
      () => this.#attempt(signal, send),
      (error) => classify(error, { operation, key, where: this.where }, signal),
    )
  }

  /** Rejects as soon as it is stopped or times out, since the SDK ignores its signal in some steps. */
  async #attempt<Result>(
    signal: AbortSignal | undefined,
    send: (options: SdkOptions, extend: Extend) => Promise<Result>,
  ): Promise<Result> {
    const deadline = new AbortController()
    const abortSignal = AbortSignal.any(signal ? [signal, deadline.signal] : [deadline.signal])
    abortSignal.throwIfAborted()
    let timer: Timer | undefined
    const extend: Extend = (bytes = 0) => {
      timer?.cancel()
      const ms = this.#config.connectionTimeout + Math.floor((bytes / uploadBytesPerSecondMin) * second)
      timer = this.#clock.after(ms, () => deadline.abort(new Error('timed out')), awaited)
    }
    extend()
    try {
      return await raceAbort(send({ abortSignal }, extend), abortSignal, () => {
        throw abortSignal.reason
      })
    } finally {
      timer?.cancel()
    }
  }
}

interface SdkError {
  readonly name?: string
  readonly statusCode?: number
  readonly details?: { readonly errorCode?: string }
  readonly response?: { readonly headers?: { get(name: string): string | undefined } }
}

function classify(error: unknown, request: RequestName, signal: AbortSignal | undefined): Failure {
  if (error instanceof OrbitError) return { isRetryable: false, error: () => error }
  const kind = signal?.aborted ? 'stopped' : kindOf(error as SdkError)
  const { statusCode, response } = error as SdkError
  const reason = messageOf(error).split('\n')[0] || `status ${statusCode}`
  return {
    isRetryable: transientKinds.includes(kind),
    retryAfterMs: (Number(response?.headers?.get('retry-after')) || 0) * second,
    error: (attempts) => objectsErrors[kind]({ ...request, attempts, reason }, error),
  }
}

function kindOf({ name = '', statusCode = 0, details }: SdkError): keyof typeof objectsErrors.specs {
  if (/^(CredentialUnavailable|Authentication(Required)?)Error$/.test(name)) return 'no_identity'
  if (details?.errorCode?.startsWith('BlobImmutable')) return 'retained'
  if (details?.errorCode === 'ContainerNotFound') return 'no_bucket'
  if (details?.errorCode === 'BlobAlreadyExists' || statusCode === 412) return 'exists'
  if (statusCode === 404) return 'not_found'
  if (statusCode === 401 || statusCode === 403) return 'denied'
  if (statusCode === 429 || statusCode === 503) return 'overloaded'
  if (statusCode === 408 || (statusCode >= 500 && statusCode !== 501)) return 'server_failed'
  return statusCode >= 300 ? 'refused' : 'unreachable'
}
