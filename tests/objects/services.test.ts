/** What Google and the S3-compatible services do differently from MinIO, on scripted servers. */

import assert from 'node:assert/strict'
import { createHash, createHmac } from 'node:crypto'
import dns from 'node:dns'
import type { IncomingHttpHeaders, IncomingMessage } from 'node:http'
import { Socket } from 'node:net'
import { type TestContext, test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { openObjects } from '@orbitkv/objects'
import { realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { errorAnswer, openBucket, s3Env, startFaulty } from './servers.ts'
import { keysOf } from './suite.ts'

type Answer = Parameters<typeof startFaulty>[0]

const body = Buffer.from('body')
const accept: Answer = (_, response) => response.end('<Result><UploadId>1</UploadId></Result>')

/** A bucket in which every object is absent. `answer` gets the other requests. */
async function bucket(t: TestContext, target: string, answer: Answer) {
  const requests: IncomingMessage[] = []
  const server = await startFaulty((request, response, number) => {
    if (request.method === 'HEAD') return void response.writeHead(404).end()
    requests.push(request)
    answer(request, response, number)
  })
  t.after(() => server.close())
  const query = `${target.includes('?') ? '&' : '?'}endpoint=${server.endpoint}&enable_server_side_encryption=false`
  const parts = { disk: realDisk(), clock: realClock, randomUint32: realRandomUint32 }
  const objects = await openObjects(target + query, parts)
  t.after(() => objects.close())
  return { objects, requests }
}

/** Checks a request as it arrived, by Google's description of V4 signatures. */
function assertSignedForGoogle({ method, url, headers }: IncomingMessage): void {
  const pattern =
    /^GOOG4-HMAC-SHA256 Credential=orbit-test\/((\d{8})\/auto\/storage\/goog4_request), SignedHeaders=(\S+), Signature=(\w+)$/
  const [, scope, date, names, signature] = pattern.exec(headers.authorization ?? '') ?? assert.fail('not signed')
  assert.deepEqual(
    Object.keys(headers).filter((name) => /^x-(amz|goog)-/.test(name) && !names.split(';').includes(name)),
    [],
  )
  assert.doesNotMatch(names, /x-amz-/)
  const lines = names.split(';').map((name) => `${name}:${headers[name]}`)
  const canonical = `${method}\n${url}\n\n${lines.join('\n')}\n\n${names}\n${headers['x-goog-content-sha256']}`
  const hmac = (key: string | Buffer, text: string) => createHmac('sha256', key).update(text).digest()
  const key = hmac(hmac(hmac(hmac(`GOOG4${s3Env.AWS_SECRET_ACCESS_KEY}`, date), 'auto'), 'storage'), 'goog4_request')
  const digest = createHash('sha256').update(canonical).digest('hex')
  assert.equal(
    signature,
    hmac(key, `GOOG4-HMAC-SHA256\n${headers['x-goog-date']}\n${scope}\n${digest}`).toString('hex'),
  )
}

const conditionOf = (headers: IncomingHttpHeaders) => headers['x-goog-if-generation-match'] ?? headers['if-none-match']

test('Google gets its own precondition, in one request of any size, and again after a failure', async (t) => {
  const { objects, requests } = await bucket(t, 'gs://acme_prod/orbit', (request, ...rest) =>
    (requests.length === 1 ? errorAnswer(500, 'InternalError') : accept)(request, ...rest),
  )
  for (const bytes of [body, Buffer.alloc(17 * MiB)]) await objects.put('key', bytes, { ifAbsent: true })
  assert.deepEqual(
    requests.map(({ headers }) => conditionOf(headers)),
    ['0', '0', '0'],
  )
  for (const request of requests) assertSignedForGoogle(request)
  assert.equal(requests[0].headers['x-goog-meta-orbit-bytes'], '4')
})

for (const [status, code] of [
  [412, 'PreconditionFailed'],
  [403, 'RetentionPolicyNotMet'],
] as const) {
  test(`a create that loses a race on Google with ${code} is a conflict`, async (t) => {
    const { objects, requests } = await bucket(t, 'gs://bucket', errorAnswer(status, code))
    await assert.rejects(objects.put('key', body, { ifAbsent: true }), { code: 'objects.exists' })
    assert.equal(requests.length, 1)
  })
}

test('Google gets the KMS key and the storage class, and never an upload without the key', async (t) => {
  const target = 'gs://bucket?kms_key=projects/p/locations/l/keyRings/r/cryptoKeys/k&storage_class=NEARLINE'
  const { objects, requests } = await bucket(t, target, errorAnswer(403, 'AccessDenied'))
  for (const ifAbsent of [false, true])
    await assert.rejects(objects.put('key', body, { ifAbsent }), { code: 'objects.denied' })
  assert.equal(requests.length, 2)
  for (const request of requests) {
    assertSignedForGoogle(request)
    assert.match(String(request.headers['x-goog-encryption-kms-key-name']), /cryptoKeys\/k$/)
    assert.equal(request.headers['x-goog-storage-class'], 'NEARLINE')
  }
})

test('a service without conditional writes is asked once, for single and multipart uploads', async (t) => {
  for (const bytes of [body, Buffer.alloc(17 * MiB)]) {
    const { objects, requests } = await bucket(t, 's3://bucket', (request, ...rest) =>
      (conditionOf(request.headers) ? errorAnswer(501, 'NotImplemented') : accept)(request, ...rest),
    )
    for (const key of ['one', 'two']) await objects.put(key, bytes, { ifAbsent: true })
    assert.equal(requests.filter(({ headers }) => conditionOf(headers)).length, 1)
  }
})

test('a refusal that has another cause does not turn conditional writes off', async (t) => {
  const { objects, requests } = await bucket(t, 'gs://bucket', (request, ...rest) =>
    (requests.length <= 2 ? errorAnswer(403, 'AccessDenied') : accept)(request, ...rest),
  )
  await assert.rejects(objects.put('key', body, { ifAbsent: true }), { code: 'objects.denied' })
  await objects.put('key', body, { ifAbsent: true })
  assert.equal(conditionOf(requests[2].headers), '0')
})

const truncated = (value: boolean) => `<IsTruncated>${value}</IsTruncated>`
const token = (value: string) => `<NextContinuationToken>${value}</NextContinuationToken>`
const page = (keys: string[], end: string) =>
  `<ListBucketResult>${keys.map((key) => `<Contents><Key>${key}</Key></Contents>`).join('')}${end}</ListBucketResult>`

const listings: Record<string, [pages: string[], continuesWith: string]> = {
  'an empty token': [
    [page(['a'], truncated(true) + token('t')), page(['b'], truncated(false) + token(''))],
    'continuation-token=t',
  ],
  'a token on its last page': [
    [page(['a'], truncated(true) + token('t')), page(['b'], truncated(false) + token('u'))],
    'continuation-token=t',
  ],
  'no IsTruncated': [[page(['a'], token('t')), page(['b'], token(''))], 'continuation-token=t'],
  'empty pages': [
    [page([], truncated(true) + token('t')), page(['a', 'b'], truncated(true) + token('u')), page([], '')],
    'continuation-token=t',
  ],
  'no token on a truncated page': [[page(['a'], truncated(true)), page(['b'], truncated(false))], 'start-after=a'],
}

for (const [name, [pages, continuesWith]] of Object.entries(listings)) {
  test(`a listing with ${name} is complete and ends`, async (t) => {
    const { objects, requests } = await bucket(t, 's3://bucket', (_, response, number) =>
      response.end(pages[number - 1]),
    )
    assert.deepEqual(await keysOf(objects, ''), ['a', 'b'])
    assert.equal(requests.length, pages.length)
    assert.ok(requests[1].url!.includes(continuesWith), requests[1].url)
  })
}

test('a listing that does not advance is an error', async (t) => {
  for (const end of [truncated(true), truncated(true) + token('t')]) {
    const { objects, requests } = await bucket(t, 's3://bucket', (_, response) => response.end(page(['a'], end)))
    await assert.rejects(keysOf(objects, ''), { code: 'objects.refused', message: /does not advance/ })
    assert.equal(requests.length, 2)
  }
})

for (const isStored of [true, false]) {
  test(`a completion that finds no upload ${isStored ? 'has lost its reply' : 'starts the upload again'}`, async (t) => {
    let metadata = {}
    let uploads = 0
    const server = await startFaulty((request, response, number) => {
      const { method, url = '', headers } = request
      if (method === 'HEAD') return void response.writeHead(isStored ? 200 : 404, metadata).end()
      if (url.includes('uploads')) {
        uploads++
        metadata = { 'x-amz-meta-orbit-crc32c': headers['x-amz-meta-orbit-crc32c'] }
      }
      const isGone = method === 'POST' && url.includes('uploadId') && uploads === 1
      ;(isGone ? errorAnswer(404, 'NoSuchUpload') : accept)(request, response, number)
    })
    t.after(() => server.close())
    const objects = await openBucket(server.endpoint, { settings: { enable_server_side_encryption: 'false' } })
    t.after(() => objects.close())
    await objects.put('key', Buffer.alloc(17 * MiB))
    assert.equal(uploads, isStored ? 1 : 2)
  })
}

test('a download that keeps stalling times out', async (t) => {
  const { objects, requests } = await bucket(t, 's3://bucket?connection_timeout=200ms&retry_count=1', (_, response) => {
    response.writeHead(200, { 'content-length': 100 }).write('a')
  })
  // Some versions of the SDK set no timeout for the body.
  t.mock.method(Socket.prototype, 'setTimeout', function (this: Socket) {
    return this
  })
  await assert.rejects(objects.get('key'), { code: 'objects.unreachable', message: /stalled/ })
  assert.equal(requests.length, 2)
})

test('an endpoint from the environment gets the request for encryption, and addressing selects the host name', async (t) => {
  const requests: IncomingMessage[] = []
  const server = await startFaulty((request, ...rest) => {
    if (request.method === 'PUT' && !request.url!.includes('probe')) requests.push(request)
    ;(request.method === 'PUT' ? accept : errorAnswer(403, 'AccessDenied'))(request, ...rest)
  })
  t.after(() => server.close())
  t.mock.method(dns, 'lookup', (_name: string, _options: object, done: (...found: unknown[]) => void) =>
    process.nextTick(done, null, [{ address: '127.0.0.1', family: 4 }]),
  )
  const { port } = new URL(server.endpoint)
  const endpoint = `http://objects.localhost:${port}`
  process.env.AWS_ENDPOINT_URL = endpoint
  t.after(() => delete process.env.AWS_ENDPOINT_URL)
  for (const query of [
    'region=r',
    'region=r&addressing=path',
    `endpoint=${endpoint}`,
    `endpoint=${endpoint}&addressing=host`,
  ]) {
    const objects = await openObjects(`s3://vault?${query}`, {
      disk: realDisk(),
      clock: realClock,
      randomUint32: realRandomUint32,
    })
    await objects.put('key', body).finally(() => objects.close())
  }
  assert.deepEqual(
    requests.map(({ headers }) => `${headers.host!.split('.')[0]} ${headers['x-amz-server-side-encryption']}`),
    ['vault AES256', 'objects AES256', 'objects AES256', 'vault AES256'],
  )
})

for (const [status, code] of [
  [501, 'NotImplemented'],
  [403, 'AccessDenied'],
  [400, 'InvalidEncryptionAlgorithmError'],
] as const) {
  test(`an endpoint from the environment that answers encryption with ${code} gets no upload without it`, async (t) => {
    const asked: boolean[] = []
    const server = await startFaulty((request, ...rest) => {
      const { method, url = '', headers } = request
      if (method === 'GET') return errorAnswer(403, 'AccessDenied')(request, ...rest)
      const isAsked = 'x-amz-server-side-encryption' in headers
      if (method !== 'DELETE' && !url.includes('probe')) asked.push(isAsked)
      ;(isAsked ? errorAnswer(status, code) : accept)(request, ...rest)
    })
    t.after(() => server.close())
    process.env.AWS_ENDPOINT_URL = server.endpoint
    t.after(() => delete process.env.AWS_ENDPOINT_URL)
    const upload = async (query: string, bytes: Buffer, s3 = {}): Promise<void> => {
      const parts = { disk: realDisk(), clock: realClock, randomUint32: realRandomUint32, s3 }
      const objects = await openObjects(`s3://vault-${status}?region=r&${query}`, parts)
      t.after(() => objects.close())
      for (const key of ['first', 'second']) await objects.put(key, bytes)
    }
    for (const bytes of status === 501 ? [body, Buffer.alloc(17 * MiB)] : [body])
      await assert.rejects(upload('', bytes))
    await assert.rejects(upload(`endpoint=${server.endpoint}`, body))
    assert.deepEqual(new Set(asked.splice(0)), new Set([true]))
    await upload('enable_server_side_encryption=false', body)
    assert.deepEqual(asked, [false, false])
  })
}

test('an upload through a gateway keeps the KMS key of a bucket whose setting cannot be read', async (t) => {
  const uploads: string[] = []
  const server = await startFaulty((request, response, ...rest) => {
    const { method, url = '', headers } = request
    if (method === 'GET') return errorAnswer(403, 'AccessDenied')(request, response, ...rest)
    const applied = String(headers['x-amz-server-side-encryption'] ?? 'aws:kms')
    if (method === 'PUT' && !url.includes('probe')) uploads.push(applied)
    response.setHeader('x-amz-server-side-encryption', applied)
    accept(request, response, ...rest)
  })
  t.after(() => server.close())
  const parts = { disk: realDisk(), clock: realClock, randomUint32: realRandomUint32 }
  const objects = await openObjects(`s3://vault?endpoint=${server.endpoint}`, parts)
  t.after(() => objects.close())
  for (const key of ['first', 'second']) await objects.put(key, body)
  assert.deepEqual(uploads, ['aws:kms', 'aws:kms'])
})
