/** Turns the verdict into the errors and notes of `orbit config check`, and adds advice that only the check gives. */

import { statSync } from 'node:fs'
import { messageOf, valueWithoutSecrets, withoutSecrets } from '@orbitkv/base'
import { lockPath } from '@orbitkv/log/layout'
import { openObjects, s3Config } from '@orbitkv/objects'
import { type Clock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type ConfigPath, s3Settings } from '../../config/keys.ts'
import { type ConfigFault, type ConfigNote, Configuration, type Env } from '../../config/load.ts'
import { firstExpiry, parseBundle, readPem } from '../../config/pem.ts'
import { expiresSoon, expiryText } from '../../server/monitoring/certificate-warnings.ts'
import { pathInUse, tlsPrefixes } from '../../server/verdict/files.ts'
import { readRunning } from '../../server/verdict/in-force.ts'
import { type Refusal, type Verdict, verdictOf } from '../../server/verdict/verdict.ts'
import { escapeText } from '../../text.ts'

type Note = readonly [key: ConfigPath, text: string]

/** Returns the configuration with the errors and notes of its verdict added. `triesPorts` also opens each port for a moment. */
export async function checkFiles(
  config: Configuration,
  clock: Clock,
  env: Env = {},
  { triesPorts = false } = {},
): Promise<Configuration & { readonly verdict: Verdict }> {
  const inForce = readRunning(config)
  // A server that stores nothing has no record of its ports.
  const isInMemory = config.get('persistence.backend') === 'memory'
  const heldPorts = triesPorts ? (inForce?.ports ?? (isInMemory ? undefined : [])) : undefined
  // A crash leaves the record behind, and a copy of the directory has it too.
  const isRunning =
    inForce?.users !== undefined && realDisk().isLocked(lockPath(config.get('persistence.mmap.data_dir')))
  const verdict = await verdictOf(config, { env, clock, asker: 'check', inForce, isRunning, heldPorts })
  const refusals = [...verdict.refusals, ...(await backupTargetFaults(config, clock))]
  const faults = [...config.faults, ...refusals.map((one) => faultOf(config, one))]
  const canReadFiles = config.faults.length === 0 && verdict.refusals.every(({ cause }) => cause !== 'file')
  const found: Note[] = canReadFiles ? await certificateNotes(config, clock) : []
  if (faults.length === 0) found.push(...verdict.ofStorage.map(({ key, text }): Note => [key, text]))
  const notes = found.map(([key, note]): ConfigNote => ({ key, origin: config.effective(key).origin, note }))
  return Object.assign(new Configuration(config.file, faults, [...config.notes, ...notes], config.values), { verdict })
}

function faultOf(config: Configuration, { key, error }: Omit<Refusal, 'cause'>): ConfigFault {
  const { value, origin } = config.effective(key)
  const fault = withoutSecrets(messageOf(error).replaceAll(/\s*\n\s*/g, ' '))
  return { key, value: valueWithoutSecrets(String(value)), origin, fault }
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
