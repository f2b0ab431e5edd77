/** Fuzzes the addon's HTTP/2 under AddressSanitizer. `ORBIT_FUZZ_SEEDS=N` makes N runs of 100 connections. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync, globSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { seedsFor } from '@orbitkv/base'
import { nativeHttp2 } from '@orbitkv/native'
import { findHeaders, packageDirectory } from '@orbitkv/native/build'
import { root, temporaryFolder } from '../support/files.ts'
import { nodeFlags } from '../support/process.ts'

const runtime = spawnSync('gcc', ['-print-file-name=libasan.so'], { encoding: 'utf8' }).stdout?.trim() ?? ''
const skip =
  (process.platform !== 'linux' || !existsSync(runtime) ? 'this system has no AddressSanitizer' : false) ||
  (nativeHttp2() === undefined && 'needs the addon')

test('the C code makes no invalid access, and frees what it allocates', { skip }, (t) => {
  const addon = join(temporaryFolder(t).path, 'sanitized.node')
  const options =
    '-g -O1 -std=c11 -shared -fPIC -DNAPI_VERSION=9 -fsanitize=address,undefined -fno-sanitize-recover=all'
  const sources = globSync(join(packageDirectory, 'c/*.c'))
  const built = spawnSync('gcc', [...options.split(' '), '-I', findHeaders()!, ...sources, '-o', addon])
  assert.equal(built.status, 0, String(built.stderr))
  // Node leaves allocations of its own at exit, so leaks are judged by their stack and not by the exit code.
  const env = { LD_PRELOAD: runtime, ORBIT_NATIVE: '0', LSAN_OPTIONS: 'exitcode=0' }
  const program = [...nodeFlags, join(root, 'serve/grpc/src/fuzz-suite.ts'), addon]
  for (const seed of seedsFor('http2 sanitizer', { kept: [], fresh: 1 })) {
    const run = spawnSync(process.execPath, [...program, String(seed), '100'], { env, encoding: 'utf8' })
    assert.doesNotMatch(run.stderr, /ERROR: AddressSanitizer|runtime error|nghttp2|http2\.c/, `seed ${seed}`)
    assert.equal(run.status, 0, `seed ${seed}: ${run.stderr}`)
    assert.ok(JSON.parse(run.stdout).streams > 300)
  }
})
