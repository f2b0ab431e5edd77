/** Downloads the files of a restore plan into a directory, reusing what an interrupted restore wrote correctly. */

import { dirname } from 'node:path'
import { forEachConcurrently, MiB } from '@orbitkv/base'
import { crc32c } from '@orbitkv/bytes'
import { dataDirectoryNames, decodeHeader, entriesOf, readWhole, segmentHeaderBytes, storeFilePath } from '@orbitkv/log'
import {
  type Clock,
  type Disk,
  type DiskFile,
  fileBytes,
  makeDurableDirectory,
  readOrZerosAsync,
  writeFileSynced,
} from '@orbitkv/runtime'
import { backupErrors } from './errors.ts'
import { seek, segmentsOf } from './log-parts.ts'
import type { Piece } from './manifest.ts'
import { retryMisses } from './miss.ts'
import type { PlannedFile, RestorePlan } from './plan.ts'
import { ReadResults } from './read-results.ts'
import type { BackupRepository } from './repository.ts'

const concurrentFilesMax = 3
/** Bytes written per turn of the event loop. */
const writeBytes = 4 * MiB

export interface DownloadOptions {
  readonly vault: BackupRepository
  readonly disk: Disk
  readonly clock: Clock
  readonly path: string
  readonly progress?: (bytesDone: number, bytesTotal: number) => void
}

/**
 * Downloads the files of the plan `first`. If a piece turns out to be lost or the log has a gap, the restore is planned
 * again. Resolves to the plan that was finally carried out.
 */
export async function download(first: RestorePlan, options: DownloadOptions): Promise<RestorePlan> {
  const results = new ReadResults()
  // Each further round excludes a piece or a base backup, so the loop terminates.
  for (let plan = first; ; ) {
    await prepareDirectory(plan, options)
    const isWhole = await new Download(plan, results, options).run()
    const revised = await retryMisses(() => plan.revise(results))
    if (isWhole && revised.base === plan.base) return plan
    plan = revised
  }
}

/** Continues the downloaded log with the plan's log parts. Resolves to the paths of all log segments, in order. */
export async function appendParts(plan: RestorePlan, { disk, path }: DownloadOptions): Promise<string[]> {
  const { parts = [], base, storeId } = plan
  const pathOf = (number: number): string => storeFilePath(path, 'log', number)
  const logs = plan.files.map(({ file }) => file).filter(({ kind }) => kind === 'log')
  // The log of a parent shard goes on after the fork.
  while (parts[0]?.after < plan.last.end.position && logs.length > 0) {
    const { number, seed } = logs.at(-1)!
    const { bytes } = readWhole(disk, pathOf(number))
    const { offset, count } = seek(bytes, seed, segmentHeaderBytes, parts[0].after)
    disk.remove(pathOf(number))
    if (count > 0) {
      await writeFileSynced(disk, pathOf(number), bytes.subarray(0, offset))
      break
    }
    logs.pop()
  }
  const paths = logs.map(({ number }) => pathOf(number))
  let next = [...logs, ...base.contents.sorted].reduce(
    (most, { number }) => Math.max(most, number + 1),
    base.contents.logStart,
  )
  for await (const segment of segmentsOf(parts, storeId, next)) {
    paths.push(pathOf(next++))
    await writeFileSynced(disk, paths.at(-1)!, segment)
  }
  return paths
}

/** Removes files that are not in the plan, and checks that there is space for the rest. */
async function prepareDirectory(plan: RestorePlan, { disk, path }: DownloadOptions): Promise<void> {
  for (const kind of ['log', 'sorted'] as const) await makeDurableDirectory(disk, dirname(storeFilePath(path, kind, 1)))
  const wanted = new Set(plan.files.map(({ file }) => storeFilePath(path, file.kind, file.number)))
  let needBytes = plan.bytes
  for (const directory of dataDirectoryNames.map((name) => `${path}/${name}`)) {
    for (const found of entriesOf(disk, directory).map((name) => `${directory}/${name}`)) {
      if (wanted.has(found)) needBytes -= fileBytes(disk, found)
      else disk.remove(found)
    }
  }
  const freeBytes = disk.freeBytes(path)
  if (freeBytes < needBytes) throw backupErrors.no_room({ path, needBytes, freeBytes })
}

class Download {
  readonly #plan: RestorePlan
  readonly #results: ReadResults
  readonly #options: DownloadOptions
  #bytesDone = 0
  /** Once set, nothing more is fetched for this plan. */
  #hasFailed = false

  constructor(plan: RestorePlan, results: ReadResults, options: DownloadOptions) {
    this.#plan = plan
    this.#results = results
    this.#options = options
  }

  /** Writes all files of the plan. Resolves to false if a piece is missing or damaged. */
  async run(): Promise<boolean> {
    await forEachConcurrently(this.#plan.files, concurrentFilesMax, async (file) => {
      try {
        if (!this.#hasFailed) await this.#writeFile(file)
      } catch (error) {
        this.#hasFailed = true
        throw error
      }
    })
    return !this.#hasFailed
  }

  async #writeFile({ file: { kind, number, bytes }, pieces }: PlannedFile): Promise<void> {
    const { disk, path, progress } = this.#options
    const target = storeFilePath(path, kind, number)
    const file = disk.open(target, disk.exists(target) ? 'write' : 'create')
    try {
      if (file.size() > bytes) file.truncate(bytes)
      for (const piece of pieces) {
        if (this.#hasFailed) return
        const body = (await readIfWritten(file, piece, this.#plan.storeId)) ?? (await this.#fetch(piece))
        if (body === undefined) return
        // Bytes that were read back are written again too: after a failed sync, they may exist only in the page cache.
        await this.#write(file, body.subarray(0, Math.max(0, bytes - piece.from)), piece.from)
        this.#results.addBytes(piece, body)
        this.#bytesDone += Math.min(piece.to, bytes) - piece.from
        progress?.(Math.min(this.#bytesDone, this.#plan.bytes), this.#plan.bytes)
      }
    } finally {
      // No sync is needed here, because `restoreStore` syncs the file later.
      file.close()
    }
  }

  /** Returns undefined if the piece is missing or damaged. */
  async #fetch(piece: Piece): Promise<Uint8Array | undefined> {
    try {
      return await this.#options.vault.readPiece(this.#plan.storeId, piece)
    } catch (error) {
      this.#results.addLoss(piece, error)
      this.#hasFailed = true
      return undefined
    }
  }

  async #write(file: DiskFile, body: Uint8Array, offset: number): Promise<void> {
    for (let at = 0; at < body.length; at += writeBytes) {
      file.write(body, at, Math.min(writeBytes, body.length - at), offset + at)
      await this.#options.clock.turn()
    }
  }
}

async function readIfWritten(file: DiskFile, piece: Piece, storeId: string): Promise<Uint8Array | undefined> {
  if (file.size() < piece.to) return undefined
  const body = new Uint8Array(piece.to - piece.from)
  const read = await readOrZerosAsync(file, body, 0, body.length, piece.from)
  if (read !== body.length || crc32c(0, body, 0, read) !== piece.crc32c) return undefined
  if (piece.from > 0 || piece.kind === 'table') return body
  // An interrupted `restoreStore` may already have rewritten the segment header. A header ends with its own CRC, so
  // replacing it does not change the piece's CRC. Check the header's fields instead.
  const header = decodeHeader(file.path, body, read)
  return !('problem' in header) && header.storeId === storeId && header.seed === piece.seed ? body : undefined
}
