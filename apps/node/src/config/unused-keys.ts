/** Explains why a key has no effect, given the rest of the configuration. `orbit config check` shows these as notes. */

import type { ConfigPath, ValueOf } from './keys.ts'

interface Rule {
  readonly keys: RegExp
  readonly isUnused: (valueOf: ValueOf) => boolean
  readonly reason: string
}

const isEmpty = (path: ConfigPath) => (valueOf: ValueOf) => valueOf(path) === ''
const isOff = (port: ConfigPath) => (valueOf: ValueOf) => valueOf(port) === -1
const isNotBackend = (name: string) => (valueOf: ValueOf) => valueOf('persistence.backend') !== name

function needs(section: string, key: ConfigPath, isUnused = isEmpty(key)): Rule {
  return { keys: new RegExp(`^${section}\\.`), isUnused, reason: `${key} is not set` }
}

function backend(name: string, keys = new RegExp(`^persistence\\.${name}\\.`)): Rule {
  return { keys, isUnused: isNotBackend(name), reason: `it applies to the ${name} backend` }
}

const rules: readonly Rule[] = [
  backend('lsm_tree'),
  backend('rocksdb'),
  backend('mmap', /^persistence\.mmap\.(enable_large_pages|prefault_pages)$/),
  backend('mmap', /^store\.(compression|(unpacked|resident|image)_bytes_max)$/),
  {
    keys: /^store\.(checksums|numa_node|point_index|index_bytes_max)$/,
    isUnused: (valueOf) => valueOf('persistence.backend') !== 'mmap' && valueOf('persistence.backend') !== 'memory',
    reason: 'it applies to the mmap and memory backends',
  },
  {
    keys: /^persistence\.mmap\.sync_mode$/,
    isUnused: (valueOf) => valueOf('cluster.coordinator') !== '',
    reason: 'a cluster node syncs every write',
  },
  needs('cluster', 'cluster.coordinator'),
  needs('etcd', 'etcd.port', isOff('etcd.port')),
  needs('http', 'http.port', isOff('http.port')),
  needs('actors', 'actors.module'),
  needs('orders', 'orders.file'),
  needs('monitoring.traces', 'monitoring.traces.endpoint'),
  needs('backup', 'backup.target'),
  {
    keys: /^data_tiering\./,
    isUnused: (valueOf) => valueOf('data_tiering.warm_directory') === '' && valueOf('data_tiering.cold_bucket') === '',
    reason: 'neither data_tiering.warm_directory nor data_tiering.cold_bucket is set',
  },
  {
    keys: /^redis\.tls_/,
    isUnused: (valueOf) => valueOf('redis.tls_port') === 0 && !valueOf('http.tls') && !valueOf('orders.tls'),
    reason: 'none of redis.tls_port, http.tls and orders.tls is set',
  },
]

/** Returns why the key has no effect in this configuration, or undefined if no rule applies. */
export function unusedReason(path: string, valueOf: ValueOf): string | undefined {
  return rules.find(({ keys, isUnused }) => keys.test(path) && isUnused(valueOf))?.reason
}
