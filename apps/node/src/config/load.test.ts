/** Configuration loading: precedence, reporting all errors with their origins, and ignoring nothing silently. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { GiB, OrbitError } from '@orbitkv/base'
import { findCommand, parseArguments } from '../cli/args/parse.ts'
import { commands } from '../cli/catalogue.ts'
import { configKeys, envOfKey, storeSettings } from './keys.ts'
import { faultLine, loadConfig } from './load.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-config-'))
after(() => rmSync(folder, { recursive: true }))

function load(toml: string | undefined, env: Record<string, string> = {}, flags: string[] = []) {
  if (toml === undefined) rmSync(join(folder, 'orbit.toml'), { force: true })
  else writeFileSync(join(folder, 'orbit.toml'), toml)
  return loadConfig({ env, folder, args: parseArguments(findCommand(commands, 'serve'), flags, env) })
}

const faults = (...input: Parameters<typeof load>) => load(...input).faults.map(faultLine)
const codeOf = (run: () => unknown): string => {
  try {
    run()
  } catch (error) {
    assert.ok(error instanceof OrbitError)
    return `${error.code} ${error.message}`
  }
  return 'no error'
}

test('defaults apply to keys that are not set', () => {
  const config = load(undefined)
  assert.deepEqual(config.faults, [])
  assert.equal(config.file, undefined)
  assert.equal(config.text('persistence.mmap.data_dir'), './data')
  assert.equal(config.number('redis.port'), 7379)
  assert.equal(config.text('persistence.mmap.sync_mode'), 'always')
  assert.equal(config.effective('redis.port').origin.label, 'default')
})

test('flags override variables, which override the file, and each value records its origin', () => {
  const toml = '[redis]\nport = 1\n\n[persistence.mmap]\ndata_dir = "file"\nsync_mode = "async"\n'
  const config = load(toml, { ORBIT_REDIS_PORT: '2', ORBIT_DATA_DIR: 'variable' }, ['--redis-port', '3'])
  assert.equal(config.number('redis.port'), 3)
  assert.equal(config.effective('redis.port').origin.label, '--redis-port')
  assert.equal(config.text('persistence.mmap.data_dir'), 'variable')
  assert.equal(config.effective('persistence.mmap.data_dir').origin.label, 'ORBIT_DATA_DIR')
  assert.equal(config.text('persistence.mmap.sync_mode'), 'interval')
  assert.equal(config.effective('persistence.mmap.sync_mode').origin.label, 'orbit.toml:6')
})

test('an empty variable is ignored', () => {
  assert.equal(load(undefined, { ORBIT_DATA_DIR: '' }).text('persistence.mmap.data_dir'), './data')
})

test('all errors are reported together, with their origins', () => {
  const found = faults(
    '[persistence]\nbackend = "lsm-tree"\n[redis]\nport = 70000\nhots = "x"\n',
    { ORBIT_LOG_FORMAT: 'xml' },
    ['--redis-host', ''],
  )
  assert.equal(found.length, 5)
  assert.match(
    found[0],
    /^orbit\.toml:2: persistence\.backend = "lsm-tree": must be one of .*; did you mean lsm_tree\?/,
  )
  assert.match(found[1], /^orbit\.toml:4: redis\.port = 70000: must be at most 65535/)
  assert.match(found[2], /^orbit\.toml:5: redis\.hots: unknown key; did you mean redis\.host\?/)
  assert.match(found[3], /^ORBIT_LOG_FORMAT: log\.format = "xml": must be one of human, json/)
  assert.match(found[4], /^--redis-host: redis\.host = "": must name an address/)
})

test('a non-loopback listener requires a password, and TLS requires its files', () => {
  assert.match(faults('[redis]\nhost = "0.0.0.0"\n')[0], /redis\.host = "0\.0\.0\.0": must be a loopback address/)
  assert.deepEqual(faults('[redis]\nhost = "0.0.0.0"\nrequirepass = "secret"\n'), [])
  assert.deepEqual(faults('[redis]\nhost = "::1"\n'), [])
  const found = faults('[redis]\ntls_port = 7380\n')
  assert.deepEqual(
    found.map((fault) => /redis\.\w+/.exec(fault)?.[0]),
    ['redis.tls_cert_file', 'redis.tls_key_file', 'redis.tls_ca_cert_file'],
  )
  assert.match(faults('[redis]\nrequirepass = 12345\n')[0], /^orbit\.toml:2: redis\.requirepass: must be text/)
})

test('unknown keys and sections get a suggestion, even in the wrong section', () => {
  assert.match(
    faults('backend = "mmap"\n')[0],
    /orbit\.toml:1: backend: unknown key; did you mean persistence\.backend\?/,
  )
  assert.match(
    faults('[persistance]\nbackend = "mmap"\n')[0],
    /persistance: unknown section; did you mean persistence\?/,
  )
  assert.match(
    faults('[weather]\nx = 1\n')[0],
    /orbit\.toml:1: weather: unknown section; `orbit config show` lists all keys/,
  )
  // Suggestions ignore the section name, which would make any two keys of a section look similar.
  const [size, none] = faults('[persistence.mmap]\nsegment_size = 1\nweather = 1\n')
  assert.match(size, /segment_size: unknown key; did you mean store\.segment_bytes\?/)
  assert.match(none, /weather: unknown key; `orbit config show` lists all keys/)
  assert.match(faults('redis = 5\n')[0], /redis: unknown key/)
  assert.match(faults('[persistence.backend]\nx = 1\n')[0], /persistence\.backend: must be one of mmap, .*memory/)
})

test('unknown variables are errors, except for Kubernetes service variables', () => {
  assert.match(faults(undefined, { ORBIT_PERSISTANCE_BACKEND: 'mmap' })[0], /did you mean ORBIT_PERSISTENCE_BACKEND\?/)
  assert.match(faults(undefined, { ORBIT_REDIS_REQUIREPASS_FILE: '/a' })[0], /REQUIREPASS, set to the file's contents/)
  assert.match(faults(undefined, { ORBIT_FOO: '1' })[0], /ORBIT_FOO: unknown variable; `orbit config show`/)
  assert.deepEqual(
    faults(undefined, {
      ORBIT_RS_SERVICE_HOST: '10.0.0.1',
      ORBIT_PORT: 'tcp://10.0.0.1:80',
      ORBIT_PORT_8080_TCP_PROTO: 'tcp',
      ORBIT_SEED: '1',
      ORBIT_FUZZ_SEEDS: '500',
      ORBIT_SHARED_DATA: '/data',
      ORBIT_DEBUG: '1',
    }),
    [],
  )
})

test('a Kubernetes service link that has the name of a port setting is ignored', () => {
  const link = { ORBIT_HTTP_PORT: 'tcp://127.0.0.1:80' }
  const env = { ...link, ORBIT_HTTP_SERVICE_HOST: '127.0.0.1' }
  assert.deepEqual(faults(undefined, env), [])
  assert.equal(load('http.port = 81', env).get('http.port'), 81)
  assert.equal(load(undefined, { ...env, ORBIT_HTTP_PORT: '82' }).get('http.port'), 82)
  assert.equal(load(undefined, { ...env, ORBIT_IMAGE_DATA_DIR: folder }).get('http.port'), 8080)
  assert.match(faults(undefined, link)[0], /must be a whole number/)
})

test('two variables for one key must agree', () => {
  const both = { ORBIT_DATA_DIR: 'a', ORBIT_PERSISTENCE_MMAP_DATA_DIR: 'b' }
  assert.match(faults(undefined, both)[0], /ORBIT_PERSISTENCE_MMAP_DATA_DIR is set to "b"; keep only one/)
  assert.deepEqual(faults(undefined, { ...both, ORBIT_DATA_DIR: 'b' }), [])
})

test('conflicting settings are reported with their origins', () => {
  const found = faults('[store]\nsegment_bytes = "64KiB"\nzero_ahead_bytes = "1MiB"\n')
  assert.equal(found.length, 1)
  assert.match(found[0], /^orbit\.toml:3: store\.zero_ahead_bytes = 1048576: .*must be at most store\.segment_bytes$/)
})

test('the example configuration is accepted, with a note for each key that has no effect', () => {
  const config = load(
    `
[persistence.mmap]
type = "memory_mapped"
data_dir = "/nvme/orbit/mmap"
file_size_gb = 1000
enable_large_pages = true
prefault_pages = false
sync_mode = "async"
advise_random = true
max_mapped_size_gb = 2000
[persistence.lsm_tree]
type = "lsm_tree"
memtable_size_mb = 256
compaction_strategy = { type = "Leveled", size_ratio = 10.0 }
compression = "Lz4"
[persistence.rocksdb]
block_cache_size = 536870912
target_file_size_base = 268435456
[persistence.s3]
endpoint = "https://s3.example"
connection_timeout = 30
[data_tiering]
hot_data_threshold_hours = 24
cold_storage_backend = "s3"
[monitoring]
metrics_endpoint = "0.0.0.0:9090"
export_interval = "30s"
[monitoring.alerts]
write_latency_p95_threshold = "100ms"
error_rate_threshold = "0.1%"
[cluster]
peers = ["a:8080", "b:8080"]
`,
    { ORBIT_NODE_ID: 'node-1', ORBIT_CLUSTER_SIZE: '3' },
  )
  assert.deepEqual(config.faults, [])
  const noted = config.notes.map(({ key }) => key)
  for (const key of ['persistence.rocksdb.target_file_size_base']) {
    assert.ok(noted.includes(key), key)
  }
  assert.ok(!noted.some((key) => key.startsWith('persistence.mmap.')))
  assert.equal(config.number('persistence.s3.connection_timeout'), 30_000)
  assert.equal(config.text('cluster.peers'), 'a:8080,b:8080')
})

test('a key of an unused backend or feature gets a note', () => {
  const notes = (toml: string) => load(toml).notes.map(({ key, note }) => `${key} ${note}`)
  for (const [setting, enabling, reason] of [
    ['persistence.lsm_tree.max_levels = 3', 'persistence.backend = "lsm_tree"', /the lsm_tree backend/],
    ['persistence.rocksdb.enable_statistics = false', 'persistence.backend = "rocksdb"', /the rocksdb backend/],
    ['etcd.retention_ms = "1h"', 'etcd.port = 0', /etcd\.port is not set/],
    ['http.connections_max = 5', 'http.port = 0', /http\.port is not set/],
    ['orders.port = 1', 'orders.file = "orders.toml"', /orders\.file is not set/],
    ['actors.mailbox_max = 5', 'actors.module = "actors.ts"', /actors\.module is not set/],
    ['backup.keep = "1d"', 'backup.target = "backups"', /backup\.target is not set/],
    ['cluster.replicas = 2', 'cluster.coordinator = "http://127.0.0.1:2379"', /cluster\.coordinator is not set/],
    ['data_tiering.hot_data_threshold_hours = 1', 'data_tiering.warm_directory = "warm"', /neither/],
    ['redis.tls_cert_file = "cert.pem"', 'redis.tls_port = 1', /redis\.tls_port/],
  ] as const) {
    assert.match(notes(setting).join(), reason)
    assert.deepEqual(notes(`${setting}\n${enabling}`), [])
  }
  assert.deepEqual(notes('store.compression = "zstd"\npersistence.backend = "btree"'), [
    'store.compression has no effect: it applies to the mmap backend',
  ])
  const unsynced = 'persistence.mmap.sync_mode = "none"\ncluster.coordinator = "http://127.0.0.1:2379"'
  assert.match(notes(unsynced).join(), /syncs every write/)
  assert.match(notes('orders.port = 7377').join(), /orders\.file is not set/, 'an explicitly set default')
  assert.deepEqual(
    notes('http.port = -1\nbackup.target = ""\ndata_tiering.enabled = false'),
    [],
    'features that are off',
  )
})

test('the keys of [persistence.mmap] map to store options', () => {
  const config = load(`[persistence.mmap]
file_size_gb = 3
enable_large_pages = false
prefault_pages = true
advise_random = false
[store]
index_bytes_max = "2GiB"
resident_bytes_max = "8GiB"
numa_node = 0
`)
  assert.deepEqual(config.faults, [])
  const settings = storeSettings(config.get)
  const { storedBytesMax, hugePages, prefault, adviseRandom, indexBytesMax, residentBytesMax, numaNode } = settings
  assert.equal(storedBytesMax, 3 * GiB)
  assert.deepEqual([hugePages, prefault, adviseRandom], [false, true, false])
  assert.deepEqual([indexBytesMax, residentBytesMax, numaNode], [2 * GiB, 8 * GiB, 0])
})

test('a mapped size below the file size is rejected, and the error names the memory limits', () => {
  const [fault, none] = faults('[persistence.mmap]\nfile_size_gb = 1000\nmax_mapped_size_gb = 64\n')
  assert.match(fault, /^orbit\.toml:3: persistence\.mmap\.max_mapped_size_gb = 64: must be at least .*1000/)
  assert.match(fault, /store\.resident_bytes_max and store\.index_bytes_max/)
  assert.equal(none, undefined)
})

test('keys without effect are still validated', () => {
  const found = faults(
    '[cluster]\npeers = "nonsense"\n[monitoring.alerts]\nerror_rate_threshold = "200%"\n[persistence.lsm_tree]\ncompaction_strategy = { type = "Other" }\n',
  )
  assert.equal(found.length, 3)
})

test('an explicitly named file must exist and be valid TOML', () => {
  assert.match(
    codeOf(() => load(undefined, {}, ['--config', 'nowhere.toml'])),
    /^cli\.no_config_file .*nowhere\.toml cannot be read \(ENOENT\)/,
  )
  assert.match(
    codeOf(() => load(undefined, { ORBIT_CONFIG: 'nowhere.toml' })),
    /^cli\.no_config_file/,
  )
  assert.match(
    codeOf(() => load('[redis]\nport = = 1\n')),
    /^cli\.config_syntax orbit\.toml:2:\d+ is not TOML: [^\n]+; correct that line$/,
  )
})

test('every key has a distinct variable, and help shows one that works', () => {
  const names = configKeys.flatMap((key) => [key.env, ...key.aliases])
  assert.equal(new Set(names).size, names.length)
  for (const key of configKeys) assert.ok(names.includes(envOfKey(key.path) as string))
})

test("the LSM tree takes its filters' bits, and its cache in MiB", () => {
  const config = load('[persistence.lsm_tree]\nbloom_filter_bits_per_key = 15\nblock_cache_size_mb = 1024\n')
  const { lsmBloomBitsPerKey, lsmCacheBytes } = storeSettings(config.get)
  assert.deepEqual([lsmBloomBitsPerKey, lsmCacheBytes], [15, GiB])
})
