/**
 * The file that the Snapshot RPC streams. Spec: docs/formats/etcd-v2.md
 *   0 magic "ORBETCD" | 7 u8 version | 8.. pages in gRPC framing | empty pages to a multiple of 512 | SHA-256 of the rest
 * etcdctl accepts a download only if its length is 32 more than a multiple of 512.
 */

import { createHash } from 'node:crypto'
import { MiB } from '@orbitkv/base'
import { FrameReader, frame, int53, int64, message, nested, repeated, string } from '@orbitkv/grpc'
import { etcdErrors } from '../errors.ts'
import { responseBytesMax } from '../limits.ts'
import { KeyValue } from '../wire/kv.ts'
import type { Page } from './contents.ts'

const StoredPage = message({
  revision: int53(1),
  leases: repeated(nested(2, message({ id: int64(1), ttlSeconds: int53(2) }))),
  kvs: repeated(nested(3, KeyValue)),
  /** The accounts as JSON, since version 2. */
  accounts: string(4),
})

export const snapshotMagic = 'ORBETCD'
const version = 2
const headerBytes = 8
const hashBytes = 32
export const blockBytes = 512

export async function* encodeSnapshot(pages: AsyncIterable<Page>): AsyncGenerator<Uint8Array> {
  const hash = createHash('sha256')
  let length = 0
  function* emit(bytes: Buffer): Generator<Uint8Array> {
    hash.update(bytes)
    length += bytes.length
    for (let offset = 0; offset < bytes.length; offset += MiB) yield bytes.subarray(offset, offset + MiB)
  }

  yield* emit(Buffer.concat([Buffer.from(snapshotMagic), Buffer.of(version)]))
  for await (const page of pages) yield* emit(frame(StoredPage, { ...page, accounts: JSON.stringify(page.accounts) }))
  const emptyPageBytes = frame(StoredPage, {}).length
  let paddingBytes = 0
  while ((length + paddingBytes) % blockBytes !== 0) paddingBytes += emptyPageBytes
  yield* emit(Buffer.alloc(paddingBytes))
  yield hash.digest()
}

/** Decodes a snapshot. The file is read twice, so that the checksum is verified before any page is returned. */
export async function* decodeSnapshot(open: () => AsyncIterable<Buffer>): AsyncGenerator<Page> {
  const end = await verifyChecksum(open(), checkHeader)
  const reader = new FrameReader(StoredPage, responseBytesMax)
  let offset = 0
  for await (const chunk of open()) {
    const body = chunk.subarray(Math.max(0, headerBytes - offset), Math.max(0, end - offset))
    for (const { accounts, ...page } of reader.push(body)) {
      if (page.revision > 0) yield accounts === '' ? page : { ...page, accounts: JSON.parse(accounts) }
    }
    offset += chunk.length
  }
}

/** Checks the SHA-256 that ends a snapshot, ours or etcd's, and returns its offset. */
export async function verifyChecksum(
  chunks: AsyncIterable<Buffer>,
  checkStart?: (start: Buffer) => void,
): Promise<number> {
  const hash = createHash('sha256')
  let tail = Buffer.alloc(0)
  let hashed = 0
  for await (const chunk of chunks) {
    tail = Buffer.concat([tail, chunk])
    if (tail.length <= hashBytes) continue
    if (hashed === 0) checkStart?.(tail)
    hash.update(tail.subarray(0, -hashBytes))
    hashed += tail.length - hashBytes
    tail = tail.subarray(-hashBytes)
  }
  if (hashed > 0 && hash.digest().equals(tail)) return hashed
  throw etcdErrors.bad_snapshot({ problem: 'the checksum does not match; the file is truncated or corrupt' })
}

function checkHeader(bytes: Buffer): void {
  if (bytes.toString('latin1', 0, snapshotMagic.length) !== snapshotMagic) {
    throw etcdErrors.bad_snapshot({ problem: 'it was not saved from OrbitKV' })
  }
  const found = bytes[snapshotMagic.length]
  if (found !== 1 && found !== version) throw etcdErrors.newer_format({ what: 'the snapshot', found, known: version })
}
