/** Installs the peers of `npm run figures`, and asks each for its version. */

import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { condaProgram } from '../../tools/conda.mjs'
import { execute } from '../../tools/debian.mjs'
import { root } from '../../tools/toolchain.mjs'
import { installPeers as installActorPeers } from '../actors/servers.ts'
import { postgresqlVersion } from '../application/postgresql.ts'
import { prepareRoster } from '../engines/contestants/registry.ts'
import { peersPrefix, unpackPeers } from '../harness/debian.ts'
import { outputOf } from '../harness/machine.ts'
import { mariaDbVersion } from '../orders/sql.ts'

/** Each returns a text whose first dotted number is the version, or none if the peer is missing. */
const versionTexts = {
  'lmdb-js': () => packageVersion('lmdb'),
  LMDB: () => headerVersion('lmdb.h', 'MDB_VERSION'),
  'rocksdb-js': () => packageVersion('@harperfast/rocksdb-js'),
  RocksDB: () => headerVersion('rocksdb/version.h', 'ROCKSDB'),
  'better-sqlite3': () => packageVersion('better-sqlite3', 'bench/engines/peers'),
  Valkey: () => outputOf(condaProgram('valkey-server') ?? 'valkey-server', ['--version']),
  BullMQ: () => packageVersion('bullmq'),
  ioredis: () => packageVersion('ioredis'),
  etcd: () => outputOf('etcd', ['--version']),
  workerd: () => packageVersion('workerd', 'bench/actors/peers'),
  MariaDB: mariaDbVersion,
  PostgreSQL: postgresqlVersion,
  'node:sqlite': () => process.versions.sqlite ?? '',
}

export type PeerName = keyof typeof versionTexts

/** Installs and compiles what is missing, so that no run spends its time on that. */
export function installPeers(note: (text: string) => void): void {
  for (const file of ['debian.mjs', 'conda.mjs']) execute(process.execPath, [join(root, 'tools', file)])
  unpackPeers(note)
  prepareRoster(['lmdb-c', 'rocksdb-cpp', 'sqlite'], note)
  installActorPeers(note)
}

/** Throws if a peer is not installed. */
export function versionsOf(names: readonly PeerName[]): Record<string, string> {
  const versions: Record<string, string> = {}
  for (const name of names) {
    const version = /\d+(\.\d+)+/.exec(versionTexts[name]())?.[0]
    if (version === undefined) throw new Error(`${name} is not installed`)
    versions[name] = version
  }
  return versions
}

function packageVersion(name: string, folder = '.'): string {
  const path = join(root, folder, 'node_modules', name, 'package.json')
  return existsSync(path) ? JSON.parse(readFileSync(path, 'utf8')).version : ''
}

function headerVersion(header: string, macro: string): string {
  const path = [peersPrefix, '/usr'].map((prefix) => join(prefix, 'include', header)).find(existsSync)
  if (path === undefined) return ''
  const parts = readFileSync(path, 'utf8').matchAll(new RegExp(`#define ${macro}_(?:MAJOR|MINOR|PATCH)\\s+(\\d+)`, 'g'))
  return Array.from(parts, ([, number]) => number).join('.')
}
