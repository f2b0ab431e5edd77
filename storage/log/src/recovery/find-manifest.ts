/**
 * Reads a store's manifest or, if it is damaged or missing, recovers the store's identity from its segment headers. Only for
 * `verify` and `repair`: a normal open must not treat a directory without a manifest as a store.
 */

import { hasCode } from '@orbitkv/base'
import { type Fault, faultOf } from '@orbitkv/engine'
import { type Disk, type DiskFile, readOrZeros } from '@orbitkv/runtime'
import { entriesOf, logDirectoryOf, manifestPath, segmentNumberOf } from '../layout.ts'
import { type Manifest, readManifest } from '../manifest.ts'
import { formatVersion, segmentHeaderBytes } from '../segments/format.ts'
import { decodeHeader, type SegmentHeader } from '../segments/segment.ts'

/**
 * Returns the manifest, read or reconstructed, and any fault in it. `backend` names the backend that wrote the files.
 * Rethrows the manifest's read error if no log segment has a valid header either.
 */
export function findManifest(disk: Disk, path: string, backend = 'mmap'): { manifest: Manifest; faults: Fault[] } {
  const file = manifestPath(path)
  const headers = logHeaders(disk, logDirectoryOf(path))
  let problem: string | undefined
  try {
    const manifest = readManifest(disk, file, backend)
    // The manifest has no checksum, so validate it against the segment headers.
    if (headers.length === 0 || headers.some(({ storeId }) => storeId === manifest.storeId)) {
      return { manifest, faults: [] }
    }
    problem = 'its store id differs from that of the segments'
  } catch (error) {
    problem = faultOf(error)?.problem
    if (hasCode(error, 'disk.not_found')) problem = 'it is missing'
    if (hasCode(error, 'engine.wrong_backend')) problem = `it does not name the backend of the files, ${backend}`
    if (problem === undefined || headers.length === 0) throw error
  }
  const { storeId, createdAt } = headers[0]!
  const manifest = { format: formatVersion, storeId, createdAt, shards: 1, ...(backend !== 'mmap' && { backend }) }
  return { manifest, faults: [{ file, offset: 0, problem }] }
}

function logHeaders(disk: Disk, logDirectory: string): SegmentHeader[] {
  const names = entriesOf(disk, logDirectory).filter((name) => segmentNumberOf(name) !== undefined)
  return names.flatMap((name) => readHeader(disk, `${logDirectory}/${name}`) ?? [])
}

function readHeader(disk: Disk, path: string): SegmentHeader | undefined {
  const image = new Uint8Array(segmentHeaderBytes)
  let file: DiskFile | undefined
  try {
    file = disk.open(path, 'read')
    const header = decodeHeader(path, image, readOrZeros(file, image, 0, image.length, 0))
    return 'problem' in header ? undefined : header
  } catch (error) {
    // A running writer has deleted the segment since the directory was listed.
    if (hasCode(error, 'disk.not_found')) return undefined
    throw error
  } finally {
    file?.close()
  }
}
