/**
 * Reader registration. Each reader creates and locks a file in the `readers` directory. The operating system releases the
 * lock however the reader exits, so liveness is exact, and the writer removes the files of dead readers.
 */

import { hasCode, OrbitError } from '@orbitkv/base'
import type { Disk, RandomUint32 } from '@orbitkv/runtime'
import { readersFolder } from '../layout.ts'

/**
 * Limit on registration attempts. An attempt fails if the name is taken, or if the writer removes the file before it is
 * locked. A retry usually succeeds.
 */
const triesMax = 100

export interface RegistrationOptions {
  readonly disk: Disk
  /** The directory of the store. */
  readonly path: string
  readonly randomUint32: RandomUint32
}

export interface Registration {
  unregister(): void
}

/**
 * Registers a reader. Returns undefined if nothing can be written, as on read-only media, or if no writer has created the
 * directory yet. A reader never creates it: if the reader ran as another user, such as root, the writer would be locked out.
 */
export function registerReader({ disk, path, randomUint32 }: RegistrationOptions): Registration | undefined {
  const folder = `${path}/${readersFolder}`
  try {
    if (!disk.exists(folder)) return undefined
    for (let tries = 0; tries < triesMax; tries++) {
      const file = `${folder}/${randomUint32().toString(16).padStart(8, '0')}`
      const registration = tryRegister(disk, file)
      if (registration !== undefined) return registration
    }
  } catch (error) {
    if (!hasCode(error, 'disk.read_only') && !hasCode(error, 'disk.full')) throw error
  }
  return undefined
}

function tryRegister(disk: Disk, file: string): Registration | undefined {
  if (disk.exists(file)) return undefined
  try {
    const lock = disk.lock(file)
    // The writer may have removed the file between its creation and the lock.
    if (disk.exists(file)) return { unregister: () => unregister(disk, file, lock.release) }
    lock.release()
  } catch (error) {
    if (!hasCode(error, 'disk.locked') && !hasCode(error, 'disk.not_found')) throw error
  }
  return undefined
}

function unregister(disk: Disk, file: string, release: () => void): void {
  removeIfExists(disk, file)
  release()
}

/** Counts the live readers and removes the files of dead ones. */
export function countReaders(disk: Disk, path: string): number {
  const folder = `${path}/${readersFolder}`
  if (!disk.exists(folder)) return 0
  const names = disk.list(folder).filter((name) => /^[0-9a-f]{8}$/.test(name))
  return names.filter((name) => !removeIfDead(disk, `${folder}/${name}`)).length
}

/**
 * Removes a reader's file unless the reader holds its lock, and returns whether it did. The file is removed while
 * locked, so a reader that has just created it either locks it first, or finds it gone and retries.
 */
function removeIfDead(disk: Disk, file: string): boolean {
  try {
    const { release } = disk.lock(file)
    try {
      removeIfExists(disk, file)
    } finally {
      release()
    }
    return true
  } catch (error) {
    // Either the reader is alive, or the file belongs to another user (such as root) and is treated as live.
    if (error instanceof OrbitError) return false
    throw error
  }
}

function removeIfExists(disk: Disk, file: string): void {
  try {
    disk.remove(file)
  } catch (error) {
    if (!hasCode(error, 'disk.not_found')) throw error
  }
}
