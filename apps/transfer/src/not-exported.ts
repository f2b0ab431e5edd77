/** Lists the data of a target that an export cannot hold, or that it cannot see through the given address. */

import { existsSync, readdirSync } from 'node:fs'
import { join } from 'node:path'
import { hasCode } from '@orbitkv/base'
import { counted } from '@orbitkv/base/text'
import { manifestName } from '@orbitkv/log/layout'
import { FolderTarget } from './targets/folder.ts'
import { ShardedTarget } from './targets/sharded.ts'
import type { Target } from './targets/target.ts'

interface Api {
  readonly api: {
    read<Reply>(call: { method: 'GET'; path: '/v1/keyspaces'; query: { withOthers: true } }): Promise<Reply>
  }
}

const needsHttp = 'which need the http:// URL of the server'

export async function notExported(
  plain: Target,
  client: Api | undefined,
): Promise<{ omissions: string[]; reachesKeyspaces: boolean }> {
  if (plain instanceof FolderTarget || plain instanceof ShardedTarget) {
    const { otherDataOf } = await import('@orbitkv/kv')
    const parts = (await plain.all()).flatMap(({ store }) => otherDataOf(store.owner))
    for (const name of readdirSync(plain.label))
      if (!name.startsWith('shard-') && existsSync(join(plain.label, name, manifestName)))
        parts.push(`the ${name} data`)
    return { omissions: [...new Set(parts)], reachesKeyspaces: true }
  }
  if (client === undefined) return { omissions: await overRedis(plain), reachesKeyspaces: false }
  const call = { method: 'GET', path: '/v1/keyspaces', query: { withOthers: true } } as const
  return { omissions: (await client.api.read<{ others: string[] }>(call)).others, reachesKeyspaces: true }
}

/** Describes the key count of each non-empty database other than `own`, given the text of `INFO keyspace`. */
export function otherDatabases(info: string, own: number): string[] {
  return [...info.matchAll(/^db(\d+):keys=(\d+)/gm)]
    .filter(([, database, keys]) => Number(database) !== own && keys !== '0')
    .map(([, database, keys]) => `${counted(Number(keys), 'key')} in database ${database}`)
}

async function overRedis(target: Target): Promise<string[]> {
  try {
    const { keyspace = {}, server = {} } = await target.stats()
    const lines = Object.entries(keyspace as object).map(([name, value]) => `${name}:${value}`)
    const facts = server as Record<string, string>
    const services = facts.orbitkv_services?.match(/\w+/g) ?? []
    return [...otherDatabases(lines.join('\n'), 0), ...services.map((name) => `the ${name} data`), ...typed(facts)]
  } catch (error) {
    if (!hasCode(error, 'cli.server_error') && !hasCode(error, 'cli.server_password')) throw error
    return ['any data besides database 0, since this user may not run INFO']
  }
}

/** INFO covers only the shards that one node leads. */
function typed(facts: Readonly<Record<string, string>>): string[] {
  if (facts.orbitkv_version === undefined) return []
  if (facts.orbitkv_has_typed_keyspaces === '1') return [`the typed keyspaces, ${needsHttp}`]
  const isWhole = facts.orbitkv_has_typed_keyspaces === '0' && facts.orbitkv_shards === facts.orbitkv_shards_total
  return isWhole ? [] : [`any typed keyspaces, ${needsHttp}`]
}
