/**
 * Tracks the file descriptors left (`ulimit -n`) for the real disks, and keeps one in reserve. Syncing a directory needs
 * a descriptor, and a failed sync stops a store from writing.
 */

import fs from 'node:fs'
import { devNull } from 'node:os'
import { isErrno } from './disk-failure.ts'

/** The reserved descriptor; -1 if it is not held. */
let kept = -1

/**
 * The descriptors that the process has open, given the one that it opened last. Linux 6.2 and later report the count.
 * Elsewhere it is an estimate, which is too low by those above a gap: the kernel assigns the lowest free number.
 */
export function descriptorsInUse(newest: number): number {
  try {
    return Math.max(newest + 1, fs.statSync('/proc/self/fd', { throwIfNoEntry: false })?.size ?? 0)
  } catch {
    return newest + 1
  }
}

/** Estimates how many more files can be opened. */
export function openFilesLeft(): number {
  const max = openFilesMax()
  if (max === Number.POSITIVE_INFINITY) return max
  try {
    const fd = fs.openSync(devNull, 'r')
    fs.closeSync(fd)
    return Math.max(0, max - descriptorsInUse(fd - 1))
  } catch {
    return 0
  }
}

/** The process's limit on open files. Infinite if unknown, as it is on every system but Linux. */
function openFilesMax(): number {
  try {
    const match = /^Max open files +(\d+)/m.exec(fs.readFileSync('/proc/self/limits', 'latin1'))
    return match === null ? Number.POSITIVE_INFINITY : Number(match[1])
  } catch (error) {
    return isErrno(error, 'EMFILE') ? 0 : Number.POSITIVE_INFINITY
  }
}

/** Reserves a descriptor, if none is reserved and one is available. */
export function reserveDescriptor(): void {
  if (kept >= 0) return
  try {
    kept = fs.openSync(devNull, 'r')
  } catch {
    // None is available. A later call will try again.
  }
}

/** Opens a file briefly, using the reserved descriptor if no other is free. Call `reserveDescriptor` after closing it. */
export function openBriefly(path: string, flags: number): number {
  try {
    return fs.openSync(path, flags)
  } catch (error) {
    if (kept < 0 || !isErrno(error, 'EMFILE')) throw error
    fs.closeSync(kept)
    kept = -1
    return fs.openSync(path, flags)
  }
}
