/**
 * The peers that benchmarks take from Debian 12: LMDB's and RocksDB's libraries, and MariaDB. Like the programs of
 * tools/debian.mjs, they are unpacked into the cache, and nothing else on the machine changes. On another system,
 * benchmarks use the peers that are installed there.
 */

import { existsSync, mkdirSync, mkdtempSync, readdirSync, readFileSync, renameSync, rmSync } from 'node:fs'
import { machine } from 'node:os'
import { delimiter, join } from 'node:path'
import { cacheFolder } from '../../tools/cache.mjs'
import { execute } from '../../tools/debian.mjs'

const packages = ['liblmdb-dev', 'librocksdb-dev', 'mariadb-server', 'mariadb-server-core', 'mariadb-client-core']
const folder = join(cacheFolder, 'debian-peers')

/** The counterpart of /usr for the unpacked peers. */
export const peersPrefix: string = join(folder, 'usr')
export const peersLibraries: string = join(peersPrefix, 'lib', `${machine()}-linux-gnu`)

/** Unpacks the peers, unless the cache has them. */
export function unpackPeers(note: (text: string) => void): void {
  const isDebian12 = existsSync('/etc/debian_version') && readFileSync('/etc/debian_version', 'utf8').startsWith('12.')
  if (existsSync(folder) || !isDebian12) return
  note(`unpacking LMDB, RocksDB and MariaDB into ${folder}`)
  mkdirSync(cacheFolder, { recursive: true })
  const staging = mkdtempSync(`${folder}-`)
  try {
    for (const name of ['lists', 'archives']) mkdirSync(join(staging, name, 'partial'), { recursive: true })
    const options = [
      '--quiet=2',
      `--option=Dir::State::Lists=${staging}/lists`,
      `--option=Dir::State::Extended_States=${staging}/extended_states`,
      `--option=Dir::Cache=${staging}`,
      '--option=Debug::NoLocking=true',
      '--option=APT::Sandbox::User=root',
    ]
    execute('apt-get', [...options, 'update'])
    execute('apt-get', [
      ...options,
      'install',
      '--download-only',
      '--reinstall',
      '--no-install-recommends',
      ...packages,
    ])
    // The C library must be the one of the machine's loader.
    for (const name of readdirSync(join(staging, 'archives')).filter((one) => /^(?!libc6[_-]).*\.deb$/.test(one))) {
      execute('dpkg-deb', ['--extract', join(staging, 'archives', name), join(staging, 'root')])
    }
    renameSync(join(staging, 'root'), folder)
  } finally {
    rmSync(staging, { recursive: true, force: true })
  }
}

/** The environment in which the unpacked programs are found, and find their libraries. */
export function peersEnvironment(): NodeJS.ProcessEnv {
  const path = [join(peersPrefix, 'sbin'), join(peersPrefix, 'bin'), process.env.PATH].join(delimiter)
  return { ...process.env, PATH: path, LD_LIBRARY_PATH: peersLibraries }
}
