/**
 * Installs and builds the peers. npm packages are installed on demand into `peers/`, a private package outside the
 * workspace, so that contributors do not need them. C and C++ peers are built against Debian's packages. An unavailable peer
 * is skipped and reported.
 */

import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { npmCommand } from '../../tools/toolchain.mjs'
import { compile } from '../harness/compile.ts'
import { peersLibraries, peersPrefix } from '../harness/debian.ts'

const here = fileURLToPath(new URL('.', import.meta.url))
const peersFolder = join(here, 'peers')
const nativeFolder = join(here, 'native')
const buildFolder = join(here, 'build')

/** Loads a package of `peers/`. */
export function requirePeer(name: string): unknown {
  return createRequire(join(peersFolder, 'package.json'))(name)
}

/** The C and C++ programs and their build requirements. */
const programs = {
  lmdb: {
    source: 'lmdb.c',
    compiler: 'gcc',
    flags: ['-llmdb'],
    header: 'include/lmdb.h',
    debian: 'gcc liblmdb-dev',
  },
  rocksdb: {
    source: 'rocksdb.cc',
    compiler: 'g++',
    flags: ['-std=c++17', '-lrocksdb'],
    header: 'include/rocksdb/db.h',
    debian: 'g++ librocksdb-dev',
  },
  disk: { source: 'disk.c', compiler: 'gcc', flags: [], header: 'include/stdio.h', debian: 'gcc libc6-dev' },
} as const
export type ProgramName = keyof typeof programs

/** These find the unpacked libraries. The old kind of run path also applies to the libraries that they need. */
const unpackedFlags = [
  `-I${peersPrefix}/include`,
  `-L${peersLibraries}`,
  `-Wl,--disable-new-dtags,-rpath,${peersLibraries}`,
]

/** Returns the program's path, or why it could not be built. */
export function buildProgram(name: ProgramName): { readonly path: string } | { readonly missing: string } {
  const { source, compiler, header, debian } = programs[name]
  if (![peersPrefix, '/usr'].some((prefix) => existsSync(join(prefix, header)))) {
    return { missing: `/usr/${header} is missing (Debian: apt-get install ${debian})` }
  }
  const flags = [...unpackedFlags, ...programs[name].flags]
  const file = (name: string): string => join(nativeFolder, name)
  return compile({ path: join(buildFolder, name), sources: [file(source), file('steps.h')], compiler, flags, debian })
}

/** Installs the packages of `peers/` if they are missing or stale. Returns the reason if that fails. */
export function installPeers(note: (text: string) => void): string | undefined {
  const lockfile = readFileSync(join(peersFolder, 'package-lock.json'), 'utf8')
  const stamp = join(peersFolder, 'node_modules', '.orbit-peers.json')
  if (existsSync(stamp) && readFileSync(stamp, 'utf8') === lockfile) return undefined
  note('installing npm peers into bench/engines/peers')
  const { command, args, env } = npmCommand()
  try {
    // All of them include their binaries, so no install script runs and only the registry is contacted.
    const flags = ['ci', '--ignore-scripts', '--no-audit', '--no-fund', '--loglevel=error']
    execFileSync(command, [...args, ...flags], { cwd: peersFolder, env, stdio: ['ignore', 'ignore', 'pipe'] })
    writeFileSync(stamp, lockfile)
    return undefined
  } catch (error) {
    const stderrText = (error as { stderr?: Buffer }).stderr?.toString().trim() ?? (error as Error).message
    return `npm ci in bench/engines/peers failed: ${stderrText}`
  }
}

/** Why a package of `peers/` does not load, or undefined. Uses a child process, because a wrong binary can crash it. */
export function peerProblem(name: string): string | undefined {
  const script = 'require(require.resolve(process.argv[1], { paths: [process.argv[2]] }))'
  try {
    execFileSync(process.execPath, ['-e', script, name, peersFolder], { stdio: ['ignore', 'ignore', 'pipe'] })
    return undefined
  } catch (error) {
    const stderrText = (error as { stderr?: Buffer }).stderr?.toString() ?? ''
    return `${name} failed to load: ${/Error: .*/.exec(stderrText)?.[0] ?? 'the process exited'}`
  }
}

export function peerVersion(name: string): string {
  const folder = join(peersFolder, 'node_modules', name)
  return (JSON.parse(readFileSync(join(folder, 'package.json'), 'utf8')) as { version: string }).version
}
