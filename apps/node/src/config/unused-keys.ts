/**
 * Finds the keys that were given but have no effect, given the rest of the configuration. `orbit config check` notes them, and
 * a server reports them when it starts and in its status.
 *
 * Invariant: no key turns on its own section's feature, so an upgrade never changes a server's backend or directory.
 */

import { isFromImage } from './image.ts'
import type { ConfigPath, ValueOf } from './keys.ts'
import type { EffectiveValue, Env } from './load.ts'
import { hasCollector } from './monitoring-keys.ts'

interface Explanation {
  readonly reason: string
  /** What to add so that the key takes effect. */
  readonly remedy?: string | undefined
}

interface Rule extends Explanation {
  readonly keys: RegExp
  readonly isUnused: (valueOf: ValueOf, env: Env) => boolean
}

const lsm = 'persistence.lsm_tree'

/** Takes a line such as `cluster.size = 3`. TOML refuses that form beside a section of the same name. */
function add(line: string): string {
  return line.replace(/^([\w.]+)\.(\w+ = .*)$/, 'add `$2` to [$1]')
}

/** A rule for keys that are unused while the key `path` has the value `off`. */
function needs(keys: RegExp, path: ConfigPath, off: unknown, example: string): Rule {
  return {
    keys: new RegExp(`(?!${path}$)${keys.source}`),
    isUnused: (valueOf) => valueOf(path) === off,
    reason: `${path} is ${off === false ? 'false' : 'not set'}`,
    remedy: add(`${path} = ${example}`),
  }
}

function backend(name: string, keys = new RegExp(`^persistence\\.${name}\\.`)): Rule {
  return {
    keys,
    isUnused: (valueOf) => valueOf('persistence.backend') !== name,
    reason: `it applies to the ${name} backend`,
    remedy: `${add(`persistence.backend = "${name}"`)}; existing data must first be converted with \`orbit convert\`, and be in that backend's data_dir`,
  }
}

function usesS3(valueOf: ValueOf): boolean {
  // The file of the order store may name an archive in a bucket.
  return valueOf('backup.target').includes('://') || valueOf('data_tiering.cold_bucket') + valueOf('orders.file') !== ''
}

function isUniversal(valueOf: ValueOf): boolean {
  const strategy = valueOf(`${lsm}.compaction_strategy`)
  return strategy === 'auto' ? valueOf(`${lsm}.tuning`) === 'write_heavy' : strategy.startsWith('Universal')
}

const isCluster = (valueOf: ValueOf): boolean => valueOf('cluster.coordinator') !== ''

/** The first rule that applies to a key explains it. */
const rules: readonly Rule[] = [
  backend('lsm_tree'),
  backend('rocksdb'),
  backend('mmap', /^persistence\.mmap\.(type|enable_large_pages|prefault_pages)$/),
  backend('mmap', /^store\.(compression|(unpacked|resident|image)_bytes_max)$/),
  ...(['lsm_tree', 'rocksdb'] as const).map(
    (name): Rule => ({
      keys: new RegExp(`^persistence\\.${name}\\.data_dir$`),
      isUnused: (valueOf) => valueOf(`persistence.${name}.data_dir`) !== valueOf('persistence.mmap.data_dir'),
      reason: 'it needs persistence.backend, and --data and ORBIT_DATA_DIR override it',
    }),
  ),
  {
    keys: /^persistence\.mmap\.(data_dir|create_if_missing)$/,
    isUnused: (valueOf) => valueOf('persistence.backend') === 'memory',
    reason: 'the memory backend keeps no data on disk',
  },
  {
    keys: /^store\.(checksums|numa_node|point_index|index_bytes_max)$/,
    isUnused: (valueOf) => valueOf('persistence.backend') !== 'mmap' && valueOf('persistence.backend') !== 'memory',
    reason: 'it applies to the mmap and memory backends',
  },
  needs(/^persistence\.lsm_tree\.bloom_/, `${lsm}.bloom_filter_enabled`, false, 'true'),
  needs(/^persistence\.lsm_tree\.snapshot_/, `${lsm}.enable_snapshots`, false, 'true'),
  {
    keys: /\.(max_levels|level_size_multiplier)$/,
    isUnused: isUniversal,
    reason: 'universal compaction has no levels',
  },
  {
    keys: /\.level_size_multiplier$/,
    isUnused(valueOf) {
      const [, ratio] = valueOf(`${lsm}.compaction_strategy`).split('size_ratio')
      return ratio !== undefined && Number(ratio) !== valueOf(`${lsm}.level_size_multiplier`)
    },
    reason: 'the size_ratio of compaction_strategy overrides it',
  },
  {
    keys: /^persistence\.lsm_tree\.block_cache_size$/,
    isUnused: (valueOf) => valueOf(`${lsm}.block_cache_size_mb`) !== 0,
    reason: 'block_cache_size_mb overrides it',
  },
  {
    keys: /^(persistence\.mmap\.sync_mode$|store\.sync_interval_)/,
    isUnused: (valueOf) => isCluster(valueOf) && valueOf('persistence.mmap.sync_mode') !== 'always',
    reason: 'a cluster node syncs every write',
  },
  {
    keys: /^store\.sync_interval_/,
    isUnused: (valueOf) => valueOf('persistence.mmap.sync_mode') !== 'interval',
    reason: 'it applies to the sync_mode "async"',
  },
  { keys: /^server\.shards$/, isUnused: isCluster, reason: 'a cluster takes its number from cluster.shards' },
  {
    ...needs(/^(cluster\.|region\.|node\.zone$)/, 'cluster.coordinator', '', '"http://ETCD:2379"'),
    reason: 'cluster.coordinator is not set, so this server stands alone and replicates nothing',
  },
  needs(/^etcd\./, 'etcd.port', -1, '2379'),
  needs(/^http\./, 'http.port', -1, '8080'),
  needs(/^actors\./, 'actors.module', '', '"actors.ts"'),
  needs(/^orders\./, 'orders.file', '', '"orders.toml"'),
  needs(/^backup\./, 'backup.target', '', '"DIRECTORY"'),
  needs(/^access\.audit_/, 'access.audit_file', '', '"audit.log"'),
  {
    ...needs(/^store\.cache_/, 'store.cache_bytes_max', 0, '"1GiB"'),
    remedy: `remove it, or, only if keys may be deleted to make room, ${add('store.cache_bytes_max = "1GiB"')}`,
  },
  needs(/^monitoring\.(alerts\.|metrics_endpoint$)/, 'monitoring.enabled', false, 'true'),
  {
    ...needs(/^monitoring\.traces\./, 'monitoring.traces.endpoint', '', '"http://COLLECTOR:4318"'),
    isUnused: (valueOf, env) => !hasCollector(valueOf, env),
  },
  {
    keys: /^persistence\.s3\./,
    isUnused: (valueOf) => !usesS3(valueOf),
    reason: 'no backup.target is set to a bucket',
    remedy: add('backup.target = "s3://"'),
  },
  {
    ...needs(/^persistence\.s3\.bucket$/, 'backup.target', '', '"s3://"'),
    reason: 'no backup.target is set, so nothing is backed up to this bucket',
  },
  {
    keys: /^data_tiering\.(?!(enabled|warm_directory|cold_bucket)$)/,
    isUnused: (valueOf) => valueOf('data_tiering.warm_directory') === '' && valueOf('data_tiering.cold_bucket') === '',
    reason: 'neither data_tiering.warm_directory nor data_tiering.cold_bucket is set',
    remedy: 'add `enabled = true`, `warm_directory = "DIRECTORY"` and `cold_bucket = "BUCKET"` to [data_tiering]',
  },
  needs(/^data_tiering\.hot_/, 'data_tiering.warm_directory', '', '"DIRECTORY"'),
  needs(/^data_tiering\.(cold_|warm_data_)/, 'data_tiering.cold_bucket', '', '"BUCKET"'),
  {
    keys: /^redis\.tls_(?!port$)/,
    isUnused: (valueOf) => valueOf('redis.tls_port') === 0 && !valueOf('http.tls') && !valueOf('orders.tls'),
    reason: 'none of redis.tls_port, http.tls and orders.tls is set',
    remedy: add('redis.tls_port = 6380'),
  },
]

type Values = ReadonlyMap<string, EffectiveValue>

export function unusedKeys(values: Values, env: Env): (EffectiveValue & Explanation)[] {
  const valueOf = ((path: string) => values.get(path)?.value) as ValueOf
  return [...values.values()].flatMap<EffectiveValue & Explanation>((given) => {
    const { path, later } = given.key
    if (given.overruled !== undefined) return { ...given, ...given.overruled }
    if (given.origin.kind === 'default' || isFromImage(given.origin.label, env)) return []
    if (later !== undefined) return { ...given, reason: later }
    const rule = rules.find(({ keys, isUnused }) => keys.test(path) && isUnused(valueOf, env))
    return rule === undefined ? [] : { ...given, reason: rule.reason, remedy: rule.remedy }
  })
}

/** One warning for all the keys that have the same reason. It names a variable or flag as it was given, and shows no value. */
export function unusedKeyWarnings(values: Values, env: Env): string[] {
  const namesByText = new Map<string, string[]>()
  for (const { key, origin, reason, remedy = 'remove it' } of unusedKeys(values, env)) {
    const text = `${reason}; ${remedy}`
    namesByText.set(text, [...(namesByText.get(text) ?? []), origin.kind === 'file' ? key.path : origin.label])
  }
  const warnings = Array.from(namesByText, ([text, [first, ...others]]) => {
    const alike = others.map((name) => name.replace(first.replace(/[^.]*$/, ''), '')).join(', ')
    return `${first} has no effect: ${text}${alike && `. The same holds for ${alike}`}`
  })
  const hasTier = values.get('data_tiering.warm_directory')?.value || values.get('data_tiering.cold_bucket')?.value
  if (hasTier && values.get('data_tiering.enabled')?.origin.kind === 'default') {
    warnings.push(`only \`orbit tier\` moves data between the tiers; ${add('data_tiering.enabled = true')}`)
  }
  return warnings
}
