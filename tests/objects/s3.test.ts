/** The S3 object store against MinIO: the shared suite, checksums, encryption and Object Lock. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { after, before, test } from 'node:test'
import {
  CreateBucketCommand,
  HeadObjectCommand,
  PutBucketEncryptionCommand,
  PutObjectCommand,
  PutObjectLockConfigurationCommand,
} from '@aws-sdk/client-s3'
import { MiB, Random } from '@orbitkv/base'
import { FolderObjects, openObjects } from '@orbitkv/objects'
import { realClock, realDisk } from '@orbitkv/runtime'
import { temporaryFolder } from '../support/files.ts'
import { kmsKey, noMinio, openBucket, type S3Server, startFaulty, startS3 } from './servers.ts'
import { keysOf, objectStoreSuite } from './suite.ts'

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

test('a folder that another tool has uploaded is read, checked and deleted', { skip }, async (t) => {
  const { path } = temporaryFolder(t)
  const body = new Random(3).bytes(MiB + 100)
  await new FolderObjects(path, { disk: realDisk(), clock: realClock, randomUint32: () => 1 }).put('one', body)
  const file = readFileSync(`${path}/one.object`)
  const upload = () => server.client.send(new PutObjectCommand({ Bucket: 'bucket', Key: 'up/one.object', Body: file }))
  await upload()
  const objects = await openBucket(server.endpoint, { prefix: 'up' })
  assert.deepEqual(await keysOf(objects, ''), ['one'])
  assert.deepEqual(await objects.head('one'), { key: 'one', bytes: body.length })
  assert.ok(Buffer.from(await objects.get('one')).equals(body))
  assert.ok(Buffer.from(await objects.getRange('one', MiB + 1, 2 * MiB)).equals(body.subarray(MiB + 1)))
  file[MiB + 5] ^= 1
  await upload()
  await assert.rejects(objects.get('one'), { code: 'objects.corrupt', message: /byte 1048576/ })
  await objects.delete('one')
  assert.deepEqual(await keysOf(objects, ''), [])
})

test('an object that was copied without its metadata is read', { skip }, async () => {
  await server.client.send(new PutObjectCommand({ Bucket: 'bucket', Key: 'copied', Body: 'text' }))
  const objects = await openBucket(server.endpoint)
  assert.equal(Buffer.from(await objects.get('copied')).toString(), 'text')
  assert.equal(Buffer.from(await objects.getRange('copied', 1, 9)).toString(), 'ext')
  assert.equal((await objects.getRange('copied', MiB, 2 * MiB)).length, 0)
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

test('kms_key and storage_class apply to single and multipart uploads', { skip }, async () => {
  const settings = { kms_key: kmsKey, storage_class: 'REDUCED_REDUNDANCY' }
  const objects = await openBucket(server.endpoint, { settings })
  for (const body of bodies) {
    await objects.put('placed', body)
    const { SSEKMSKeyId, StorageClass } = await head('bucket', 'placed')
    assert.deepEqual([SSEKMSKeyId, StorageClass], [`arn:aws:kms:${kmsKey}`, 'REDUCED_REDUNDANCY'])
  }
})

test('a gs:// target whose endpoint speaks only S3 still creates objects conditionally', { skip }, async () => {
  const parts = { disk: realDisk(), clock: realClock, randomUint32: () => 1 }
  const objects = await openObjects(`gs://bucket/google?endpoint=${server.endpoint}`, parts)
  const puts = await Promise.allSettled(
    ['a', 'b', 'c'].map((text) => objects.put('key', Buffer.from(text), { ifAbsent: true })),
  )
  assert.equal(puts.filter(({ status }) => status === 'fulfilled').length, 1)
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
