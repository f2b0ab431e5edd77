// @ts-check
/**
 * Azurite, Microsoft's emulator of Azure Storage, for tests. It has some 300 packages, so it is installed into the
 * user's cache directory instead of the workspace. Without it, the tests that need it skip by name.
 */

import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { cacheFolder } from './cache.mjs'

const prefix = join(cacheFolder, 'azurite')

/** The script of the blob service, or undefined if it is not installed. */
export function azuriteScript() {
  const path = join(prefix, 'node_modules', 'azurite', 'dist', 'src', 'blob', 'main.js')
  return existsSync(path) ? path : undefined
}

function installAzurite() {
  if (azuriteScript() !== undefined) return
  console.log('setup: installing Azurite')
  const args = [
    'install',
    '--prefix',
    prefix,
    '--ignore-scripts',
    '--no-audit',
    '--no-fund',
    '--loglevel=error',
    'azurite@3.37.0',
  ]
  const { status } = spawnSync('npm', args, { stdio: ['ignore', 2, 2] })
  if (status !== 0) console.log(`setup: npm failed (exit code ${status}); tests that need Azurite are skipped`)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) installAzurite()
