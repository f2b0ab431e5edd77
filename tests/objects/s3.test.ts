/** The S3 object store against MinIO: the shared suite, checksums, encryption and Object Lock. */

import assert from 'node:assert/strict'
import { after, before, test } from 'node:test'
import {
  CreateBucketCommand,
  HeadObjectCommand,
  PutBucketEncryptionCommand,
  PutObjectCommand,
  PutObjectLockConfigurationCommand,
} from '@aws-sdk/client-s3'
import { MiB, Random } from '@orbitkv/base'
import { kmsKey, noMinio, openBucket, type S3Server, startFaulty, startS3 } from './servers.ts'
import { objectStoreSuite } from './suite.ts'

const skip = noMinio
let server: S3Server
before(async () => {
  if (!skip) server = await startS3()
})
after(() => server?.close())

let opened = 0
objectStoreSuite('s3', () => openBucket(server.endpoint, { prefix: `store-${opened++}` }), skip)

const head = (Bucket: string, Key: string) => server.client.send(new HeadObjectCommand({ Bucket, Key }))
/** One request, and a multipart upload. */
const bodies = [new Random(1).bytes(5000), Buffer.alloc(17 * MiB, 'orbit')]

test('service_checksums = when_supported round-trips', { skip }, async () => {
  const objects = await openBucket(server.endpoint, { settings: { service_checksums: 'when_supported' } })
  for (const body of bodies) {
    await objects.put('body', body)
    assert.ok(Buffer.from(await objects.get('body')).equals(body))
  }
})

test('a flipped bit is reported with its offset, and other ranges stay readable', { skip }, async () => {
  const objects = await openBucket(server.endpoint)
  const body = Buffer.from(new Random(4).bytes(3 * MiB))
  await objects.put('flip', body)
  const { Metadata } = await head('bucket', 'flip')
  const Body = body.with(2 * MiB + 77, body[2 * MiB + 77]! ^ 4)
  await server.client.send(new PutObjectCommand({ Bucket: 'bucket', Key: 'flip', Metadata, Body }))
  await assert.rejects(objects.get('flip'), { code: 'objects.corrupt', message: new RegExp(`byte ${2 * MiB}`) })
  await assert.rejects(objects.getRange('flip', 2 * MiB, 2 * MiB + 1), { code: 'objects.corrupt' })
  assert.ok(body.subarray(10, 2 * MiB).equals(await objects.getRange('flip', 10, 2 * MiB)))
})

test('an object without our checksums is refused', { skip }, async () => {
  await server.client.send(new PutObjectCommand({ Bucket: 'bucket', Key: 'foreign', Body: 'text' }))
  const objects = await openBucket(server.endpoint)
  await assert.rejects(objects.get('foreign'), { code: 'objects.corrupt', message: /no OrbitKV checksums/ })
})

test("objects are encrypted with the bucket's KMS key, or else with AES256", { skip }, async () => {
  await server.client.send(new CreateBucketCommand({ Bucket: 'kms' }))
  const Rules = [{ ApplyServerSideEncryptionByDefault: { SSEAlgorithm: 'aws:kms' as const, KMSMasterKeyID: kmsKey } }]
  await server.client.send(
    new PutBucketEncryptionCommand({ Bucket: 'kms', ServerSideEncryptionConfiguration: { Rules } }),
  )
  for (const [bucket, algorithm] of Object.entries({ kms: 'aws:kms', bucket: 'AES256' })) {
    const objects = await openBucket(server.endpoint, { bucket })
    for (const body of bodies) {
      await objects.put('secret', body)
      assert.equal((await head(bucket, 'secret')).ServerSideEncryption, algorithm)
    }
  }
})

test('a service without a KMS gets an error that names the setting', { skip }, async (context) => {
  const plain = await startS3({ kms: false })
  context.after(() => plain.close())
  await assert.rejects((await openBucket(plain.endpoint)).put('key', bodies[0]!), {
    code: 'objects.no_encryption',
    message: /enable_server_side_encryption=false/,
  })
  const objects = await openBucket(plain.endpoint, { settings: { enable_server_side_encryption: 'false' } })
  await objects.put('key', bodies[0]!)
  assert.equal((await objects.head('key'))?.bytes, 5000)
})

test('a bucket with Object Lock accepts uploads', { skip }, async () => {
  await server.client.send(new CreateBucketCommand({ Bucket: 'locked', ObjectLockEnabledForBucket: true }))
  const Rule = { DefaultRetention: { Mode: 'GOVERNANCE' as const, Days: 1 } }
  const ObjectLockConfiguration = { ObjectLockEnabled: 'Enabled' as const, Rule }
  await server.client.send(new PutObjectLockConfigurationCommand({ Bucket: 'locked', ObjectLockConfiguration }))
  const objects = await openBucket(server.endpoint, { bucket: 'locked' })
  for (const body of bodies) {
    await objects.put('kept', body)
    assert.equal((await head('locked', 'kept')).ObjectLockMode, 'GOVERNANCE')
  }
})

// AWS requires the header with Object Lock; MinIO verifies it but accepts uploads without it.
test('every upload carries Content-MD5', async (context) => {
  const digests: unknown[] = []
  const recorder = await startFaulty((request, response) => {
    if (request.method === 'PUT') digests.push(request.headers['content-md5'])
    response.end('<Result><UploadId>1</UploadId></Result>')
  })
  context.after(() => recorder.close())
  const objects = await openBucket(recorder.endpoint)
  for (const body of bodies) await objects.put('key', body)
  assert.equal(digests.length, 4)
  for (const digest of digests) assert.match(String(digest), /^[\w+/]{22}==$/)
})
