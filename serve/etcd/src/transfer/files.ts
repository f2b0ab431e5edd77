/**
 * Reads snapshot files in OrbitKV's or etcd's format, and writes them in etcd's. Both formats end with a SHA-256 of the
 * preceding bytes.
 */

import { createHash } from 'node:crypto'
import { MiB } from '@orbitkv/base'
import type { DiskFile } from '@orbitkv/runtime'
import { etcdErrors } from '../errors.ts'
import { isBolt, readBytes } from './bolt.ts'
import type { Loaded, LoadOptions, Page } from './contents.ts'
import { readDatabase, writeDatabase } from './etcd-database.ts'
import { blockBytes, decodeSnapshot, snapshotMagic, verifyChecksum } from './snapshot.ts'

export interface SnapshotFileOptions {
  /** Accepts the database of an etcd data directory, which has no checksum. */
  readonly skipHashCheck?: boolean
}

const archiveSignatures = ['\x1f\x8b', 'PK\x03\x04', '\x28\xb5\x2f\xfd', 'BZh', '\xfd7zXZ']

/**
 * Reads a snapshot in either format. The checksum is verified before any page is returned. Throws `etcd.bad_snapshot`
 * or `etcd.newer_format`.
 */
export async function* readSnapshotFile(file: DiskFile, options: SnapshotFileOptions = {}): AsyncGenerator<Page> {
  const start = readBytes(file, 0, snapshotMagic.length).toString('latin1')
  if (start === snapshotMagic) return yield* decodeSnapshot(() => chunksOf(file))
  const refuse = (problem: string): Error => etcdErrors.bad_snapshot({ problem })
  if (start === '') throw refuse('the file is empty')
  if (archiveSignatures.some((signature) => start.startsWith(signature)))
    throw refuse('it is compressed; unpack it first')
  if (!isBolt(file)) throw refuse('it was saved neither from etcd nor from OrbitKV')
  if (!options.skipHashCheck) {
    if (file.size() % blockBytes === 0) {
      throw refuse(
        'it has no checksum, so it is truncated or was copied from a data directory; a copy needs --skip-hash-check',
      )
    }
    await verifyChecksum(chunksOf(file))
  }
  yield* readDatabase(file)
}

/**
 * Writes a snapshot for `etcdutl snapshot restore` to an empty file, and syncs it. `scratch` is another empty file,
 * used as temporary space.
 */
export async function writeEtcdSnapshot(
  files: { readonly file: DiskFile; readonly scratch: DiskFile },
  pages: AsyncIterable<Page>,
  options: LoadOptions = {},
): Promise<Loaded> {
  const { file } = files
  const loaded = await writeDatabase(files, pages, options)
  const hash = createHash('sha256')
  for await (const chunk of chunksOf(file)) hash.update(chunk)
  const digest = hash.digest()
  file.write(digest, 0, digest.length, file.size())
  await file.sync()
  return loaded
}

async function* chunksOf(file: DiskFile): AsyncGenerator<Buffer> {
  for (let offset = 0; offset < file.size(); offset += MiB) {
    const chunk = Buffer.allocUnsafe(MiB)
    yield chunk.subarray(0, await file.readAsync(chunk, 0, MiB, offset))
  }
}
