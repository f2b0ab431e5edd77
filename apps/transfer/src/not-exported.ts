/** Lists the data that an export omits, because it covers only plain values of the default keyspace. */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { hasCode } from '@orbitkv/base'
import { counted } from '@orbitkv/base/text'
import { keyspaceTable } from '@orbitkv/engine'
import { manifestName } from '@orbitkv/log/layout'
import { directoryEntries } from '@orbitkv/store'
import { FolderTarget } from './targets/folder.ts'
import { ServerTarget } from './targets/server.ts'
import { ShardedTarget } from './targets/sharded.ts'
import type { Target } from './targets/target.ts'

const { otherKeys: otherDatabaseKeyspaces } = keyspaceTable.redis
const serviceKeyspaces = { actors: keyspaceTable.actors.states, orders: keyspaceTable.orders.instruments }

/** What a server may hold, but does not report, is added to `advice`. */
export async function notExported(target: Target, advice: string[] = []): Promise<string[]> {
  const shards =
    target instanceof ShardedTarget ? await target.all() : target instanceof FolderTarget ? [target] : undefined
  const unknown: string[] = []
  const parts = shards === undefined ? await onServer(target, unknown) : inDirectory(target.label, shards)
  const line = (part: string): string => `not exported: ${part}; \`orbit backup\` copies everything`
  advice.push(...unknown.map(line))
  return parts.map(line)
}

/** Describes the key count of each non-empty database other than `own`, given the text of `INFO keyspace`. */
export function otherDatabases(info: string, own: number): string[] {
  return [...info.matchAll(/^db(\d+):keys=(\d+)/gm)]
    .filter(([, database, keys]) => Number(database) !== own && keys !== '0')
    .map(([, database, keys]) => `${counted(Number(keys), 'key')} in database ${database}`)
}

async function onServer(target: Target, unknown: string[]): Promise<string[]> {
  if (!(target instanceof ServerTarget)) return ['any typed keyspaces, actors or orders']
  try {
    const { keyspace = {}, server = {} } = await target.stats()
    const lines = Object.entries(keyspace as object).map(([name, value]) => `${name}:${value}`)
    const facts = server as Record<string, string>
    const services = facts.orbitkv_services?.match(/\w+/g) ?? []
    const typed = facts.orbitkv_has_typed_keyspaces === '1' ? ['the typed keyspaces'] : []
    unknown.push(...unseen(facts))
    return [...otherDatabases(lines.join('\n'), 0), ...services.map((name) => `the ${name} data`), ...typed]
  } catch (error) {
    if (!hasCode(error, 'cli.server_error') && !hasCode(error, 'cli.server_password')) throw error
    unknown.push('any typed keyspaces')
    return ['any databases other than 0, and etcd, actors or orders data (this user may not run INFO)']
  }
}

/** INFO covers only the shards that one node leads, and before 0.10.0 it says nothing about typed keyspaces. */
function unseen(facts: Readonly<Record<string, string>>): string[] {
  if (facts.orbitkv_version === undefined) return []
  if (facts.orbitkv_shards_total !== undefined && facts.orbitkv_shards !== facts.orbitkv_shards_total)
    return ['any typed keyspaces, and any keys of other databases on other nodes']
  return facts.orbitkv_has_typed_keyspaces === undefined ? ['any typed keyspaces'] : []
}

function inDirectory(path: string, shards: readonly FolderTarget[]): string[] {
  const parts = new Set<string>()
  let otherKeys = 0
  for (const { store } of shards) {
    for (let keyspace: number = otherDatabaseKeyspaces.first; keyspace <= otherDatabaseKeyspaces.last; keyspace++) {
      otherKeys += store.owner.count(keyspace)
    }
    for (const [name, keyspace] of Object.entries(serviceKeyspaces)) {
      if (store.owner.count(keyspace) > 0) parts.add(`the ${name} data`)
    }
    for (const entry of directoryEntries(store.owner)) if ('keyCodec' in entry) parts.add(`the keyspace ${entry.name}`)
  }
  if (otherKeys > 0) parts.add(`${counted(otherKeys, 'key')} in other Redis databases`)
  for (const name of readdirSync(path)) {
    if (!name.startsWith('shard-') && existsSync(join(path, name, manifestName))) parts.add(`the ${name} data`)
  }
  return [...parts]
}
