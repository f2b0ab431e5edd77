/** The ACL file, which is read and replaced as a whole. It contains password hashes, so only its owner may read it. */

import { closeSync, existsSync, fsyncSync, openSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { UsersFile } from '@orbitkv/redis'

/** One character per byte, because names and patterns need not be UTF-8. */
const encoding = 'latin1'
const ownerOnly = 0o600

export function usersFile(path: string): UsersFile {
  return {
    path,
    read: () => (existsSync(path) ? readFileSync(path, encoding) : ''),
    write(text) {
      const temporary = `${path}.tmp`
      // Remove any leftover temporary file, which may have looser permissions or be a symbolic link.
      rmSync(temporary, { force: true })
      const file = openSync(temporary, 'wx', ownerOnly)
      try {
        writeFileSync(file, text, { encoding })
        fsyncSync(file)
      } finally {
        closeSync(file)
      }
      renameSync(temporary, path)
      syncDirectory(dirname(path))
    },
  }
}

/** Makes the rename durable, so that a power cut cannot bring back a deleted user. Windows cannot sync a directory. */
function syncDirectory(path: string): void {
  if (process.platform === 'win32') return
  const directory = openSync(path, 'r')
  try {
    fsyncSync(directory)
  } finally {
    closeSync(directory)
  }
}
