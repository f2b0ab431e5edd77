/**
 * The part of `orbit config check` that reads the files named in the configuration, using the same code as server
 * startup.
 */

import { X509Certificate } from 'node:crypto'
import { accessSync, closeSync, constants, existsSync, openSync } from 'node:fs'
import { dirname } from 'node:path'
import { parseKey } from '@orbitkv/backup'
import { messageOf, valueWithoutSecrets, withoutSecrets } from '@orbitkv/base'
import { isLoopback } from '@orbitkv/http'
import { openObjects, s3Config } from '@orbitkv/objects'
import { createAccessRegistry } from '@orbitkv/redis'
import { type Clock, createTlsNetwork, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { type ConfigPath, s3Settings } from '../../config/keys.ts'
import { type ConfigFault, type ConfigNote, Configuration, type Env } from '../../config/load.ts'
import { readOperatorFile } from '../../config/operator-file.ts'
import { checkOrdersFile } from '../../config/orders-file.ts'
import { readPem } from '../../config/pem.ts'
import { accessOf } from '../../server/access.ts'
import { digestOf, readUsersSeen } from '../../server/cluster/saved-users.ts'
import { compareWithStored } from '../../server/start-check.ts'
import { passwordWarning } from '../../server/users-watch.ts'

type FileKey = ConfigPath & `${string}${'_file' | '.file' | '.module' | '.target'}`

/** The key prefixes of the TLS settings. Each prefix has keys for a certificate, its private key and a CA bundle. */
const tlsPrefixes = ['redis.tls', 'etcd.tls', 'cluster.tls', 'cluster.coordinator'] as const

/** Returns the configuration with the errors and notes from its files added. */
export async function checkFiles(config: Configuration, clock: Clock, env: Env = {}): Promise<Configuration> {
  const faults: ConfigFault[] = [...config.faults]
  const notes: ConfigNote[] = [...config.notes]
  const addNote = (key: ConfigPath, note: string): void =>
    void notes.push({ key, origin: config.effective(key).origin, note })
  const addFault = (key: ConfigPath, fault: string): void => {
    const { value, origin } = config.effective(key)
    faults.push({ key, value: valueWithoutSecrets(String(value)), origin, fault: withoutSecrets(fault) })
  }
  const check = async (key: FileKey, read: (path: string) => unknown): Promise<boolean> => {
    const { value } = config.effective(key)
    if (value === '' || config.notes.some((note) => note.key === key)) return true
    try {
      await read(String(value))
      return true
    } catch (error) {
      addFault(key, messageOf(error).replaceAll(/\s*\n\s*/g, ' '))
      return false
    }
  }
  for (const prefix of tlsPrefixes) {
    const keyFile = config.get(`${prefix}_key_file`)
    await check(`${prefix}_ca_cert_file`, checkAuthorities)
    if (!(await check(`${prefix}_key_file`, readPem)) || keyFile === '') continue
    await check(`${prefix}_cert_file`, (path) =>
      createTlsNetwork({ certificate: readPem(path), key: readPem(keyFile), clients: 'none' }),
    )
  }
  await check('cluster.tls_cert_file', async () => {
    if (faults.length > 0) return
    const { peerFaults } = await import('../../server/cluster/certificates.ts')
    for (const fault of peerFaults(config)) addNote('cluster.tls_cert_file', `other nodes may refuse it: ${fault}`)
  })
  let isOpenToAll = config.get('redis.requirepass') === '' && config.get('redis.acl_file') === ''
  let configuredUsers: string | undefined
  await check('redis.acl_file', (path) => {
    if (config.faults.length > 0) return
    const registry = createAccessRegistry(accessOf(config))
    if (!existsSync(path)) addNote('redis.acl_file', 'the file does not exist, so there is only the default user')
    isOpenToAll = registry.isOpenToAll
    configuredUsers = registry.current.text
    const warning = passwordWarning(config, registry)
    if (warning !== undefined) addNote('redis.acl_file', warning)
  })
  const stored = config.get('cluster.coordinator') !== '' && faults.length === 0 && readUsersSeen(config)?.stored
  const source = (['redis.acl_file', 'redis.requirepass'] as const).find((key) => config.get(key) !== '')
  if (stored && source && stored !== digestOf(configuredUsers ?? createAccessRegistry(accessOf(config)).current.text))
    addNote(source, 'has no effect at a start: the cluster stores other users; use ACL LOAD or CONFIG SET requirepass')
  for (const key of isOpenToAll && config.faults.length === 0 ? hostsNeedingPassword(config) : [])
    addFault(key, 'must be a loopback address while the default user has no password; set redis.requirepass')
  await check('access.audit_file', checkAppendable)
  await check('backup.target', async (target) => {
    const s3 = s3Config.read(s3Settings(config.get)).values
    const objects = await openObjects(target, { disk: realDisk(), clock, randomUint32: realRandomUint32, s3 })
    objects.close()
  })
  await check('backup.key_file', (path) => parseKey(readOperatorFile(path).toString()))
  await check('orders.file', (path) => {
    const problems = checkOrdersFile(path)
    if (problems.length > 0) throw new Error(problems.join('; '))
  })
  await check('actors.module', async (path) => (await import('../../server/actors/module.ts')).checkActorModule(path))
  if (faults.length === 0) {
    const { refusal, warnings } = await compareWithStored(config, env, clock)
    if (refusal !== undefined) addNote(refusal.key, `a server will not start: ${refusal.error.message}`)
    for (const { key, text } of warnings) addNote(key, text)
  }
  return new Configuration(config.file, faults, notes, config.values)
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

/**
 * Throws unless every certificate in a CA bundle is valid. Node would silently ignore one that it cannot parse, and
 * then reject every peer.
 */
function checkAuthorities(path: string): void {
  const certificates = readPem(path).match(/-----BEGIN [A-Z0-9 ]*CERTIFICATE-----[^-]*-----END [^-]*-----/g)
  if (certificates === null) throw new Error('the file has no PEM certificate')
  for (const [index, certificate] of certificates.entries()) {
    try {
      new X509Certificate(certificate)
    } catch (cause) {
      throw new Error(`certificate ${index + 1} of the file is not valid`, { cause })
    }
  }
}

/** Checks write access without creating the file. */
function checkAppendable(path: string): void {
  if (existsSync(path)) closeSync(openSync(path, constants.O_WRONLY | constants.O_APPEND | constants.O_NONBLOCK))
  else accessSync(dirname(path), constants.W_OK)
}
