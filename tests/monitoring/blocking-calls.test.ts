/**
 * Counts the calls by which a server's event loop changes its files, or waits for the thread that does. Each would hang on a
 * frozen disk.
 */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { Redis } from 'ioredis'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { nodeFlags } from '../support/process.ts'
import { eventually } from '../support/wait.ts'

const skip =
  (process.env.ORBIT_NATIVE === '0' && 'it needs the addon') ||
  (spawnSync('strace', ['-V']).status !== 0 && 'strace is not installed')
const changes = '/^(p?write.*|io_submit|fallocate|f?truncate|f(data)?sync|rename.*|unlink.*|mkdir.*|fchown|open(at)?)$'
const sizes = {
  ORBIT_STORE_SEGMENT_BYTES: '1MiB',
  ORBIT_STORE_CHECKPOINT_BYTES: '2MiB',
  ORBIT_STORE_GARBAGE_BYTES_MIN: '1MiB',
  ORBIT_STORE_HISTORY_REVISIONS_MAX: '1',
}

const value = Buffer.alloc(32 * KiB, 'v')

/** Records the changes of a server that is started with `options`. */
class Trace {
  readonly options: { readonly wrapper: string[]; readonly nodeFlags: string[] }
  readonly #path: string
  #startupBytes = 0
  #startupOutput = ''

  constructor(folder: string) {
    this.#path = join(folder, 'trace')
    this.options = {
      wrapper: ['strace', '-D', '-f', '-y', '--seccomp-bpf', '-s', '0', '-o', this.#path, '-e', `trace=${changes}`],
      nodeFlags: [...nodeFlags, '--stack-trace-limit=20', '--import', join(import.meta.dirname, 'note-waits.ts')],
    }
  }

  skipStartup(output: string): void {
    this.#startupBytes = readFileSync(this.#path).length
    this.#startupOutput = output
  }

  calls(pattern: RegExp): string[] {
    return readFileSync(this.#path, 'latin1')
      .slice(this.#startupBytes)
      .split('\n')
      .filter((call) => /io_submit\(|\/data\/|audit\.log|users\.acl/.test(call))
      .filter((call) => !/ open(at)?\((?!.*O_CREAT)|resumed>/.test(call) && pattern.test(call))
  }

  assertLoopIsFree(pid: number, output: string): void {
    const waits = output.slice(this.#startupOutput.length).match(/the loop waits.*/g) ?? []
    assert.deepEqual([...this.calls(new RegExp(`^${pid} `)), ...new Set(waits)], [])
  }
}

for (const [backend, syncMode, directCommits, upkeep] of [
  ['mmap', 'always', 'on', /O_CREAT.*\.sorted/],
  ['mmap', 'none', 'on', /O_CREAT.*\.sorted/],
  ['lsm_tree', 'always', 'off', /O_CREAT.*\.sst/],
  ['btree', 'interval', 'on', /write.*data\.mdb/],
  ['rocksdb', 'always', 'on', /O_CREAT.*\.sst/],
] as const) {
  test(`${backend}, sync mode ${syncMode}: commits, upkeep, a change of users and the audit log make none`, {
    skip,
  }, async (t) => {
    const folder = temporaryFolder(t).path
    const trace = new Trace(folder)
    const env = {
      ...sizes,
      ORBIT_PERSISTENCE_BACKEND: backend,
      ORBIT_PERSISTENCE_MMAP_SYNC_MODE: syncMode,
      ORBIT_STORE_DIRECT_COMMITS: directCommits,
      ORBIT_ACCESS_AUDIT_FILE: 'audit.log',
    }
    const server = await startServer(['--data', 'data'], { folder, env, ...trace.options })
    t.after(() => server.stop('SIGKILL'))
    const redis = new Redis(server.url, { retryStrategy: null }).on('error', () => undefined)
    await redis.set('first', 'v')
    trace.skipStartup(server.run.output)

    await redis.acl('SETUSER', 'ada')
    await eventually(async () => {
      for (let write = 0; write < 200; write++) await redis.set(`key-${write % 20}`, value)
      return (
        [/unlink.*log-00.*\.log"/, upkeep, /audit/].every((pattern) => trace.calls(pattern).length > 0) || undefined
      )
    })
    assert.ok(trace.calls(/O_CREAT.*\.log/).length >= 5, 'segments were started')
    assert.deepEqual(trace.calls(/write.*\/LOG>/), [], 'any thread that logs may have to flush the LOG of RocksDB')
    trace.assertLoopIsFree(server.pid, server.run.output)
  })
}

test('a node that opens the store of a new shard makes none', { skip: skip || missingEtcd }, async (t) => {
  const cluster = new TestCluster(t, { size: 1, env: sizes })
  const trace = new Trace(cluster.directory)
  const {
    nodes: [node],
  } = await cluster.start(() => ({ data: join(cluster.directory, 'data'), ...trace.options }))
  trace.skipStartup(node.output)
  const { code, stderr } = await cluster.command('split', '0')
  assert.equal(code, 0, stderr)
  await eventually(() => trace.calls(/O_CREAT.*\/lock/).length > 0)
  await cluster.untilHealthy()
  trace.assertLoopIsFree(node.pid, node.output)
})
