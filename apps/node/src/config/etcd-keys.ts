/** Configuration keys of the etcd API. */

import { bytes, count, duration, hour, MiB, text } from '@orbitkv/base'
import { configKey } from './key.ts'
import type { ValueOf } from './keys.ts'

/** The etcd shard's name inside the data directory. */
export const etcdDirectory = 'etcd'

export const etcdKeys = [
  configKey(
    'etcd.port',
    count({ default: -1, min: -1, max: 65_535, why: 'port of the etcd v3 API; -1 disables it, 0 picks a free port' }),
  ),
  configKey(
    'etcd.host',
    text({ default: '127.0.0.1', why: 'address to listen on; remote clients need a password or a client certificate' }),
  ),
  configKey(
    'etcd.advertise_urls',
    text({
      default: '',
      why: 'comma-separated client URLs of this node, for MemberList; empty: the address listened on',
    }),
  ),
  configKey(
    'etcd.tls_cert_file',
    text({ default: '', why: 'server certificate chain (PEM); enables TLS, and is reloaded when it changes' }),
  ),
  configKey('etcd.tls_key_file', text({ default: '', why: 'private key of the server certificate (PEM)' })),
  configKey(
    'etcd.tls_ca_cert_file',
    text({ default: '', why: 'client CA bundle (PEM); if set, every client needs a certificate' }),
  ),
  configKey(
    'etcd.request_bytes_max',
    bytes({ default: 1.5 * MiB, min: 1024, max: 10 * MiB, why: 'maximum size of the keys and values in one request' }),
  ),
  configKey(
    'etcd.txn_operations_max',
    count({
      default: 128,
      min: 2,
      max: 1024,
      why: 'maximum comparisons, or operations per branch, in one transaction',
    }),
  ),
  configKey(
    'etcd.retention_ms',
    duration({
      default: 0,
      min: 0,
      max: 365 * 24 * hour,
      why: 'history older than this is compacted automatically; 0: only clients compact',
    }),
  ),
  configKey(
    'etcd.progress_interval_ms',
    duration({
      default: 600_000,
      min: 100,
      max: hour,
      why: 'interval of progress notifications to idle watchers that request them',
    }),
  ),
]

export function etcdFaults(valueOf: ValueOf): { path: string; fault: string }[] {
  const required = ['etcd.tls_cert_file', 'etcd.tls_key_file']
  const given = [...required, 'etcd.tls_ca_cert_file'].find((path) => valueOf(path) !== '')
  // Under `redis.tls_only`, the Redis certificate stands in for a missing one.
  if (given === undefined || (given === 'etcd.tls_ca_cert_file' && valueOf('redis.tls_only'))) return []
  return required
    .filter((path) => valueOf(path) === '')
    .map((path) => ({ path, fault: `must be set together with ${given}` }))
}
