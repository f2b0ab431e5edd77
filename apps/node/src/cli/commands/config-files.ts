/** Turns the verdict into the errors and notes of `orbit config check`, and adds advice that only the check gives. */

import { existsSync, statSync } from 'node:fs'
import type { AccessRegistry } from '@orbitkv/access'
import { messageOf, valueWithoutSecrets, withoutSecrets } from '@orbitkv/base'
import { openObjects, s3Config } from '@orbitkv/objects'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type ConfigPath, s3Settings } from '../../config/keys.ts'
import { type ConfigFault, type ConfigNote, Configuration, type Env } from '../../config/load.ts'
import { firstExpiry, parseBundle, readPem } from '../../config/pem.ts'
import { isClusterNode } from '../../directory/cluster.ts'
import { digestOf, readUsersSeen } from '../../server/cluster/saved-users.ts'
import { expiresSoon, expiryText } from '../../server/monitoring/certificate-warnings.ts'
import { passwordWarning } from '../../server/users-watch.ts'
import { flushingUsers, unlimitedCertificateText } from '../../server/verdict/access.ts'
import { pathInUse, tlsPrefixes } from '../../server/verdict/files.ts'
import { readInForce } from '../../server/verdict/in-force.ts'
import { type Finding, type Refusal, type Verdict, verdictOf } from '../../server/verdict/verdict.ts'
import { escapeText } from '../../text.ts'

type Note = readonly [key: ConfigPath, text: string, isStrict?: boolean | undefined]

/** Returns the configuration with the errors and notes of its verdict added. `triesPorts` also opens each port for a moment. */
export async function checkFiles(
  config: Configuration,
  clock: Clock,
  env: Env = {},
  { triesPorts = false } = {},
): Promise<Configuration & { readonly verdict: Verdict }> {
  const inForce = readInForce(config)
  const heldPorts = triesPorts ? (inForce.running?.ports ?? (mayRunUnrecorded(config) ? undefined : [])) : undefined
  const verdict = await verdictOf(config, { env, clock, asker: 'check', inForce, heldPorts })
  const { refusals, users, ofAccess, ofStorage } = verdict
  const withCause = (wanted: Refusal['cause']): Refusal[] => refusals.filter(({ cause }) => cause === wanted)
  const ofFiles = [...withCause('file'), ...(await backupTargetFaults(config, clock))]
  const faults = [...config.faults, ...[...ofFiles, ...withCause('access')].map((one) => faultOf(config, one))]
  const found: Note[] = config.faults.length + ofFiles.length === 0 ? await certificateNotes(config, clock) : []
  found.push(...(users === undefined ? ofAccess.map(noteOf) : userNotes(config, users, ofAccess)))
  if (faults.length === 0) {
    const refusalNote = ({ key, error, cause }: Refusal): Note => [
      key,
      `a server will not start: ${error.message}`,
      cause === 'address',
    ]
    found.push(...refusals.map(refusalNote), ...ofStorage.map(noteOf))
  }
  const notes = found.map(
    ([key, note, isStrict]): ConfigNote => ({ key, origin: config.effective(key).origin, note, isStrict }),
  )
  return Object.assign(new Configuration(config.file, faults, [...config.notes, ...notes], config.values), { verdict })
}

/** Whether a server that keeps no record of its ports may be running: one of release 0.9.0, or one that stores nothing. */
function mayRunUnrecorded(config: Configuration): boolean {
  const path = config.get('persistence.mmap.data_dir')
  return config.get('persistence.backend') === 'memory' || existsSync(`${path}/running`) || isClusterNode(path)
}

function faultOf(config: Configuration, { key, error }: Omit<Refusal, 'cause'>): ConfigFault {
  const { value, origin } = config.effective(key)
  const fault = withoutSecrets(messageOf(error).replaceAll(/\s*\n\s*/g, ' '))
  return { key, value: valueWithoutSecrets(String(value)), origin, fault }
}

function noteOf({ key, text, fields, isStrict }: Finding): Note {
  return [key, fields === undefined ? text : `${text}: ${fields.users}`, isStrict]
}

async function backupTargetFaults(config: Configuration, clock: Clock): Promise<Omit<Refusal, 'cause'>[]> {
  const target = pathInUse(config, 'backup.target')
  if (target === '') return []
  try {
    const s3 = s3Config.read(s3Settings(config.get)).values
    const objects = await openObjects(target, { disk: realDisk(), clock, randomUint32: realRandomUint32, s3 })
    objects.close()
    return []
  } catch (error) {
    return [{ key: 'backup.target', error: error as Error }]
  }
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

function userNotes(config: Configuration, registry: AccessRegistry, ofAccess: readonly Finding[]): Note[] {
  const isCluster = config.get('cluster.coordinator') !== ''
  const { file } = registry
  const ofFile = (...texts: (string | false | undefined)[]): Note[] =>
    texts.flatMap((text): Note[] => (file && text ? [['redis.acl_file', text]] : []))
  const flushText = (name: string): string =>
    `the user ${name} is limited to some keys, but may flush all; add -flushall -flushdb to its rules`
  const notes = [
    ...ofFile(file && !existsSync(file.path) && 'the file does not exist, so there is only the default user'),
    ...ofFile(passwordWarning(config, registry)),
    ...ofAccess.map(noteOf),
    ...ofFile(...flushingUsers(registry).map(flushText)),
  ].map(([key, text, isStrict]): Note => [key, escapeText(text), isStrict])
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
