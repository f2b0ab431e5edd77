/** `lsm_tree` with four times as much data as its process may have memory, page cache included, as in a container. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs'
import { type TestContext, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { MiB } from '@orbitkv/base'
import { matrixOnly, newDirectory } from './backends.ts'

const capBytes = 384 * MiB
const program = fileURLToPath(new URL('fill-and-read.ts', import.meta.url))

/** A control group inside this process's own, with the cap as its memory limit. Undefined if none can be made. */
function cappedGroup(t: TestContext): string | undefined {
  try {
    const groups = readFileSync('/proc/self/cgroup', 'utf8')
    const v1 = /^\d+:memory:(.*)$/m.exec(groups)?.[1]
    const parent = v1 === undefined ? /^0::(.*)$/m.exec(groups)?.[1] : `/memory${v1}`
    const group = `/sys/fs/cgroup${parent}/orbit-test-${process.pid}`
    mkdirSync(group)
    t.after(() => rmdirSync(group))
    writeFileSync(`${group}/${v1 === undefined ? 'memory.max' : 'memory.limit_in_bytes'}`, String(capBytes))
    return group
  } catch {
    return undefined
  }
}

function fillAndRead(t: TestContext, settings: object): void {
  const group = cappedGroup(t)
  if (group === undefined) {
    t.skip('a memory limit needs root and control groups')
    return
  }
  const runCapped = (...args: string[]) =>
    spawnSync('sh', ['-c', 'echo $$ > "$0/cgroup.procs" && exec "$@"', group, process.execPath, ...args], {
      encoding: 'utf8',
    })
  assert.equal(runCapped('-e', `Buffer.alloc(${capBytes}, 1)`).signal, 'SIGKILL', 'the limit is enforced')

  const args = [newDirectory(), `${4 * capBytes}`, JSON.stringify(settings)]
  const { status, stdout, stderr } = runCapped('--conditions=orbit-source', program, ...args)
  assert.equal(status, 0, stderr)
  t.diagnostic(stdout)
  assert.ok(JSON.parse(stdout).tableBytes > 3.9 * capBytes)
}

const title = 'every value is read back under a memory limit of a quarter of the data'
test(title, { skip: matrixOnly }, (t) => fillAndRead(t, { lsmMemtableBytes: 32 * MiB, lsmCacheBytes: 32 * MiB }))
test(`${title}, with a budget`, { skip: matrixOnly }, (t) => fillAndRead(t, { memoryBytesMax: capBytes }))
