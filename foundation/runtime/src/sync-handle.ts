/** Syncs a file handle through its descriptor, because Yarn's Plug'n'Play replaces handles with ones that cannot sync. */

import fs from 'node:fs'
import { promisify } from 'node:util'

export function syncHandle({ fd }: { readonly fd: number }): Promise<void> {
  return promisify(fs.fsync)(fd)
}
