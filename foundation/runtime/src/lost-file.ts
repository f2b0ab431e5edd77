/**
 * A store's file that has lost its name. Its contents last while the process has it open, even through a library, so they
 * can be copied back from `/dev/fd`. Only file-guard.ts uses this.
 *
 * Invariant: whatever has taken the file's name is kept, as `NAME.replaced`.
 */

import fs from 'node:fs'
import { dirname } from 'node:path'
import { promisify } from 'node:util'
import { MiB } from '@orbitkv/base'
import type { Disk } from './disk.ts'
import { makeDurableDirectory } from './durable-directory.ts'
import { commitFile } from './durable-file.ts'
import { inheritOwner } from './ownership.ts'
import { syncHandle } from './sync-handle.ts'

/** What was last seen under a name. */
export interface Sighting {
  readonly status: fs.BigIntStats
  readonly contents: Buffer | undefined
}

export class LostFile {
  readonly path: string
  /** A descriptor of the file, or its contents. */
  #source: number | Buffer | undefined
  /** The source's modification time when it was last copied. */
  #savedNs: bigint | undefined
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
    return this.#savedNs !== undefined || this.#isSuperseded
  }

  /** Copies the file back, unless its copy is in place and up to date. Calls must not overlap. */
  async putBack(disk: Disk, assertInPlace: () => void): Promise<void> {
    const { path } = this
    const source = this.#source
    if (source === undefined || this.#isSuperseded) return
    if (!disk.exists(path)) this.#savedNs = undefined
    const modifiedNs = typeof source === 'number' ? fs.fstatSync(source, { bigint: true }).mtimeNs : 0n
    if (modifiedNs === this.#savedNs) return
    assertInPlace()
    await makeDurableDirectory(disk, dirname(path))
    const staged = `${path}.saved`
    try {
      await fs.promises.rm(staged, { force: true })
      const copy = await fs.promises.open(staged, 'wx', 0o600)
      try {
        for await (const chunk of typeof source === 'number' ? chunksOf(source) : [source]) await copy.writeFile(chunk)
        await syncHandle(copy)
      } finally {
        await copy.close()
      }
      inheritOwner(staged)
      assertInPlace()
      if (this.#isSuperseded) return
      if (!this.isSaved && disk.exists(path)) await disk.replace(path, `${path}.replaced`)
      await commitFile(disk, path, staged)
      this.#savedNs = modifiedNs
    } finally {
      await fs.promises.rm(staged, { force: true })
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

/** A stream would close the descriptor after a failed copy, and with it the last way to the file. */
async function* chunksOf(fd: number): AsyncGenerator<Buffer> {
  for (let offset = 0; ; ) {
    const { buffer, bytesRead } = await promisify(fs.read)(fd, Buffer.allocUnsafe(MiB), 0, MiB, offset)
    if (bytesRead === 0) return
    offset += bytesRead
    yield buffer.subarray(0, bytesRead)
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
