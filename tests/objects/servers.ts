/** Servers for the tests of object stores: MinIO, Azurite and a scripted HTTP server. All listen on loopback only. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3'
import { openObjects } from '@orbitkv/objects'
import { type Clock, realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { azuriteScript } from '../../tools/azurite.mjs'
import { condaProgram } from '../../tools/conda.mjs'
import { freePort } from '../support/ports.ts'
import { TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'

const minio = condaProgram('minio')
/** The `skip` option of tests that call `startS3`. */
export const noMinio = minio === undefined ? 'minio is not installed (conda-forge: minio-server)' : false

/** Set in this process; pass it to child processes. */
export const s3Env = {
  AWS_ACCESS_KEY_ID: 'orbit-test',
  AWS_SECRET_ACCESS_KEY: 'orbit-test-secret',
  AWS_EC2_METADATA_DISABLED: 'true',
}
Object.assign(process.env, s3Env)

export const kmsKey = 'test-key'

export interface S3Server {
  readonly endpoint: string
  readonly folder: string
  /** A raw client, for operations that `ObjectStore` lacks. */
  readonly client: S3Client
  close(): Promise<void>
}

/** MinIO with one bucket, `bucket`. Without `kms` it refuses server-side encryption, as a default installation does. */
export async function startS3({ kms = true } = {}): Promise<S3Server> {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-s3-'))
  // MinIO does not accept port 0.
  const endpoint = `http://127.0.0.1:${await freePort()}`
  const env = {
    HOME: folder,
    MINIO_ROOT_USER: s3Env.AWS_ACCESS_KEY_ID,
    MINIO_ROOT_PASSWORD: s3Env.AWS_SECRET_ACCESS_KEY,
    MINIO_UPDATE: 'off',
    MINIO_BROWSER: 'off',
    ...(kms ? { MINIO_KMS_SECRET_KEY: `${kmsKey}:${Buffer.alloc(32, 7).toString('base64')}` } : {}),
  }
  const args = ['server', join(folder, 'data'), '--quiet', '--address', new URL(endpoint).host]
  // Without the caller's variables: a MINIO_* setting could send its traffic elsewhere.
  const variables = Object.entries(env).map(([name, value]) => `${name}=${value}`)
  const server = new TestProcess(['env', '-i', ...variables, minio as string, ...args])
  const client = new S3Client({ endpoint, region: 'us-east-1', forcePathStyle: true, maxAttempts: 1 })
  await eventually(
    async () => server.child.exitCode !== null || client.send(new CreateBucketCommand({ Bucket: 'bucket' })),
  )
  assert.equal(server.child.exitCode, null, server.output)
  return {
    endpoint,
    folder,
    client,
    async close() {
      client.destroy()
      await server.kill()
      rmSync(folder, { recursive: true, force: true })
    },
  }
}

export const noAzurite = azuriteScript() === undefined && 'Azurite is not installed (npm run test:system installs it)'
export const azureKey = Buffer.from('orbit-test').toString('base64')

/** Azurite with one container, `data`. It becomes the account of this process. */
export async function startAzurite(): Promise<{ connectionString: string; close(): Promise<unknown> }> {
  const flags = ['--inMemoryPersistence', '--disableTelemetry', '--skipApiVersionCheck', '--silent']
  const command = [process.execPath, azuriteScript()!, '--blobHost', '127.0.0.1', '--blobPort', '0', ...flags]
  const server = new TestProcess(command, { env: { AZURITE_ACCOUNTS: `orbit:${azureKey}` } })
  const endpoint = `${(await server.says(/listens on (\S+)\s/))[1]}/orbit`
  const connectionString = `DefaultEndpointsProtocol=http;AccountName=orbit;AccountKey=${azureKey};BlobEndpoint=${endpoint};`
  process.env.AZURE_STORAGE_CONNECTION_STRING = connectionString
  const { ContainerClient } = await import('@azure/storage-blob')
  await new ContainerClient(connectionString, 'data').create()
  return { connectionString, close: async () => server.kill() }
}

export interface OpenOptions {
  readonly bucket?: string
  readonly prefix?: string
  readonly settings?: Readonly<Record<string, string>>
  readonly clock?: Clock
}

export function openBucket(endpoint: string, options: OpenOptions = {}) {
  const { bucket = 'bucket', prefix = '', settings = {}, clock = realClock } = options
  const query = new URLSearchParams({ endpoint, ...settings }).toString()
  return openObjects(`s3://${bucket}/${prefix}?${query}`, {
    disk: realDisk(),
    clock: impatient(clock),
    randomUint32: realRandomUint32,
  })
}

/** A clock whose timers fire immediately, since the length of a backoff is irrelevant here. */
function impatient(clock: Clock): Clock {
  return {
    now: () => clock.now(),
    monotonic: () => clock.monotonic(),
    after: (_, run) => clock.after(0, run),
    sleep: () => clock.turn(),
    turn: () => clock.turn(),
  }
}

type Answer = (request: IncomingMessage, response: ServerResponse, number: number) => void

export interface FaultyServer {
  readonly endpoint: string
  /** Requests so far. */
  readonly requests: number
  answer: Answer
  close(): Promise<void>
}

/** A server with scripted responses. */
export async function startFaulty(answer: Answer): Promise<FaultyServer> {
  let requests = 0
  const server: Server = createServer((request, response) => {
    requests++
    // Read the whole request first, or the client's write would fail.
    request.on('data', () => undefined)
    request.on('end', () => faulty.answer(request, response, requests))
  })
  server.listen(0, '127.0.0.1')
  await once(server, 'listening')
  const faulty: FaultyServer = {
    endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    get requests() {
      return requests
    },
    answer,
    async close() {
      server.closeAllConnections()
      server.close()
      await once(server, 'close')
    },
  }
  return faulty
}

/** An error response in S3's format. */
export function errorAnswer(status: number, code: string): Answer {
  return (_, response) => {
    response.writeHead(status, { 'content-type': 'application/xml' })
    response.end(`<?xml version="1.0"?><Error><Code>${code}</Code><Message>as the test wants</Message></Error>`)
  }
}
