/**
 * S3 requests through the AWS SDK, an optional peer that loads when a bucket is first opened. The SDK retries each
 * request; s3-failures.ts translates what it throws.
 */

import type { Readable } from 'node:stream'
import type { PutObjectCommandInput, StorageClass } from '@aws-sdk/client-s3'
import { second } from '@orbitkv/base'
import { assertPeerVersion, type Clock, realClock } from '@orbitkv/runtime'
import { md5 } from './checksums.ts'
import type { S3Config, S3Settings } from './config.ts'
import { objectsErrors } from './errors.ts'
import { type SignedRequest, translateForGoogle } from './google.ts'
import { isRetained, statusOf } from './s3-failures.ts'
import type { ListOptions } from './types.ts'

export interface S3Response {
  readonly body: Uint8Array
  readonly metadata: Readonly<Record<string, string>>
}

interface PutRequest {
  readonly metadata: Record<string, string>
  readonly ifAbsent: boolean
  readonly signal: AbortSignal | undefined
}

interface S3Head {
  readonly bytes: number
  readonly metadata: Readonly<Record<string, string>>
  /** Describes the Object Lock that protects the object now, if the credentials may read it. */
  readonly lock: string | undefined
}

/** Where a listing continues: at the service's token or, if it gave none, after a key. */
export interface ListCursor {
  readonly token: string | undefined
  readonly key: string
}

/** How an upload says that the object must not exist. */
type Precondition = 'google' | 'if-none-match' | 'none'

export interface S3Requests {
  /** The service's address. */
  readonly endpoint: string
  put(key: string, body: Uint8Array, request: PutRequest): Promise<void>
  createMultipartUpload(key: string, request: PutRequest): Promise<string>
  uploadPart(key: string, upload: string, part: number, body: Uint8Array, signal?: AbortSignal): Promise<string>
  completeMultipartUpload(key: string, upload: string, tags: readonly string[], request: PutRequest): Promise<void>
  abortMultipartUpload(key: string, upload: string): Promise<void>
  get(key: string, range: { from: number; to: number } | undefined, signal?: AbortSignal): Promise<S3Response>
  head(key: string, signal?: AbortSignal): Promise<S3Head>
  list(
    prefix: string,
    after: ListCursor | undefined,
    options: ListOptions,
  ): Promise<{ keys: string[]; sizes?: readonly (number | undefined)[]; next?: ListCursor }>
  delete(key: string, signal?: AbortSignal): Promise<void>
  close(): void
}

type Encryption = Pick<PutObjectCommandInput, 'ServerSideEncryption' | 'SSEKMSKeyId'>

/** The maximum number of connections per client. */
const connectionsMax = 16

export async function openS3(config: S3Settings, clock: Clock, isGoogle = false): Promise<S3Requests> {
  assertPeerVersion('@aws-sdk/client-s3', import.meta.url)
  const sdk = await import('@aws-sdk/client-s3').catch((error: unknown) => {
    throw objectsErrors.sdk_missing({}, error)
  })
  const { bucket: Bucket, connectionTimeout, addressing = 'auto' } = config
  const endpoint = endpointOf(config)
  // Outside AWS, the region only affects the request signature.
  const region = config.region === '' && endpoint !== undefined ? 'us-east-1' : config.region
  const checksums = config.serviceChecksums === 'when_supported' ? 'WHEN_SUPPORTED' : 'WHEN_REQUIRED'
  const client = new sdk.S3Client({
    ...(region === '' ? {} : { region }),
    ...(endpoint === undefined ? {} : { endpoint }),
    // Services other than AWS rarely support virtual-hosted bucket names.
    forcePathStyle: addressing === 'auto' ? endpoint !== undefined : addressing === 'path',
    maxAttempts: config.retryCount + 1,
    retryMode: 'standard',
    requestChecksumCalculation: checksums,
    responseChecksumValidation: checksums,
    requestHandler: {
      connectionTimeout,
      // An idle timeout, not a total one: a large part may take longer on a slow link.
      socketTimeout: connectionTimeout,
      socketAcquisitionWarningTimeout: 3600 * second,
      httpAgent: { keepAlive: true, maxSockets: connectionsMax },
      httpsAgent: { keepAlive: true, maxSockets: connectionsMax },
    },
  })
  /** Where the last request went. Without `endpoint`, the SDK may take an address from the environment or a profile. */
  let host = ''
  client.middlewareStack.add(
    (next) => (args) => {
      host = (args.request as { hostname: string }).hostname
      return next(args)
    },
    { step: 'build' },
  )
  const until = (signal: AbortSignal | undefined) => (signal === undefined ? {} : { abortSignal: signal })
  const storageClass = config.storageClass === '' ? {} : { StorageClass: config.storageClass as StorageClass }
  const hasGoogleKey = isGoogle && config.kmsKey !== ''
  let hasOwnKey: boolean | undefined
  /** The forms that the service may support, best first. A `gs://` target may name an endpoint that speaks only S3. */
  let preconditions: readonly Precondition[] = [...(isGoogle ? (['google'] as const) : []), 'if-none-match', 'none']

  /** Sends a conditional write in the best form that the service accepts, and remembers that form. */
  async function conditionally(send: (form: Precondition) => Promise<unknown>, forms = preconditions): Promise<void> {
    try {
      await send(forms[0])
      // Google itself ignores the other forms, so a passing refusal must not make them the rule.
      if (!host.endsWith('.googleapis.com')) preconditions = forms
    } catch (error) {
      const refusals = { google: [400, 403, 501], 'if-none-match': [501], none: [] as number[] }[forms[0]]
      if (!refusals.includes(statusOf(error) ?? 0) || isRetained(error)) throw error
      await conditionally(send, forms.slice(1))
    }
  }

  async function putObject(input: PutObjectCommandInput, form: Precondition, signal?: AbortSignal): Promise<void> {
    const command = new sdk.PutObjectCommand({ ...input, ...conditionOf(form) })
    const google = {
      ...(form === 'google' ? { 'x-goog-if-generation-match': '0' } : {}),
      ...(hasGoogleKey ? { 'x-goog-encryption-kms-key-name': config.kmsKey } : {}),
    }
    if (Object.keys(google).length > 0) {
      // This step runs for each attempt, after the SDK has signed it.
      command.middlewareStack.add(
        (next) => async (args) => {
          translateForGoogle(args.request as SignedRequest, google, await client.config.credentials())
          return next(args)
        },
        { step: 'deserialize' },
      )
    }
    await client.send(command, until(signal))
  }

  /**
   * Returns the encryption header for an upload. The AES256 header would override a bucket's KMS key, so it is sent
   * only to buckets without one.
   */
  async function encryption(signal: AbortSignal | undefined): Promise<Encryption> {
    if (config.kmsKey !== '') return isGoogle ? {} : { ServerSideEncryption: 'aws:kms', SSEKMSKeyId: config.kmsKey }
    if (!config.enableServerSideEncryption) return {}
    hasOwnKey ??= await client.send(new sdk.GetBucketEncryptionCommand({ Bucket }), until(signal)).then(
      ({ ServerSideEncryptionConfiguration: found }) =>
        found?.Rules?.some((rule) => rule.ApplyServerSideEncryptionByDefault?.SSEAlgorithm?.startsWith('aws:kms')) ??
        false,
      (error: Error) => {
        // AWS encrypts every bucket by default, so there the header is safe to omit when the setting cannot be read.
        if (error.name === 'AccessDenied')
          return /(^|\.)amazonaws\.(com|com\.cn|eu)$/.test(host) || encryptsUnasked(signal)
        if (error.name !== 'NoSuchBucket' && [404, 405, 501].includes(statusOf(error) ?? 0)) return false
        // The setting is unknown for now, so the next write asks again. If the cause also affects this write, the write
        // reports the error.
        if ([400, 403].includes(statusOf(error) ?? 0)) return undefined
        throw error
      },
    )
    return hasOwnKey === true ? {} : { ServerSideEncryption: 'AES256' }
  }

  /** Finds out with an empty object whether the bucket encrypts by default. Undefined if it refuses that object. */
  async function encryptsUnasked(signal: AbortSignal | undefined): Promise<boolean | undefined> {
    const probe = { Bucket, Key: [config.prefix, 'encryption-probe'].filter(Boolean).join('/') }
    const Body = new Uint8Array(0)
    const input = { ...probe, Body, ContentMD5: await contentMd5(Body, clock) }
    const put = (headers: Encryption) => client.send(new sdk.PutObjectCommand({ ...input, ...headers }), until(signal))
    try {
      // A service that cannot encrypt gets no object at all. A policy that demands the KMS key answers with 403.
      await put({ ServerSideEncryption: 'AES256' }).catch((error) => statusOf(error) === 403 || Promise.reject(error))
      const { ServerSideEncryption: applied } = await put({}).catch((error) =>
        statusOf(error) === 403 ? { ServerSideEncryption: undefined } : Promise.reject(error),
      )
      // A write-once bucket keeps the probe, which harms nothing.
      await client.send(new sdk.DeleteObjectCommand(probe), until(signal)).catch(() => {})
      return applied !== undefined
    } catch (error) {
      if ([400, 405, 501].includes(statusOf(error) ?? 0)) return undefined
      throw error
    }
  }

  return {
    endpoint: endpoint ?? ['s3', region, 'amazonaws.com'].filter((part) => part !== '').join('.'),
    async put(Key, Body, { metadata, ifAbsent, signal }) {
      const input = {
        Bucket,
        Key,
        Body,
        Metadata: metadata,
        ContentMD5: await contentMd5(Body, clock),
        ...storageClass,
        ...(await encryption(signal)),
      }
      const send = (form: Precondition) => putObject(input, form, signal)
      if (!ifAbsent) return send('none')
      return hasGoogleKey ? send('google') : conditionally(send)
    },
    async createMultipartUpload(Key, { metadata, signal }) {
      const input = { Bucket, Key, Metadata: metadata, ...storageClass, ...(await encryption(signal)) }
      return (await client.send(new sdk.CreateMultipartUploadCommand(input), until(signal))).UploadId ?? ''
    },
    async uploadPart(Key, UploadId, PartNumber, Body, signal) {
      const ContentMD5 = await contentMd5(Body, clock)
      const command = new sdk.UploadPartCommand({ Bucket, Key, UploadId, PartNumber, Body, ContentMD5 })
      return (await client.send(command, until(signal))).ETag ?? ''
    },
    async completeMultipartUpload(Key, UploadId, tags, { ifAbsent, signal }) {
      const MultipartUpload = { Parts: tags.map((ETag, i) => ({ ETag, PartNumber: i + 1 })) }
      const input = { Bucket, Key, UploadId, MultipartUpload }
      const send = (form: Precondition) =>
        client.send(new sdk.CompleteMultipartUploadCommand({ ...input, ...conditionOf(form) }), until(signal))
      await (ifAbsent ? conditionally(send) : send('none'))
    },
    async abortMultipartUpload(Key, UploadId) {
      await client.send(new sdk.AbortMultipartUploadCommand({ Bucket, Key, UploadId }))
    },
    async get(Key, range, signal) {
      const Range = range === undefined ? {} : { Range: `bytes=${range.from}-${range.to - 1}` }
      const { Body, Metadata } = await client.send(new sdk.GetObjectCommand({ Bucket, Key, ...Range }), until(signal))
      const body = Body === undefined ? new Uint8Array(0) : await readBody(Body as Readable, connectionTimeout)
      return { body, metadata: Metadata ?? {} }
    },
    async head(Key, signal) {
      const found = await client.send(new sdk.HeadObjectCommand({ Bucket, Key }), until(signal))
      const { ObjectLockRetainUntilDate: end, ObjectLockLegalHoldStatus: hold } = found
      const period = end !== undefined && end.getTime() > clock.now() ? `locked until ${end.toISOString()}` : undefined
      const lock = hold === 'ON' ? 'under a legal hold' : period
      return { bytes: found.ContentLength ?? 0, metadata: found.Metadata ?? {}, lock }
    },
    async list(Prefix, after, { shallow, signal }) {
      const more = {
        ...(after && (after.token === undefined ? { StartAfter: after.key } : { ContinuationToken: after.token })),
        ...(shallow ? { Delimiter: '/' } : {}),
      }
      const page = await client.send(new sdk.ListObjectsV2Command({ Bucket, Prefix, ...more }), until(signal))
      const keys = (page.Contents ?? []).map(({ Key }) => Key ?? '')
      const sizes = (page.Contents ?? []).map(({ Size }) => Size)
      for (const folder of page.CommonPrefixes ?? []) keys.push(folder.Prefix ?? '')
      // Some services send a token with the last page, empty or not, and some send none with a truncated page.
      const token = page.NextContinuationToken || undefined
      if (!(page.IsTruncated ?? token !== undefined)) return { keys, sizes }
      // The keys in a folder sort after its name, and before that name with a tilde.
      const last = keys.toSorted().at(-1)?.replace(/\/$/, '/~')
      return { keys, sizes, next: { token, key: last ?? after?.key ?? '' } }
    },
    async delete(Key, signal) {
      await client.send(new sdk.DeleteObjectCommand({ Bucket, Key }), until(signal))
    },
    close() {
      client.destroy()
    },
  }
}

function conditionOf(form: Precondition): { IfNoneMatch?: string } {
  return form === 'if-none-match' ? { IfNoneMatch: '*' } : {}
}

/** Object Lock requires a checksum header on uploads, and Content-MD5 is the one that every service accepts. */
async function contentMd5(body: Uint8Array, clock: Clock): Promise<string> {
  return (await md5(body, clock)).toString('base64')
}

/** Reads a response's body with an idle timeout, because some versions of the SDK end theirs once the headers have arrived. */
async function readBody(body: Readable, idleMsMax: number): Promise<Uint8Array> {
  const stall = (): void => void body.destroy(Object.assign(new Error('the download stalled'), { code: 'ETIMEDOUT' }))
  const chunks: Buffer[] = []
  let timer = realClock.after(idleMsMax, stall)
  try {
    for await (const chunk of body) {
      chunks.push(chunk)
      timer.cancel()
      timer = realClock.after(idleMsMax, stall)
    }
  } finally {
    timer.cancel()
  }
  const bytes = new Uint8Array(chunks.reduce((sum, { length }) => sum + length, 0))
  chunks.reduce((at, chunk) => at + chunk.copy(bytes, at), 0)
  return bytes
}

/** Returns the endpoint as a full URL, or undefined to use AWS's default. */
function endpointOf({ endpoint, enableSsl }: S3Config): string | undefined {
  if (endpoint === '') return undefined
  const url = endpoint.includes('://') ? endpoint : `${enableSsl ? 'https' : 'http'}://${endpoint}`
  if (!/^https?:/.test(url) || !URL.canParse(url)) {
    throw objectsErrors.bad_target({ target: endpoint, problem: 'an endpoint is HOST:PORT, or an http or https URL' })
  }
  if (enableSsl && endpoint.startsWith('http://')) {
    throw objectsErrors.bad_target({ target: endpoint, problem: 'it is not encrypted, but enable_ssl is true' })
  }
  return url
}
