/**
 * Loads the addon. The published package has no install script, so if no binary matches this platform, the addon is
 * compiled on first use.
 */

import { existsSync, readFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const compileMsMax = 180_000

/** Loads the addon, compiling it if necessary. On failure, throws an error that says what is missing. */
export function loadAddon(): unknown {
  const require = createRequire(import.meta.url)
  const directory = fileURLToPath(new URL('..', import.meta.url))
  const findAndLoad = require('node-gyp-build') as (directory: string) => unknown
  try {
    return findAndLoad(directory)
  } catch (error) {
    if (!isOwnDirectory(directory)) throw error
  }
  const { spawnSync } = require('node:child_process') as typeof import('node:child_process')
  const { status, stderr, error } = spawnSync(process.execPath, [join(directory, 'build.mjs')], {
    encoding: 'utf8',
    env: { ...process.env, NODE_OPTIONS: '', ELECTRON_RUN_AS_NODE: '1' },
    timeout: compileMsMax,
  })
  if (status !== 0) throw error ?? new Error(stderr)
  return findAndLoad(directory)
}

/**
 * Whether `directory` is this package's own. If this code was bundled into an application, the directory is the
 * application's, and a build.mjs found there must not be run.
 */
function isOwnDirectory(directory: string): boolean {
  const manifest = join(directory, 'package.json')
  return existsSync(manifest) && /"name":\s*"@orbitkv\/native"/.test(readFileSync(manifest, 'utf8'))
}
