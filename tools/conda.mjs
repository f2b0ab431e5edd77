// @ts-check
/**
 * Programs that tests and benchmarks take from conda-forge because Debian 12 does not have them.
 *
 * They are installed with micromamba into the user's cache directory, which all checkouts share. Without micromamba,
 * the tests that need them skip by name.
 */

import { spawnSync } from 'node:child_process'
import { existsSync } from 'node:fs'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { cacheFolder } from './cache.mjs'
import { onPath } from './debian.mjs'

/** The package that provides each program, with its version. */
const packages = {
  minio: 'minio-server=2025.01.20.14.49.07',
  'valkey-server': 'valkey-server=9.1.0',
  'kube-apiserver': 'kubernetes-server=1.34.3',
  kubectl: 'kubernetes-client=1.34.3',
  helm: 'kubernetes-helm=4.2.0',
  'docker-compose': 'docker-compose=5.5.1',
}

/** The versions of Redis besides Debian's 7.0. Each needs a folder of its own. */
const redisPackages = { 6: 'redis-server=6.2.6', 8: 'redis-server=8.8.0' }

const sharedPrefix = join(cacheFolder, 'conda')
/** @param {number | string} major */
const redisPrefix = (major) => join(cacheFolder, `conda-redis-${major}`)

/**
 * The path of a program, or undefined if it is not installed.
 * @param {keyof typeof packages} program
 */
export function condaProgram(program) {
  return installedIn(sharedPrefix, program)
}

/**
 * The path of another version of redis-server, or undefined if it is not installed.
 * @param {keyof typeof redisPackages} major
 */
export function condaRedis(major) {
  return installedIn(redisPrefix(major), 'redis-server')
}

/** @param {string} prefix @param {string} program */
function installedIn(prefix, program) {
  const path = join(prefix, 'bin', program)
  return existsSync(path) ? path : undefined
}

/**
 * Installs the missing programs, or says which tests will be skipped.
 * @param {string} prefix @param {Record<string, string>} packages
 */
function installCondaPackages(prefix, packages) {
  const missing = Object.entries(packages)
    .filter(([program]) => !existsSync(join(prefix, 'bin', program)))
    .map(([, name]) => name)
  if (missing.length === 0) return
  const skipped = `tests that need ${missing.join(', ')} are skipped`
  if (!onPath('micromamba')) {
    console.log(`setup: micromamba is not installed; ${skipped}`)
    return
  }
  console.log(`setup: installing conda-forge packages: ${missing.join(', ')}`)
  const verb = existsSync(join(prefix, 'conda-meta')) ? 'install' : 'create'
  const args = [verb, '--yes', '--quiet', '--prefix', prefix, '--channel', 'conda-forge', ...missing]
  // Otherwise micromamba keeps its downloads, and a list of environments, in the home directory.
  const env = { ...process.env, MAMBA_ROOT_PREFIX: join(cacheFolder, 'mamba'), CONDA_REGISTER_ENVS: 'false' }
  const { status } = spawnSync('micromamba', args, { stdio: ['ignore', 2, 2], env })
  if (status !== 0) console.log(`setup: micromamba failed (exit code ${status}); ${skipped}`)
}

if (process.argv[1] === fileURLToPath(import.meta.url)) {
  installCondaPackages(sharedPrefix, packages)
  for (const [major, name] of Object.entries(redisPackages))
    installCondaPackages(redisPrefix(major), { 'redis-server': name })
}
