/**
 * Configuration keys for access control: passwords, users and TLS. `redis.requirepass` is a secret and is never shown.
 */

import { existsSync } from 'node:fs'
import { choice, count, flag, text } from '@orbitkv/base'
import { manifestName } from '@orbitkv/log/layout'
import { isLoopback } from '@orbitkv/redis/config'
import { configKey } from './key.ts'
import type { ConfigPath, ValueOf } from './keys.ts'

export const accessKeys = [
  configKey(
    'redis.requirepass',
    text({
      default: '',
      why: 'declares the default user, with this password and all rights. To keep it out of files, use the variable, or a hash in redis.acl_file',
    }),
    { isSecret: true },
  ),
  configKey(
    'redis.previous_requirepass',
    text({ default: '', why: 'a second valid password, while redis.requirepass is being replaced' }),
    { isSecret: true },
  ),
  configKey(
    'redis.acl_file',
    text({
      default: '',
      why: 'Redis ACL file that declares users; edits apply within seconds, and the default user is off unless it is declared',
    }),
  ),
  configKey(
    'access.audit_file',
    text({ default: '', why: 'file for logins, user changes and administrative actions, as JSON lines; empty: none' }),
  ),
  configKey(
    'redis.acl_pubsub_default',
    choice({
      default: 'resetchannels',
      choices: ['resetchannels', 'allchannels'],
      why: 'which channels a new user may use, as in Redis',
    }),
  ),
  configKey(
    'redis.tls_port',
    count({ default: 0, min: 0, max: 65_535, why: 'TLS port, in addition to the plain one; 0: none' }),
  ),
  configKey(
    'redis.tls_only',
    flag({ default: false, why: 'disable the plaintext port, and use TLS for HTTP, orders and the etcd API too' }),
  ),
  configKey(
    'redis.tls_cert_file',
    text({ default: '', why: 'server certificate chain (PEM); reloaded when it changes' }),
  ),
  configKey('redis.tls_key_file', text({ default: '', why: 'private key of the server certificate (PEM)' })),
  configKey('redis.tls_ca_cert_file', text({ default: '', why: 'client CA bundle (PEM)' })),
  configKey(
    'redis.tls_auth_clients',
    choice({
      default: 'yes',
      choices: ['yes', 'optional', 'no'],
      why: 'whether TLS clients need a certificate; optional verifies one if it is sent',
    }),
  ),
]

/** Reports inconsistent combinations of access settings. */
export function accessFaults(valueOf: ValueOf): { path: string; fault: string }[] {
  const faults: { path: string; fault: string }[] = []
  const isSet = (path: ConfigPath): boolean => valueOf(path) !== '' && valueOf(path) !== 0 && valueOf(path) !== false
  const isGuarded = isSet('redis.requirepass') || isSet('redis.acl_file') || !isSet('redis.protected_mode')
  // A single server's store may hold users instead. A node has to listen before it can read those.
  const mayHaveUsers = (): boolean =>
    !isSet('cluster.coordinator') &&
    ['', '/shard-000'].some((store) => existsSync(`${valueOf('persistence.mmap.data_dir')}${store}/${manifestName}`))
  if (!isGuarded && !isLoopback(valueOf('redis.host')) && !mayHaveUsers()) {
    const fault =
      'must be a loopback address (127.0.0.1, ::1 or localhost) unless redis.requirepass or redis.acl_file is set'
    faults.push({ path: 'redis.host', fault })
  }
  if (isSet('redis.previous_requirepass') && !isSet('redis.requirepass'))
    faults.push({ path: 'redis.previous_requirepass', fault: 'needs redis.requirepass' })
  if (isSet('access.audit_deletes') && !isSet('access.audit_file'))
    faults.push({ path: 'access.audit_file', fault: 'must name a file, since access.audit_deletes is set' })
  if (isSet('redis.tls_port')) {
    for (const path of ['redis.tls_cert_file', 'redis.tls_key_file'] as const) {
      if (!isSet(path)) faults.push({ path, fault: 'must name a file, since redis.tls_port is set' })
    }
    if (valueOf('redis.tls_auth_clients') !== 'no' && !isSet('redis.tls_ca_cert_file')) {
      const fault = "must name a file to verify client certificates, unless redis.tls_auth_clients = 'no'"
      faults.push({ path: 'redis.tls_ca_cert_file', fault })
    }
  } else if (isSet('redis.tls_only')) faults.push({ path: 'redis.tls_only', fault: 'needs redis.tls_port' })
  return faults
}
