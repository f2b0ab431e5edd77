/** Servers for the tests of object stores: MinIO, and a scripted HTTP server. Both listen on loopback only. */

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3'
import { type ObjectStore, openObjects } from '@orbitkv/objects'
import { type Clock, realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { condaProgram } from '../../tools/conda.mjs'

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
const startMsMax = 60_000

export interface S3Server {
  readonly endpoint: string
  readonly folder: string
  /** For what `ObjectStore` does not offer. */
  readonly client: S3Client
  close(): Promise<void>
}

/** MinIO with one bucket, `bucket`. Without `kms` it refuses server-side encryption, as a default installation does. */
export async function startS3({ kms = true } = {}): Promise<S3Server> {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-s3-'))
  // MinIO does not take port 0.
  const probe = await startFaulty(() => undefined)
  await probe.close()
  const { endpoint } = probe
  const env = {
    HOME: folder,
    MINIO_ROOT_USER: s3Env.AWS_ACCESS_KEY_ID,
    MINIO_ROOT_PASSWORD: s3Env.AWS_SECRET_ACCESS_KEY,
    MINIO_UPDATE: 'off',
    MINIO_BROWSER: 'off',
    ...(kms ? { MINIO_KMS_SECRET_KEY: `${kmsKey}:${Buffer.alloc(32, 7).toString('base64')}` } : {}),
  }
  const args = ['server', join(folder, 'data'), '--quiet', '--address', new URL(endpoint).host]
  const child = spawn(minio as string, args, { env, stdio: ['ignore', 'ignore', 'inherit'] })
  const exited = once(child, 'exit')
  const kill = () => child.kill('SIGKILL')
  process.once('exit', kill)
  const client = new S3Client({ endpoint, region: 'us-east-1', forcePathStyle: true, maxAttempts: 1 })
  async function close(): Promise<void> {
    client.destroy()
    process.off('exit', kill)
    kill()
    await exited
    rmSync(folder, { recursive: true, force: true })
  }
  for (const deadline = Date.now() + startMsMax; ; await setTimeout(50)) {
    try {
      await client.send(new CreateBucketCommand({ Bucket: 'bucket' }))
      return { endpoint, folder, client, close }
    } catch (error) {
      if (child.exitCode === null && Date.now() < deadline) continue
      await close()
      throw error
    }
  }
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
  }) as Promise<ObjectStore>
}

/** A clock whose timers end at once: nothing here is about how long a pause takes. */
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

/** A server that answers as it is told. */
export async function startFaulty(answer: Answer): Promise<FaultyServer> {
  let requests = 0
  const server: Server = createServer((request, response) => {
    requests++
    // Read to the end first: else the client would see its own writing fail.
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

/** An error as S3 writes it. */
export function errorAnswer(status: number, code: string): Answer {
  return (_, response) => {
    response.writeHead(status, { 'content-type': 'application/xml' })
    response.end(`<?xml version="1.0"?><Error><Code>${code}</Code><Message>as the test wants</Message></Error>`)
  }
}
