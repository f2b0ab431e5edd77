/** Finds who can get in on each port, and the access that its operator is unlikely to know of. */

import { existsSync } from 'node:fs'
import type { AccessRegistry } from '@orbitkv/access'
import { isLoopback } from '@orbitkv/http'
import type { Configuration } from '../../config/load.ts'
import { readUsersSeen } from '../cluster/saved-users.ts'
import { type Port, portsOf } from '../listener.ts'
import { listsDefault, listsOpenDefault, openMarkerOf, peekAt, unlistedDefaultText } from '../users-file.ts'
import type { Examine, Finding, Refusal } from './verdict.ts'

const flushCommands = ['flushall', 'flushdb']
/** The listeners that protected mode keeps on loopback. */
const protectedListeners: readonly Port['listener'][] = ['redis', 'redisWorker', 'redisTls', 'http', 'orders']

export interface Entrance extends Port {
  /** Who needs no password. Where `needsCertificate` is set, they still need that. */
  readonly withoutLogin: 'nobody' | 'this machine' | 'anybody' | 'unknown'
}

/** `isOpen` says whether the default user needs no password. */
export function entranceOf(port: Port, { get }: Configuration, isOpen: boolean | undefined): Entrance {
  const { listener, host, isTls, needsCertificate } = port
  const whoever = isLoopback(host) ? 'this machine' : 'anybody'
  const admit = (withoutLogin: Entrance['withoutLogin']): Entrance => ({ ...port, withoutLogin })
  if (listener === 'metrics') return admit(whoever)
  if (listener === 'peers') return admit(get('cluster.secret') === '' && !isTls ? whoever : 'nobody')
  // The etcd API takes a certificate as a login.
  if (listener === 'etcd' && needsCertificate) return admit(whoever)
  if (!isOpen) return admit(isOpen === undefined ? 'unknown' : 'nobody')
  return admit(listener === 'etcd' || get('redis.protected_mode') ? 'this machine' : whoever)
}

/** The listeners that refuse to open while the default user has no password. A cluster's users may be in its coordinator. */
export function openHostRefusals(config: Configuration): Refusal[] {
  const isCluster = config.get('cluster.coordinator') !== ''
  if (!config.get('redis.protected_mode') || (isCluster && readUsersSeen(config)?.stored)) return []
  const exposed = portsOf(config, false).filter(
    ({ listener, host }) => protectedListeners.includes(listener) && !isLoopback(host),
  )
  const text = 'must be a loopback address while the default user has no password; set redis.requirepass'
  const error = new Error(isCluster ? `unless the coordinator stores other users, the host ${text}` : text)
  // A new node cannot know its coordinator's users, so this is only a note there.
  const cause = isCluster ? 'address' : 'access'
  return Array.from(new Set(exposed.map(({ hostKey }) => hostKey)), (key) => ({ key, error, cause }))
}

/** Judges the ACL file of a default user who needs no password. Only a line that a person wrote chooses that. */
export async function openDefaultFindings(path: string, examine: Examine): Promise<Finding[]> {
  const text = await examine({ name: 'consent', file: path }, () => peekAt(path))
  if (text === undefined) return []
  const finding = { kind: 'open-default', key: 'redis.acl_file' } as const
  if (!listsDefault(text)) return [{ ...finding, text: unlistedDefaultText(path) }]
  const marker = openMarkerOf(path)
  if (!listsOpenDefault(text) || !(await examine({ name: 'marker', file: marker }, () => existsSync(marker)))) return []
  const remedy = `turn that user off, or delete ${marker} if that is intended`
  const saved = `ACL SAVE wrote the default user to ${path} without a password, so clients need no login; ${remedy}`
  return [{ ...finding, text: saved, isStrict: true }]
}

/** `redis.tls_only` covers every port that takes passwords but that of the etcd API, which has its own certificates. */
export function clearTextFindings(config: Configuration, entrances: readonly Entrance[]): Finding[] {
  const isExposed = ({ listener, host, isTls }: Entrance): boolean => listener === 'etcd' && !isTls && !isLoopback(host)
  if (!config.get('redis.tls_only') || !entrances.some(isExposed)) return []
  const text =
    'redis.tls_only is set, but the etcd API takes passwords and data in clear text from other machines; set etcd.tls_cert_file and etcd.tls_key_file'
  return [{ kind: 'clear-text', key: 'etcd.host', text, isStrict: true }]
}

export const unlimitedCertificateText: string =
  "a client certificate whose name is no user's has all rights on the etcd API, without the server's password; create a user of that name, or enable etcd's authentication"

/** The users who are limited to some keys, but may delete all. */
export function flushingUsers({ users }: AccessRegistry): string[] {
  const commands = flushCommands.flatMap((name) => users.catalogue.numberOf(name) ?? [])
  return users.names.filter((name) => {
    const { isEnabled, selectors } = users.get(name)!
    const hasPatterns = selectors.some(({ rules }) => rules.some((rule) => /^[~%]/.test(rule)))
    if (!isEnabled || !hasPatterns || selectors.some(({ allowsAllKeys }) => allowsAllKeys)) return false
    return selectors.some((selector) => commands.some((one) => selector.commands.allows(one, () => undefined)))
  })
}
