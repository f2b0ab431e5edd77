/**
 * S3 requests through the AWS SDK, an optional peer that loads when a bucket is first opened. The SDK retries each
 * request; s3-failures.ts translates what it throws.
 */

import { second } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'
import { md5 } from './checksums.ts'
import type { S3Config } from './config.ts'
import { objectsErrors } from './errors.ts'
import { statusOf } from './s3-failures.ts'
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

export interface S3Requests {
  /** The service's address. */
  readonly endpoint: string
  put(key: string, body: Uint8Array, request: PutRequest): Promise<void>
  createMultipartUpload(key: string, request: PutRequest): Promise<string>
  uploadPart(key: string, upload: string, part: number, body: Uint8Array, signal?: AbortSignal): Promise<string>
  completeMultipartUpload(key: string, upload: string, tags: readonly string[], request: PutRequest): Promise<void>
  abortMultipartUpload(key: string, upload: string): Promise<void>
  get(key: string, range: { from: number; to: number } | undefined, signal?: AbortSignal): Promise<S3Response>
  head(key: string, signal?: AbortSignal): Promise<{ bytes: number; metadata: Readonly<Record<string, string>> }>
  list(prefix: string, after: string | undefined, options: ListOptions): Promise<{ keys: string[]; next?: string }>
  delete(key: string, signal?: AbortSignal): Promise<void>
  close(): void
}

/** The maximum number of connections per client. */
const connectionsMax = 16

export async function openS3(config: S3Config, clock: Clock): Promise<S3Requests> {
  const sdk = await import('@aws-sdk/client-s3').catch((error: unknown) => {
    throw objectsErrors.sdk_missing({}, error)
  })
  const { bucket: Bucket, connectionTimeout } = config
  const endpoint = endpointOf(config)
  // Outside AWS, the region only affects the request signature.
  const region = config.region === '' && endpoint !== undefined ? 'us-east-1' : config.region
  const checksums = config.serviceChecksums === 'when_supported' ? 'WHEN_SUPPORTED' : 'WHEN_REQUIRED'
  const client = new sdk.S3Client({
    ...(region === '' ? {} : { region }),
    // Services other than AWS rarely support virtual-hosted bucket names.
    ...(endpoint === undefined ? {} : { endpoint, forcePathStyle: true }),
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
  const until = (signal: AbortSignal | undefined) => (signal === undefined ? {} : { abortSignal: signal })
  let hasOwnKey: boolean | undefined

  /**
   * Returns the encryption header for an upload. The AES256 header would override a bucket's KMS key, so it is sent
   * only to buckets without one.
   */
  async function encryption(signal: AbortSignal | undefined): Promise<{ ServerSideEncryption?: 'AES256' }> {
    if (!config.enableServerSideEncryption) return {}
    hasOwnKey ??= await client.send(new sdk.GetBucketEncryptionCommand({ Bucket }), until(signal)).then(
      ({ ServerSideEncryptionConfiguration: found }) =>
        found?.Rules?.some((rule) => rule.ApplyServerSideEncryptionByDefault?.SSEAlgorithm?.startsWith('aws:kms')) ??
        false,
      (error: Error) => {
        // AWS encrypts every bucket by default, so there the header is safe to omit when the setting cannot be read.
        if (error.name === 'AccessDenied') return /(^|\.)amazonaws\.com(\.cn)?$/.test(hostOf(endpoint))
        if (error.name !== 'NoSuchBucket' && [404, 405, 501].includes(statusOf(error) ?? 0)) return false
        // The setting is unknown for now, so the next write asks again. If the cause also affects this write, the write
        // reports the error.
        if ([400, 403].includes(statusOf(error) ?? 0)) return undefined
        throw error
      },
    )
    return hasOwnKey === true ? {} : { ServerSideEncryption: 'AES256' }
  }

  return {
    endpoint: endpoint ?? ['s3', region, 'amazonaws.com'].filter((part) => part !== '').join('.'),
    async put(Key, Body, { metadata, ifAbsent, signal }) {
      const condition = ifAbsent ? { IfNoneMatch: '*' } : {}
      const headers = { ContentMD5: await contentMd5(Body, clock), ...condition, ...(await encryption(signal)) }
      await client.send(new sdk.PutObjectCommand({ Bucket, Key, Body, Metadata: metadata, ...headers }), until(signal))
    },
    async createMultipartUpload(Key, { metadata, signal }) {
      const command = new sdk.CreateMultipartUploadCommand({
        Bucket,
        Key,
        Metadata: metadata,
        ...(await encryption(signal)),
      })
      return (await client.send(command, until(signal))).UploadId ?? ''
    },
    async uploadPart(Key, UploadId, PartNumber, Body, signal) {
      const ContentMD5 = await contentMd5(Body, clock)
      const command = new sdk.UploadPartCommand({ Bucket, Key, UploadId, PartNumber, Body, ContentMD5 })
      return (await client.send(command, until(signal))).ETag ?? ''
    },
    async completeMultipartUpload(Key, UploadId, tags, { ifAbsent, signal }) {
      const MultipartUpload = { Parts: tags.map((ETag, i) => ({ ETag, PartNumber: i + 1 })) }
      const condition = ifAbsent ? { IfNoneMatch: '*' } : {}
      await client.send(
        new sdk.CompleteMultipartUploadCommand({ Bucket, Key, UploadId, MultipartUpload, ...condition }),
        until(signal),
      )
    },
    async abortMultipartUpload(Key, UploadId) {
      await client.send(new sdk.AbortMultipartUploadCommand({ Bucket, Key, UploadId }))
    },
    async get(Key, range, signal) {
      const Range = range === undefined ? {} : { Range: `bytes=${range.from}-${range.to - 1}` }
      const { Body, Metadata } = await client.send(new sdk.GetObjectCommand({ Bucket, Key, ...Range }), until(signal))
      const body = Body === undefined ? new Uint8Array(0) : await Body.transformToByteArray()
      return { body, metadata: Metadata ?? {} }
    },
    async head(Key, signal) {
      const { ContentLength, Metadata } = await client.send(new sdk.HeadObjectCommand({ Bucket, Key }), until(signal))
      return { bytes: ContentLength ?? 0, metadata: Metadata ?? {} }
    },
    async list(Prefix, after, { shallow, signal }) {
      const more = {
        ...(after === undefined ? {} : { ContinuationToken: after }),
        ...(shallow ? { Delimiter: '/' } : {}),
      }
      const page = await client.send(new sdk.ListObjectsV2Command({ Bucket, Prefix, ...more }), until(signal))
      const keys = (page.Contents ?? []).map(({ Key }) => Key ?? '')
      for (const folder of page.CommonPrefixes ?? []) keys.push(folder.Prefix ?? '')
      return { keys, ...(page.NextContinuationToken === undefined ? {} : { next: page.NextContinuationToken }) }
    },
    async delete(Key, signal) {
      await client.send(new sdk.DeleteObjectCommand({ Bucket, Key }), until(signal))
    },
    close() {
      client.destroy()
    },
  }
}

/** Object Lock requires a checksum header on uploads, and Content-MD5 is the one that every service accepts. */
async function contentMd5(body: Uint8Array, clock: Clock): Promise<string> {
  return (await md5(body, clock)).toString('base64')
}

function hostOf(endpoint: string | undefined): string {
  return endpoint === undefined ? 'amazonaws.com' : new URL(endpoint).hostname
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
