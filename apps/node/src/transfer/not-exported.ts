/** Lists the data that an export omits, because it covers only plain values of the default keyspace. */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { hasCode } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes'
import { copyValue } from '@orbitkv/engine'
import { manifestName } from '@orbitkv/log/layout'
import { counted } from '../text.ts'
import { FolderTarget } from './targets/folder.ts'
import { ShardedTarget } from './targets/sharded.ts'
import type { Target } from './targets/target.ts'

/**
 * The keyspace that lists the named keyspaces, and those of Redis databases 1 to 15. See docs/formats/keyspaces-v1.md
 * and redis-collections-v2.md.
 */
const directoryKeyspace = 16
const otherDatabaseKeyspaces = Array.from({ length: 15 }, (_, i) => 65 + i)
/** The keyspaces of actor states and of order instruments. See docs/formats/actors-v1.md and orders-v1.md. */
const serviceKeyspaces = { actors: 352, orders: 386 }

export async function notExported(target: Target): Promise<string[]> {
  const shards =
    target instanceof ShardedTarget ? await target.all() : target instanceof FolderTarget ? [target] : undefined
  const parts = shards === undefined ? await onServer(target) : inDirectory(target.label, shards)
  return parts.map((part) => `not exported: ${part}; \`orbit backup\` copies everything`)
}

/** Describes the key count of each non-empty database other than `own`, given the text of `INFO keyspace`. */
export function otherDatabases(info: string, own: number): string[] {
  return [...info.matchAll(/^db(\d+):keys=(\d+)/gm)]
    .filter(([, database, keys]) => Number(database) !== own && keys !== '0')
    .map(([, database, keys]) => `${counted(Number(keys), 'key')} in database ${database}`)
}

async function onServer(target: Target): Promise<string[]> {
  try {
    const { keyspace = {}, server = {} } = await target.stats()
    const lines = Object.entries(keyspace as object).map(([name, value]) => `${name}:${value}`)
    const services = (server as Record<string, string>).orbitkv_services?.match(/\w+/g) ?? []
    return [...otherDatabases(lines.join('\n'), 0), ...services.map((name) => `the ${name} data`)]
  } catch (error) {
    if (!hasCode(error, 'cli.server_error') && !hasCode(error, 'cli.server_password')) throw error
    return ['any databases other than 0, and etcd, actors or orders data (this user may not run INFO)']
  }
}

function inDirectory(path: string, shards: readonly FolderTarget[]): string[] {
  const parts = new Set<string>()
  let otherKeys = 0
  for (const { store } of shards) {
    for (const keyspace of otherDatabaseKeyspaces) otherKeys += store.owner.count(keyspace)
    for (const [name, keyspace] of Object.entries(serviceKeyspaces)) {
      if (store.owner.count(keyspace) > 0) parts.add(`the ${name} data`)
    }
    for (const record of store.owner.range(directoryKeyspace, {})) {
      const { name, keyCodec } = JSON.parse(decodeText(copyValue(record))) as { name: string; keyCodec?: string }
      // Skip the records of secondary indexes, which have no key codec.
      if (keyCodec !== undefined) parts.add(`the keyspace ${name}`)
    }
  }
  if (otherKeys > 0) parts.add(`${counted(otherKeys, 'key')} in other Redis databases`)
  for (const name of readdirSync(path)) {
    if (!name.startsWith('shard-') && existsSync(join(path, name, manifestName))) parts.add(`the ${name} data`)
  }
  return [...parts]
}
