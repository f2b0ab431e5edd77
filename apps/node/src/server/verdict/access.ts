/** Finds who can get in on each port. */

import type { AccessRegistry } from '@orbitkv/access'
import { isLoopback } from '@orbitkv/http'
import type { Configuration } from '../../config/load.ts'
import { type Port, portsOf } from '../listener.ts'
import type { Refusal } from './verdict.ts'

/** The listeners that protected mode keeps on loopback. */
const protectedListeners: readonly Port['listener'][] = ['redis', 'redisWorker', 'redisTls', 'http', 'orders']

export interface Entrance extends Port {
  /** Who needs no password. Where `needsCertificate` is set, they still need that. */
  readonly withoutLogin: 'nobody' | 'this machine' | 'anybody' | 'unknown'
}

/** `registry` is undefined if the users are unknown. */
export function entranceOf(port: Port, { get }: Configuration, registry: AccessRegistry | undefined): Entrance {
  const { listener, host, isTls, needsCertificate } = port
  const whoever = isLoopback(host) ? 'this machine' : 'anybody'
  const admit = (withoutLogin: Entrance['withoutLogin']): Entrance => ({ ...port, withoutLogin })
  if (listener === 'metrics') return admit(whoever)
  if (listener === 'peers') return admit(get('cluster.secret') === '' && !isTls ? whoever : 'nobody')
  if (registry === undefined) return admit('unknown')
  // Protected mode looks only at the default user, and the etcd API ignores the others if they have no password.
  if (!registry.isOpenToAll) return admit(listener !== 'etcd' && hasOpenUser(registry) ? whoever : 'nobody')
  if (listener === 'etcd' && needsCertificate) return admit(whoever)
  return admit(listener === 'etcd' || get('redis.protected_mode') ? 'this machine' : whoever)
}

/** The listeners that refuse to open while the default user has no password. */
export function openHostRefusals(config: Configuration): Refusal[] {
  if (!config.get('redis.protected_mode')) return []
  const exposed = portsOf(config, false).filter(
    ({ listener, host }) => protectedListeners.includes(listener) && !isLoopback(host),
  )
  const error = new Error('must be a loopback address while the default user has no password; set redis.requirepass')
  return Array.from(new Set(exposed.map(({ hostKey }) => hostKey)), (key) => ({ key, error, cause: 'access' }))
}

function hasOpenUser({ users }: AccessRegistry): boolean {
  return users.names.some((name) => users.get(name)!.isEnabled && users.get(name)!.isOpen)
}
