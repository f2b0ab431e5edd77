/**
 * Records a running server's settings, ports and stored users in its data directory, for `orbit config check`. The record of release 0.10.0
 * also lists what commands have revoked, which the first start must not give back. Spec: docs/formats/in-force-v1.md
 */

import { readFileSync } from 'node:fs'
import { rm, writeFile } from 'node:fs/promises'
import type { AccessRegistry, User } from '@orbitkv/access'
import { decodeCheckedJson, encodeCheckedJson } from '@orbitkv/engine'
import { commitFile, realDisk } from '@orbitkv/runtime'
import type { Configuration } from '../../config/load.ts'
import { clusterPath } from '../../directory/cluster.ts'
import { serverRecord } from '../../directory/recorded.ts'
import { cliErrors } from '../../errors.ts'
import { digestOf, type Running } from './changes.ts'
import type { Refusal } from './verdict.ts'

const formatVersion = 1
const namesShownMax = 100
/** The grant that every user has. Only a deletion revokes it. */
const existence = digestOf('user')

interface Stored {
  readonly format: number
  readonly running?: { settings: [string, string][]; ports: number[]; users?: Running['users'] }
  readonly revoked: [string, string[]][]
}

function pathOf(config: Configuration): string | undefined {
  if (config.get('persistence.backend') === 'memory') return undefined
  const root = config.get('persistence.mmap.data_dir')
  return `${config.get('cluster.coordinator') === '' ? root : clusterPath(root)}/in-force`
}

/** Undefined if no server runs, or its record is unreadable, damaged or of another format. */
export function readRunning(config: Configuration): Running | undefined {
  const running = readStored(pathOf(config))?.running
  return running && { ...running, settings: new Map(running.settings) }
}

/** Without `running`, it removes the record. */
export async function recordRunning(config: Configuration, running: Running | undefined): Promise<void> {
  const path = pathOf(config)
  if (path === undefined) return
  if (running === undefined) return rm(path, { force: true })
  const listed = { ...running, settings: [...running.settings] }
  const temporary = `${path}.tmp`
  await rm(temporary, { force: true })
  const bytes = encodeCheckedJson({ format: formatVersion, running: listed, revoked: [] })
  await writeFile(temporary, bytes, { flag: 'wx', mode: 0o600, flush: true })
  await commitFile(realDisk(), path, temporary)
}

/** Refuses declared users who have something that a command took from them under an earlier release. */
export function revokedRefusals(config: Configuration, { users }: AccessRegistry): Refusal[] {
  const path = pathOf(config)
  if (path === undefined || config.get('cluster.coordinator') !== '') return []
  const deleted = serverRecord(config)?.deletedUsers ?? []
  const revoked = new Map([
    ...deleted.map((name): [string, string[]] => [name, [existence]]),
    ...(readStored(path)?.revoked ?? []),
  ])
  const returned = [...revoked]
    .filter(([name, grants]) => grantsOf(users.get(name)).some((grant) => grants.includes(grant)))
    .map(([name]) => name)
  if (returned.length === 0) return []
  const record = deleted.length > 0 ? `deletedUsers from the record of settings beside ${path}` : path
  const error = cliErrors.users_revoked({ users: returned.sort().slice(0, namesShownMax).join(' '), record })
  return [{ key: config.get('redis.acl_file') === '' ? 'redis.requirepass' : 'redis.acl_file', error, cause: 'access' }]
}

/** The digests of a user's existence, flags, rights and passwords. One who is off has nothing. */
function grantsOf(user: User | undefined): string[] {
  if (user?.isEnabled !== true) return []
  const rights = user.selectors.map(({ rules }) => rules.join(' ')).join('\n')
  return [existence, ...[...user.flags, rights, ...user.hashes.map((hash) => `#${hash}`)].map(digestOf)]
}

function readStored(path: string | undefined): Stored | undefined {
  if (path === undefined) return undefined
  try {
    const stored = decodeCheckedJson(readFileSync(path)) as Stored
    return stored.format === formatVersion ? stored : undefined
  } catch {
    return undefined
  }
}
