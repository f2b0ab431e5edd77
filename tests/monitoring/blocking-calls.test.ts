/** Counts the system calls by which a server's event loop changes its data directory. Each would hang on a frozen disk. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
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

for (const [backend, directCommits] of [
  ['mmap', 'on'],
  ['lsm_tree', 'off'],
]) {
  test(`${backend} with direct commits ${directCommits}: commits and upkeep make none`, { skip }, async (t) => {
    const folder = temporaryFolder(t).path
    const tracePath = join(folder, 'trace')
    const wrapper = ['strace', '-D', '-f', '-y', '--seccomp-bpf', '-s', '0', '-o', tracePath, '-e', `trace=${changes}`]
    const env = { ...sizes, ORBIT_PERSISTENCE_BACKEND: backend, ORBIT_STORE_DIRECT_COMMITS: directCommits }
    const server = await startServer(['--data', 'data'], { folder, env, wrapper })
    t.after(() => server.stop('SIGKILL'))
    const redis = new Redis(server.url, { retryStrategy: null }).on('error', () => undefined)
    await redis.set('first', 'v')
    const startupBytes = readFileSync(tracePath).length

    const value = Buffer.alloc(32 * KiB, 'v')
    await eventually(async () => {
      for (let write = 0; write < 200; write++) await redis.set(`key-${write % 20}`, value)
      return /unlink.*\.log"/.test(readFileSync(tracePath, 'latin1')) || undefined
    })

    const calls = readFileSync(tracePath, 'latin1').slice(startupBytes).split('\n')
    const changing = calls.filter(
      (call) => /io_submit\(|\/data\//.test(call) && !/ open(at)?\((?!.*O_CREAT)|resumed>/.test(call),
    )
    const count = (pattern: RegExp): number => changing.filter((call) => pattern.test(call)).length
    assert.ok(
      count(/O_CREAT.*\.log/) >= 5 && count(/O_CREAT.*\.(sorted|sst)/) >= 1,
      'segments were started and compacted',
    )
    assert.deepEqual(
      changing.filter((call) => call.startsWith(`${server.run.child.pid} `)),
      [],
    )
  })
}
