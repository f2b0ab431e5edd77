/** OrbitKV's version, which only the root's package.json holds. */

import { existsSync, readFileSync } from 'node:fs'
import { assert } from '@orbitkv/base'

/** The root is at another depth in the installed package than in a checkout. The manifests below it have no version. */
function findVersion(folder: URL): string {
  const path = new URL('package.json', folder)
  const manifest: { version?: string } = existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')) : {}
  if (manifest.version !== undefined) return manifest.version
  const parent = new URL('..', folder)
  assert(parent.href !== folder.href, 'a package.json above this file has a version')
  return findVersion(parent)
}

export const version: string = findVersion(new URL('..', import.meta.url))
