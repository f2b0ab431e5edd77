/** What Azurite cannot show of Azure, on scripted servers: retries, immutable blobs, tiers and a managed identity. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import type { IncomingHttpHeaders } from 'node:http'
import { createServer } from 'node:https'
import type { AddressInfo } from 'node:net'
import { type TestContext, test } from 'node:test'
import { openAzureObjects } from '@orbitkv/objects'
import { type Clock, realClock } from '@orbitkv/runtime'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess } from '../support/orbit.ts'
import { startFaulty } from './servers.ts'

preferThisProcess()

type Answer = Parameters<typeof startFaulty>[0]

const body = Buffer.from('body')
const refuse =
  (status: number, headers = {}): Answer =>
  (_, response) =>
    response.writeHead(status, headers).end()
const accept: Answer = ({ method }, response) =>
  method === 'PUT'
    ? response.writeHead(201).end()
    : response.writeHead(200, { etag: '"1"', 'content-length': 4 }).end(body)

async function container(t: TestContext, answer: Answer, query = '') {
  const server = await startFaulty(answer)
  t.after(() => server.close())
  const pauses: number[] = []
  const timeouts = new Set<() => void>()
  // Pauses end at once, and an attempt times out when the test says so.
  const clock: Clock = {
    ...realClock,
    sleep: async (ms) => void pauses.push(ms),
    after(ms, run) {
      if (ms < 30_000) {
        pauses.push(ms)
        return realClock.after(0, run)
      }
      timeouts.add(run)
      return { cancel: () => void timeouts.delete(run) }
    },
  }
  const connectionString = `DefaultEndpointsProtocol=http;AccountName=a;AccountKey=AAAA;BlobEndpoint=${server.endpoint}/a;`
  const objects = await openAzureObjects(`azure://data/orbit${query}`, { clock, connectionString })
  return { objects, server, pauses, timeouts }
}

for (const [status, code] of [
  [408, 'server_failed'],
  [429, 'overloaded'],
  [502, 'server_failed'],
  [503, 'overloaded'],
  [504, 'server_failed'],
] as const) {
  test(`${status} is retried, and the error counts the attempts`, async (t) => {
    const { objects, server } = await container(t, (...all) => (all[2] % 2 === 1 ? refuse(status) : accept)(...all))
    await objects.put('key', body)
    assert.deepEqual(Buffer.from(await objects.get('key')), body)
    server.answer = refuse(status)
    await assert.rejects(objects.get('key'), { code: `objects.${code}`, message: /4 attempts/ })
    assert.equal(server.requests, 8)
  })
}

test('Retry-After and retry_count are honoured', async (t) => {
  const { objects, server, pauses } = await container(t, refuse(429, { 'retry-after': 3 }), '?retry_count=1')
  await assert.rejects(objects.delete('key'), /2 attempts/)
  assert.deepEqual([server.requests, pauses], [2, [3000]])
})

test('a request that hangs, before or within its response, is sent again', async (t) => {
  const { objects, server, timeouts } = await container(t, (request, response, number) => {
    if (number === 3) return accept(request, response, number)
    if (number === 2) response.writeHead(200, { etag: '"1"', 'content-length': 4 }).write('bo')
    realClock.after(20, () => timeouts.forEach((run) => void run()))
  })
  assert.deepEqual(Buffer.from(await objects.get('key')), body)
  assert.equal(server.requests, 3)
})

test('an immutable blob is retained, unless the refused write is a repeat of its own', async (t) => {
  const immutable = refuse(409, { 'x-ms-error-code': 'BlobImmutableDueToPolicy' })
  let stored: string | undefined
  const { objects } = await container(t, (request, response, number) => {
    stored ??= String(request.headers['x-ms-meta-orbit_crc32c'])
    if (number === 1) response.socket?.destroy()
    else if (request.method === 'HEAD') response.writeHead(200, { 'x-ms-meta-orbit_crc32c': stored }).end()
    else immutable(request, response, number)
  })
  await objects.put('key', body)
  await assert.rejects(objects.put('key', Buffer.from('other')), { code: 'objects.retained' })
  await assert.rejects(objects.delete('key'), { code: 'objects.retained' })
})

test('a managed identity signs in, and uploads name their tier and scope', { skip: missingOpenssl() }, async (t) => {
  const { path } = temporaryFolder(t)
  const authority = makeAuthority(path, 'test')
  const { key, certificate } = authority.issue('localhost')
  const uploads: IncomingHttpHeaders[] = []
  const account = createServer({ key, cert: certificate }, (request, response) => {
    request.resume().on('end', () => {
      if (request.method === 'HEAD') return void response.writeHead(404).end()
      if (request.method === 'GET' && !request.url!.includes('comp=list'))
        return void response.writeHead(404, { 'x-ms-error-code': 'BlobNotFound' }).end()
      if (request.method === 'GET')
        return void response
          .writeHead(200, { 'content-type': 'application/xml' })
          .end('<EnumerationResults ServiceEndpoint="a" ContainerName="data"><Blobs/></EnumerationResults>')
      uploads.push(request.headers)
      response.writeHead(201).end()
    })
  }).listen(0, '127.0.0.1')
  await once(account, 'listening')
  t.after(() => account.close())
  const identity = await startFaulty(({ url, headers }, response) => {
    const isRight = headers['x-identity-header'] === 'secret' && url!.includes('client_id=mine')
    const token = { access_token: 'token', expires_on: String(Math.floor(Date.now() / 1000) + 7200), resource: 'r' }
    response.writeHead(isRight ? 200 : 400, { 'content-type': 'application/json' }).end(JSON.stringify(token))
  })
  t.after(() => identity.close())
  const env = {
    NODE_EXTRA_CA_CERTS: authority.certificateFile,
    AZURE_STORAGE_CONNECTION_STRING: '',
    AZURE_STORAGE_ACCOUNT_URL: `https://127.0.0.1:${(account.address() as AddressInfo).port}/account`,
    AZURE_CLIENT_ID: 'mine',
    // The SDK asks the first of these endpoints. The second replaces the metadata address of its last resort.
    IDENTITY_ENDPOINT: `${identity.endpoint}/token`,
    IDENTITY_HEADER: 'secret',
    AZURE_POD_IDENTITY_AUTHORITY_HOST: identity.endpoint,
    AZURE_FEDERATED_TOKEN_FILE: '',
  }
  await orbitOk(['put', 'key', 'value', '--data', `${path}/data`])
  const target = 'azure://data/orbit?access_tier=Cool&encryption_scope=vault'
  await orbitOk(['backup', '--data', `${path}/data`, '--to', target], { env })
  const sent = uploads.map((one) => `${one.authorization}, ${one['x-ms-access-tier']}, ${one['x-ms-encryption-scope']}`)
  assert.deepEqual([...new Set(sent)], ['Bearer token, Cool, vault'])
  assert.equal(identity.requests, 1)
})

test('a blob that has snapshots is deleted with them', async (t) => {
  const asked: unknown[] = []
  const { objects } = await container(t, ({ headers }, response) => {
    const snapshots = headers['x-ms-delete-snapshots']
    asked.push(snapshots)
    response.writeHead(snapshots ? 202 : 409, snapshots ? {} : { 'x-ms-error-code': 'SnapshotsPresent' }).end()
  })
  await objects.delete('key')
  assert.deepEqual(asked.slice(0, 2), [undefined, 'include'])
})
