/** Each section of a configuration, given alone, takes effect, or the server says what to add, and then it does. */

import assert from 'node:assert/strict'
import { existsSync, globSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { ListObjectsV2Command } from '@aws-sdk/client-s3'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

const mmap = `[persistence.mmap]
type = "memory_mapped"
data_dir = "mmap"
file_size_gb = 1000
enable_large_pages = true
prefault_pages = false
sync_mode = "async"
advise_random = true
max_mapped_size_gb = 2000
`
const tables = {
  lsm_tree: `[persistence.lsm_tree]
type = "lsm_tree"
data_dir = "lsm_tree"
memtable_size_mb = 256
max_levels = 8
level_size_multiplier = 10
compaction_strategy = { type = "Leveled", size_ratio = 10.0 }
bloom_filter_enabled = true
bloom_filter_bits_per_key = 15
block_cache_size_mb = 1024
compression = "Lz4"
enable_snapshots = true
snapshot_interval_secs = 300
`,
  rocksdb: `[persistence.rocksdb]
type = "rocksdb"
data_dir = "rocksdb"
create_if_missing = true
enable_statistics = true
compression_type = "snappy"
block_cache_size = 536870912
write_buffer_size = 268435456
max_write_buffer_number = 8
target_file_size_base = 268435456
max_background_compactions = 16
`,
}
const s3 = (endpoint: string): string => `[persistence.s3]
type = "s3"
endpoint = "${endpoint}"
region = "us-east-1"
bucket = "bucket"
prefix = "orbit"
enable_ssl = false
connection_timeout = 30
retry_count = 3
enable_server_side_encryption = true
`
const tiering = `[data_tiering]
hot_data_threshold_hours = 24
warm_data_threshold_days = 30
cold_storage_backend = "s3"
`
const monitoring = `[monitoring]
enabled = true
export_interval = "30s"
[monitoring.alerts]
write_latency_p95_threshold = "100ms"
read_latency_p95_threshold = "10ms"
memory_usage_threshold = "80%"
disk_usage_threshold = "85%"
error_rate_threshold = "0.1%"
`

/** Starts a server, and checks that its log has the warnings of its status. */
async function serve(t: TestContext, folder: string, toml: string, env = {}) {
  writeFileSync(join(folder, 'orbit.toml'), toml)
  const server = await startServer(['--http-port=0'], { folder, env: { ...s3Env, ...env } })
  t.after(() => server.stop('SIGKILL'))
  const { url } = server.listeners.http
  const warnings: string[] = JSON.parse(await (await fetch(`${url}/v1/status`)).text()).nodes[0].warnings
  const [log] = await server.run.says(/^.*ready/s, 'stderr')
  for (const warning of warnings) assert.ok(log.includes(warning), log)
  const { backend, data } = Object(server.listeners)
  return {
    ...server,
    backend,
    data,
    warnings,
    put: () => fetch(`${url}/v1/kv/a`, { method: 'PUT', body: 'v'.repeat(4096) }),
  }
}

/** Adds the lines that a warning advises, as an operator would. */
function follow(toml: string, warning: string): string {
  const [, advice, section] = /add (`.*`) to (\[[\w.]+\])/.exec(warning)!
  const lines = Array.from(advice.matchAll(/`(.*?)`/g), ([, line]) => line.replace('BUCKET', 'bucket/cold')).join('\n')
  return toml.includes(section) ? toml.replace(section, `${section}\n${lines}`) : `${toml}${section}\n${lines}\n`
}

test('the sections of mmap and monitoring apply, and the variables of a cluster need a coordinator', async (t) => {
  const folder = temporaryFolder(t).path
  const env = {
    ORBIT_NODE_ID: 'node-1',
    ORBIT_CLUSTER_SIZE: '3',
    ORBIT_CLUSTER_PEERS: `127.0.0.1:${await freePort()}`,
  }
  const { backend, data, warnings, listeners } = await serve(t, folder, mmap + monitoring, env)
  assert.deepEqual([backend, data, warnings.length], ['mmap', 'mmap', 2])
  assert.match(warnings[0], /^ORBIT_CLUSTER_SIZE .* replicates nothing; add `coordinator = .* ORBIT_CLUSTER_PEERS$/)
  assert.match(warnings[1], /^monitoring.export_interval has no effect/)
  assert.match(await (await fetch(listeners.metrics)).text(), /threshold\{signal="error_rate"\} 0.001$/m)
})

test('the section of a backend changes no directory until the backend is named', async (t) => {
  const folder = temporaryFolder(t).path
  const before = await serve(t, folder, Object.values(tables).join(''))
  for (const [backend, section] of Object.entries(tables)) {
    const warnings = before.warnings.filter((warning) => warning.startsWith(`persistence.${backend}`))
    assert.deepEqual([before.backend, before.data, existsSync(join(folder, backend))], ['mmap', './data', false])
    for (const key of section.match(/^\w+/gm)!) assert.ok(warnings.join().includes(key), key)
    const after = await serve(t, folder, follow(section, warnings[0]))
    assert.deepEqual([after.backend, after.data, (await after.put()).ok], [backend, backend, true])
    assert.deepEqual(
      after.warnings.filter((warning) => !warning.includes('target_file_size_base')),
      [],
    )
  }
})

test('the sections of S3 and tiering apply with the lines that the server advises', { skip: noMinio }, async (t) => {
  const folder = temporaryFolder(t).path
  const minio = await startS3()
  t.after(() => minio.close())
  const countIn = async (Prefix: string) =>
    (await minio.client.send(new ListObjectsV2Command({ Bucket: 'bucket', Prefix }))).KeyCount
  const toml = s3(minio.endpoint) + tiering
  const before = await serve(t, folder, toml)
  assert.equal(before.warnings.length, 2)
  await before.put()
  await before.stop()
  const after = await serve(t, folder, before.warnings.reduce(follow, toml))
  assert.deepEqual(after.warnings, [])
  await eventually(() => countIn('orbit/'))
  await after.stop()
  // Data stays hot while the history needs it.
  await orbitOk(['compact', '--drop-history'], { folder, env: s3Env })
  const { stdout } = await orbitOk(['tier', 'move', '--to=warm'], { folder, env: s3Env })
  assert.notDeepEqual(globSync('DIRECTORY/**/*.*', { cwd: folder }), [], stdout)
  await orbitOk(['tier', 'move', '--to=cold'], { folder, env: s3Env })
  assert.ok(await countIn('cold/'))
})
