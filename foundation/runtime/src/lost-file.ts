/**
 * A store's file that has lost its name. Its contents last while the process has it open, even through a library, so they
 * can be copied back from `/dev/fd`. Only file-guard.ts uses this.
 *
 * Invariant: whatever has taken the file's name is kept, as `NAME.replaced`.
 */

import fs from 'node:fs'
import { dirname, resolve } from 'node:path'
import { MiB, OrbitError } from '@orbitkv/base'
import { diskFailure } from './disk-failure.ts'
import { inheritOwner } from './ownership.ts'

/** A copy is written and synced in pieces of this size. */
const pieceBytes = 4 * MiB
/** A write may leave the modification time as it is, if that is younger than the file system's coarsest tick. */
const tickMsMax = 2000

/** What was last seen under a name. */
export interface Sighting {
  readonly status: fs.BigIntStats
  readonly contents: Buffer | undefined
}

export class LostFile {
  readonly path: string
  /** A descriptor of the file, or its contents. */
  #source: number | Buffer | undefined
  /** The source's modification time when it was last copied, and whether any later write must have changed it. */
  #saved: { readonly modifiedNs: bigint; readonly isSettled: boolean } | undefined
  #isSuperseded = false

  constructor(path: string, source?: number | Buffer) {
    this.path = path
    this.#source = source
  }

  static find(path: string, seen: Sighting | undefined): LostFile {
    return new LostFile(path, seen?.contents ?? reopen(path, seen?.status))
  }

  get hasSource(): boolean {
    return this.#source !== undefined
  }

  get isSaved(): boolean {
    return this.#saved !== undefined || this.#isSuperseded
  }

  /** Whether the file still has a name somewhere, as on a volume that is not mounted at the moment. */
  get existsElsewhere(): boolean {
    return typeof this.#source !== 'number' || fs.fstatSync(this.#source).nlink > 0
  }

  /**
   * Copies the file back, unless its copy is in place and up to date. It blocks, so that it can also run while the process
   * exits, and yields the size of each piece. A new call takes the place of an unfinished one.
   */
  *putBack(assertInPlace: () => void): Generator<number, void> {
    const { path } = this
    const source = this.#source
    if (source === undefined || this.#isSuperseded) return
    if (!fs.existsSync(path)) this.#saved = undefined
    const modifiedNs = typeof source === 'number' ? fs.fstatSync(source, { bigint: true }).mtimeNs : 0n
    if (this.#saved?.isSettled === true && modifiedNs === this.#saved.modifiedNs) return
    const isSettled = Math.abs(Date.now() - Number(modifiedNs / 1_000_000n)) > tickMsMax
    assertInPlace()
    const staged = `${path}.saved`
    try {
      makeDirectory(dirname(path))
      yield* copy(source, staged)
      inheritOwner(staged)
      assertInPlace()
      if (this.#isSuperseded) return
      if (!this.isSaved && fs.existsSync(path)) fs.renameSync(path, `${path}.replaced`)
      fs.renameSync(staged, path)
      syncDirectory(dirname(path))
      this.#saved = { modifiedNs, isSettled }
    } catch (error) {
      throw error instanceof OrbitError ? error : diskFailure(error, 'write', path)
    } finally {
      fs.rmSync(staged, { force: true })
    }
  }

  /** The store has written the file anew. */
  supersede(): void {
    this.#isSuperseded = true
  }

  close(): void {
    if (typeof this.#source === 'number') fs.closeSync(this.#source)
    this.#source = undefined
  }
}

/** Whether a log segment was cut to nothing in place, as log rotation does. Later writes leave a hole for its header. */
export function isEmptied(path: string, seen: Sighting, status: fs.BigIntStats): boolean {
  if (!path.endsWith('.log') || status.ino !== seen.status.ino) return false
  const magic = Buffer.alloc(4)
  const fd = fs.openSync(path, 'r')
  try {
    fs.readSync(fd, magic)
    return magic.readUInt32LE() === 0
  } finally {
    fs.closeSync(fd)
  }
}

/** Whether a path is a link into a directory that is missing, as those of the warm tier are while it is not mounted. */
export function linksToMissingDirectory(path: string): boolean {
  try {
    return !fs.existsSync(dirname(resolve(dirname(path), fs.readlinkSync(path))))
  } catch {
    return false
  }
}

function* copy(source: number | Buffer, target: string): Generator<number, void> {
  fs.rmSync(target, { force: true })
  const fd = fs.openSync(target, 'wx', 0o600)
  try {
    for (const piece of typeof source === 'number' ? piecesOf(source) : [source]) {
      fs.writeFileSync(fd, piece)
      fs.fsyncSync(fd)
      yield piece.length
    }
  } finally {
    fs.closeSync(fd)
  }
}

function* piecesOf(fd: number): Generator<Buffer> {
  const buffer = Buffer.allocUnsafe(pieceBytes)
  for (let offset = 0; ; ) {
    const bytes = fs.readSync(fd, buffer, 0, pieceBytes, offset)
    if (bytes === 0) return
    offset += bytes
    yield buffer.subarray(0, bytes)
  }
}

function makeDirectory(path: string): void {
  if (fs.existsSync(path)) return
  makeDirectory(dirname(path))
  fs.mkdirSync(path)
  inheritOwner(path)
  syncDirectory(dirname(path))
}

function syncDirectory(path: string): void {
  const fd = fs.openSync(path, 'r')
  try {
    fs.fsyncSync(fd)
  } finally {
    fs.closeSync(fd)
  }
}

/** Opens the file again through a descriptor that the process has of it. A closed file's inode number may be reused. */
function reopen(path: string, seen: fs.BigIntStats | undefined): number | undefined {
  const isSame = (fd: number): boolean => {
    const { dev, ino, birthtimeNs } = fs.fstatSync(fd, { bigint: true })
    if (seen !== undefined && (dev !== seen.dev || ino !== seen.ino)) return false
    return (
      (birthtimeNs > 0n && birthtimeNs === seen?.birthtimeNs) ||
      fs.readlinkSync(`/dev/fd/${fd}`) === `${path} (deleted)`
    )
  }
  const attempt = <Result>(run: () => Result): Result | undefined => {
    try {
      return run()
    } catch {
      // Another thread has closed the descriptor, or the system has no such directory.
      return undefined
    }
  }
  for (const name of attempt(() => fs.readdirSync('/dev/fd')) ?? []) {
    const fd = attempt(() => (isSame(Number(name)) ? fs.openSync(`/dev/fd/${name}`, 'r') : undefined))
    if (fd === undefined) continue
    if (attempt(() => isSame(fd))) return fd
    fs.closeSync(fd)
  }
  return undefined
}
