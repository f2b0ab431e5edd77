/**
 * Keeps a command that runs as root from leaving files that a store's owner cannot open. What root creates in another
 * user's directory is given to that user. For any other process, nothing here has an effect.
 *
 * That user may swap names meanwhile, so only open descriptors change their owner, and links are never followed.
 */

import fs from 'node:fs'
import { dirname } from 'node:path'
import type { Disk } from './disk.ts'

const { O_RDONLY, O_NOFOLLOW, O_NONBLOCK } = fs.constants
/** A directory with this bit, such as /tmp, is shared by several users. */
const stickyBit = 0o1000

type Owner = Pick<fs.Stats, 'uid' | 'gid'>

/** Gives what was just created at `path` to the owner of its directory. */
export function inheritOwner(path: string): void {
  asRoot(dirname(path), (owner) => give(path, owner, false))
}

/** The owner that a new file at `path` must be given, if any. */
export function ownerToInherit(path: string): Owner | undefined {
  return asRoot(dirname(path), (owner) => owner)
}

/** Gives all that root owns under `directory` to the owner of `model`. Use it after a library or a copy has made files. */
export function handOver({ kind }: Disk, directory: string, model: string = directory): void {
  if (kind === 'native' || kind === 'javascript') asRoot(model, (owner) => give(directory, owner, true))
}

function asRoot<Result>(model: string, run: (owner: Owner) => Result): Result | undefined {
  if (process.geteuid?.() !== 0) return undefined
  try {
    const status = fs.statSync(model)
    return status.uid !== 0 && (status.mode & stickyBit) === 0 ? run(status) : undefined
  } catch {
    // Some file systems have no owners, and a container may deny root the right. The store works all the same.
    return undefined
  }
}

function give(path: string, owner: Owner, isRecursive: boolean): void {
  const fd = fs.openSync(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK)
  try {
    const status = fs.fstatSync(fd)
    // A file with a second name may be any file of the system.
    const isOwn = status.isDirectory() || (status.isFile() && status.nlink === 1)
    if (isOwn && status.uid === 0) fs.fchownSync(fd, owner.uid, owner.gid)
    if (!isRecursive || !status.isDirectory()) return
    const opened = process.platform === 'linux' ? `/proc/self/fd/${fd}` : path
    for (const entry of fs.readdirSync(opened, { withFileTypes: true })) {
      if (entry.isFile() || entry.isDirectory()) give(`${opened}/${entry.name}`, owner, true)
    }
  } finally {
    fs.closeSync(fd)
  }
}
