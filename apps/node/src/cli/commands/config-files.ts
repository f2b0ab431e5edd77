/**
 * The part of `orbit config check` that reads the files named in the configuration, using the same code as server
 * startup.
 */

import { existsSync, statSync } from 'node:fs'
import { AccessRegistry } from '@orbitkv/access'
import { messageOf, valueWithoutSecrets, withoutSecrets } from '@orbitkv/base'
import { isLoopback } from '@orbitkv/http'
import { openObjects, s3Config } from '@orbitkv/objects'
import { createAccessRegistry } from '@orbitkv/redis'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type ConfigPath, s3Settings } from '../../config/keys.ts'
import { type ConfigFault, type ConfigNote, Configuration, type Env } from '../../config/load.ts'
import { firstExpiry, parseBundle, readPem } from '../../config/pem.ts'
import { unwritableSetting } from '../../config/written-paths.ts'
import { serverRecord } from '../../directory/recorded.ts'
import { accessOf } from '../../server/access.ts'
import { digestOf, readUsersSeen } from '../../server/cluster/saved-users.ts'
import { fileChecks, pathInUse, tlsPrefixes } from '../../server/file-checks.ts'
import { expiresSoon, expiryText } from '../../server/monitoring/certificate-warnings.ts'
import {
  flushingUsers,
  listedUsers,
  openDefaultWarnings,
  returnedUserWarnings,
  unlimitedCertificateText,
} from '../../server/open-access.ts'
import { compareWithStored } from '../../server/start-check.ts'
import type { Refusal } from '../../server/start-refusals.ts'
import { peek } from '../../server/users-file.ts'
import { passwordWarning } from '../../server/users-watch.ts'
import { escapeText } from '../../text.ts'

type Note = readonly [key: ConfigPath, text: string]

/** Returns the configuration with the errors and notes from its files added. */
export async function checkFiles(config: Configuration, clock: Clock, env: Env = {}): Promise<Configuration> {
  const faults: ConfigFault[] = [...config.faults]
  const addFault = (key: ConfigPath, fault: string): void => {
    const { value, origin } = config.effective(key)
    faults.push({ key, value: valueWithoutSecrets(String(value)), origin, fault: withoutSecrets(fault) })
  }
  const attempt = async (
    key: ConfigPath,
    check: (path: string, config: Configuration) => unknown,
  ): Promise<unknown> => {
    const path = pathInUse(config, key)
    try {
      return path === '' ? undefined : await check(path, config)
    } catch (error) {
      addFault(key, messageOf(error).replaceAll(/\s*\n\s*/g, ' '))
      return undefined
    }
  }
  const results = new Map<ConfigPath, unknown>()
  for (const { key, check, thorough = check } of fileChecks) results.set(key, await attempt(key, thorough))
  await attempt('backup.target', async (target) => {
    const s3 = s3Config.read(s3Settings(config.get)).values
    const objects = await openObjects(target, { disk: realDisk(), clock, randomUint32: realRandomUint32, s3 })
    objects.close()
  })
  // The ACL file may be a pipe, which can be read only once.
  const hasNoFile = config.get('redis.acl_file') === '' && config.faults.length === 0
  const registry = hasNoFile ? createAccessRegistry(accessOf(config)) : results.get('redis.acl_file')
  const found: Note[] = faults.length === 0 ? await certificateNotes(config, clock) : []
  if (registry instanceof AccessRegistry) {
    found.push(...userNotes(config, registry))
    for (const key of registry.isOpenToAll ? hostsNeedingPassword(config) : [])
      addFault(key, 'must be a loopback address while the default user has no password; set redis.requirepass')
  }
  if (faults.length === 0) found.push(...(await startNotes(config, clock, env)))
  const notes = found.map(([key, note]): ConfigNote => ({ key, origin: config.effective(key).origin, note }))
  return new Configuration(config.file, faults, [...config.notes, ...notes], config.values)
}

async function certificateNotes(config: Configuration, clock: Clock): Promise<Note[]> {
  const notes: Note[] = []
  if (pathInUse(config, 'cluster.tls_cert_file') !== '') {
    const { peerFaults } = await import('../../server/cluster/certificates.ts')
    for (const fault of peerFaults(config)) notes.push(['cluster.tls_cert_file', `other nodes may refuse it: ${fault}`])
  }
  for (const key of tlsPrefixes.flatMap((prefix) => [`${prefix}_cert_file`, `${prefix}_ca_cert_file`] as const)) {
    const path = pathInUse(config, key)
    if (path === '' || !statSync(path).isFile()) continue
    const { certificates, fault } = parseBundle(readPem(path))
    if (fault !== undefined) notes.push([key, fault])
    const first = firstExpiry(certificates)
    if (first !== undefined && expiresSoon(config, first.timeMs, clock.now()))
      notes.push([key, `the certificate of ${escapeText(first.subject)} ${expiryText(first.timeMs)}`])
  }
  return notes
}

function userNotes(config: Configuration, registry: AccessRegistry): Note[] {
  const notes: Note[] = []
  const isCluster = config.get('cluster.coordinator') !== ''
  const { file, users } = registry
  if (file !== undefined) {
    const text = peek(file)
    const deleted = isCluster ? [] : (serverRecord(config)?.deletedUsers ?? [])
    const warnings = [
      ...(text === undefined ? [] : openDefaultWarnings(registry, listedUsers(text))),
      ...returnedUserWarnings(deleted.filter((name) => users.get(name) !== undefined)),
    ]
    const texts = [
      existsSync(file.path) ? undefined : 'the file does not exist, so there is only the default user',
      passwordWarning(config, registry),
      ...warnings.map(({ text, fields }) => (fields === undefined ? text : `${text}: ${fields.users}`)),
      ...flushingUsers(registry).map(
        (name) => `the user ${name} is limited to some keys, but may flush all; add -flushall -flushdb to its rules`,
      ),
    ]
    for (const one of texts) if (one !== undefined) notes.push(['redis.acl_file', escapeText(one)])
  }
  const stored = isCluster && readUsersSeen(config)?.stored
  const source = (['redis.acl_file', 'redis.requirepass'] as const).find((key) => config.get(key) !== '')
  if (stored && source && stored !== digestOf(registry.current.text))
    notes.push([
      source,
      'has no effect at a start: the cluster stores other users; use ACL LOAD or CONFIG SET requirepass',
    ])
  if (!registry.isOpenToAll && pathInUse(config, 'etcd.tls_ca_cert_file') !== '')
    notes.push(['etcd.tls_ca_cert_file', unlimitedCertificateText])
  return notes
}

async function startNotes(config: Configuration, clock: Clock, env: Env): Promise<Note[]> {
  const { refusal, settingsRefusal, warnings } = await compareWithStored(config, env, clock, { isCheck: true })
  const refusals = [refusal, settingsRefusal, ...(await machineRefusals(config, env))].filter(
    (one) => one !== undefined,
  )
  return [
    ...refusals.map(({ key, error }): Note => [key, `a server will not start: ${error.message}`]),
    ...warnings.map(({ key, text }): Note => [key, text]),
  ]
}

/** What the settings need of this installation and its environment, but do not get. */
async function machineRefusals(config: Configuration, env: Env): Promise<Refusal[]> {
  const backend = config.get('persistence.backend')
  const isStored = backend !== 'memory'
  const directory = config.get('persistence.mmap.data_dir')
  const needs: (readonly [key: ConfigPath, isNeeded: boolean, check: () => unknown])[] = [
    ['persistence.mmap.data_dir', isStored, () => checkDirectory(directory)],
    ['persistence.backend', backend === 'rocksdb', async () => (await import('@orbitkv/engine-rocksdb')).loadRocksdb()],
    ['persistence.backend', backend === 'btree', async () => (await import('@orbitkv/engine-lmdb')).loadLmdb()],
    [
      'backup.target',
      isStored && config.get('backup.target') !== '' && config.get('backup.key_file') === '',
      async () => (await import('../../directory/backup/repository.ts')).readKey(config, env),
    ],
    [
      'monitoring.traces.endpoint',
      config.get('monitoring.traces.endpoint') !== '',
      async () => (await import('../../server/components/traces.ts')).checkPackages(env),
    ],
  ]
  const refusals: Refusal[] = []
  for (const [key, isNeeded, check] of needs) {
    try {
      if (isNeeded) await check()
    } catch (error) {
      refusals.push({ key, error: error as Error })
    }
  }
  return refusals
}

function checkDirectory(path: string): void {
  for (const error of unwritableSetting('persistence.mmap.data_dir', path)) throw error
}

/**
 * Returns the host settings of the listeners that need a password because they are not on loopback. A cluster is not
 * checked, because its users are stored in the coordinator.
 */
function hostsNeedingPassword(config: Configuration): ConfigPath[] {
  if (!config.get('redis.protected_mode') || config.get('cluster.coordinator') !== '') return []
  const listening = [
    ['redis.host', true],
    ['http.host', config.get('http.port') >= 0],
    ['orders.host', config.get('orders.file') !== '' && config.get('orders.port') >= 0],
  ] as const
  return listening.filter(([key, isOn]) => isOn && !isLoopback(config.get(key) || 'localhost')).map(([key]) => key)
}
