/** A real PostgreSQL that listens only on a socket in a temporary directory. */

import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { chmodSync, cpSync, globSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { TestContext } from 'node:test'
import { postgresRoot } from '../../tools/debian.mjs'
import { temporaryFolder } from './files.ts'
import { eventually } from './wait.ts'

const nobody = 65_534
const programsIn = (root: string): string | undefined =>
  globSync(join(root, 'usr/lib/postgresql/*/bin/initdb')).map(dirname)[0]
const installedIn = [postgresRoot, '/'].find(programsIn)

export const noPostgres = installedIn === undefined && 'PostgreSQL is not installed (Debian: postgresql)'

/** Resolves to a function that runs a script in `psql`, and returns its output. */
export async function startPostgres(t: TestContext): Promise<(script: string, ...flags: string[]) => string> {
  const folder = temporaryFolder(t).path
  chmodSync(folder, 0o777)
  // PostgreSQL refuses to run as root, and no other user can enter root's cache.
  const isRoot = process.getuid?.() === 0
  const root = isRoot && installedIn === postgresRoot ? join(folder, 'root') : installedIn!
  const filter = (path: string): boolean => !/bitcode|llvm|libz3|perl|share\/(doc|man|locale|i18n)/i.test(path)
  if (root !== installedIn) cpSync(installedIn!, root, { recursive: true, verbatimSymlinks: true, filter })
  const program = (name: string): string => join(programsIn(root)!, name)
  const libraries = globSync(join(root, '{usr/,}lib/*-linux-gnu')).join(':')
  const env = { LD_LIBRARY_PATH: libraries, PGHOST: folder, PGUSER: 'test', PGDATABASE: 'postgres', PGTZ: 'UTC' }
  const options = { cwd: folder, env, ...(isRoot && { uid: nobody, gid: nobody }) }
  execFileSync(program('initdb'), ['-D', 'pg', '-U', 'test', '-E', 'UTF8', '--locale', 'C', '--no-sync'], {
    ...options,
    stdio: 'pipe',
  })
  const server = spawn(program('postgres'), ['-D', 'pg', '-F', '-h', '', '-k', folder, '-c', 'jit=off'], {
    ...options,
    stdio: 'ignore',
  })
  const ended = once(server, 'exit')
  t.after(() => server.kill('SIGQUIT') && ended)
  await eventually(async () => spawnSync(program('pg_isready'), options).status === 0)
  return (input, ...flags) =>
    execFileSync(program('psql'), ['-X', '-q', '-v', 'ON_ERROR_STOP=1', ...flags], {
      env: { ...env, PGCLIENTENCODING: 'UTF8' },
      input,
      encoding: 'utf8',
    })
}
