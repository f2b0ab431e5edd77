/**
 * Loads the addon: one built on this machine, or else the prebuilt one for this platform. The published package has no
 * install script, so if neither loads, the addon is compiled on first use.
 */

import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'

const compileMsMax = 180_000

/** Loads the addon, compiling it if necessary. On failure, throws an error that says what is missing. */
export function loadAddon(): unknown {
  const directory = fileURLToPath(new URL('..', import.meta.url))
  const built = join(directory, 'build', 'Release', 'orbitkv_native.node')
  const platform = platformName()
  let problem: unknown = new Error(`${directory} has no addon for ${platform}`)
  for (const file of [built, join(directory, 'prebuilds', `${platform}.node`)]) {
    try {
      if (existsSync(file)) return open(file)
    } catch (error) {
      problem = error
    }
  }
  if (!isOwnDirectory(directory)) throw problem
  const { spawnSync } = process.getBuiltinModule('node:child_process')
  const { status, stderr, error } = spawnSync(process.execPath, [join(directory, 'build.mjs'), '--force'], {
    encoding: 'utf8',
    env: { ...process.env, NODE_OPTIONS: '', ELECTRON_RUN_AS_NODE: '1' },
    timeout: compileMsMax,
  })
  if (status !== 0) throw error ?? new Error(stderr)
  return open(built)
}

function open(file: string): unknown {
  const addon = process.getBuiltinModule('node:module').createRequire(file)(file)
  const { isMainThread } = process.getBuiltinModule('node:worker_threads')
  if (isMainThread && addon.reclaimBusErrors !== undefined) keepBusErrors(addon.reclaimBusErrors)
  return addon
}

/** Node replaces the addon's handler of SIGBUS (c/faults.c) in its own listeners for these events, which run first. */
function keepBusErrors(reclaim: () => void): void {
  const onChange = (event: string | symbol): void => {
    if (event === 'SIGBUS') reclaim()
  }
  process.on('newListener', onChange).on('removeListener', onChange)
  reclaim()
}

/** The name of this platform's file in prebuilds/. */
function platformName(): string {
  const name = `${process.platform}-${process.arch}`
  if (process.platform !== 'linux') return name
  const maps = '/proc/self/maps'
  return `${name}-${existsSync(maps) && readFileSync(maps, 'latin1').includes('/ld-musl-') ? 'musl' : 'glibc'}`
}

/**
 * Whether `directory` is this package's own. If this code was bundled into an application, the directory is the
 * application's, and a build.mjs found there must not be run.
 */
function isOwnDirectory(directory: string): boolean {
  const manifest = join(directory, 'package.json')
  return existsSync(manifest) && /"name":\s*"@orbitkv\/native"/.test(readFileSync(manifest, 'utf8'))
}
