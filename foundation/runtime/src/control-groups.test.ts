/** Memory limits, read from trees of files that are laid out as the kernel documents them. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import { type GroupLimits, groupLimits } from './control-groups.ts'

const none = Number.POSITIVE_INFINITY
const unlimited = '9223372036854771712'
const secondMount = '30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate'
const firstMounts = (mounted: string): string =>
  [
    '37 36 0:33 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu',
    `40 36 0:36 ${mounted} /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory`,
    '46 36 0:42 / /sys/fs/cgroup/unified rw - cgroup2 cgroup2 rw',
  ].join('\n')

/** The names of `files` start at /sys/fs/cgroup. */
function limitsOf(cgroup: string, mountinfo: string, files: Record<string, string | number>): GroupLimits {
  const root = fs.mkdtempSync(join(tmpdir(), 'orbit-groups-'))
  const write = (path: string, text: string | number): void => {
    fs.mkdirSync(dirname(root + path), { recursive: true })
    fs.writeFileSync(root + path, `${text}\n`)
  }
  try {
    write('/proc/self/cgroup', cgroup)
    write('/proc/self/mountinfo', mountinfo)
    for (const [name, text] of Object.entries(files)) write(`/sys/fs/cgroup/${name}`, text)
    return groupLimits(root)
  } finally {
    fs.rmSync(root, { recursive: true })
  }
}

test('version 2: the smallest limits on the way up apply, and those of siblings do not', () => {
  const files = {
    'pods/memory.max': 4000,
    'pods/memory.swap.max': 300,
    'pods/pod/memory.max': 2000,
    'pods/pod/memory.swap.max': 'max',
    'pods/pod/own/memory.max': 'max',
    'pods/pod/own/memory.high': 'max',
    'pods/pod/own/memory.swap.max': 500,
    'pods/pod/other/memory.max': 10,
  }
  assert.deepEqual(limitsOf('0::/pods/pod/own', secondMount, files), { memoryBytes: 2000, swapBytes: 300 })
  assert.equal(limitsOf('0::/pods/pod/own', secondMount, { ...files, 'pods/memory.high': 1500 }).memoryBytes, 1500)
})

test('version 2: a container sees its own group at the top', () => {
  const files = { 'memory.max': 2000, 'memory.swap.max': 0 }
  assert.deepEqual(limitsOf('0::/', secondMount, files), { memoryBytes: 2000, swapBytes: 0 })
})

test('version 1: swap is what the combined limit leaves', () => {
  const cgroup = '4:memory:/slice/own\n1:cpu:/\n0::/'
  const files = {
    'memory/slice/memory.limit_in_bytes': 2000,
    'memory/slice/memory.memsw.limit_in_bytes': 2500,
    'memory/slice/own/memory.limit_in_bytes': unlimited,
    'memory/slice/own/memory.memsw.limit_in_bytes': unlimited,
  }
  assert.deepEqual(limitsOf(cgroup, firstMounts('/'), files), { memoryBytes: 2000, swapBytes: 500 })
  assert.equal(limitsOf(cgroup, firstMounts('/'), { ...files, 'memory/slice/own/memory.swappiness': 0 }).swapBytes, 0)
})

test('version 1: a parent that is outside the mount counts too', () => {
  const files = {
    'memory/memory.limit_in_bytes': unlimited,
    'memory/memory.stat': `cache 5\nhierarchical_memory_limit 2000\nhierarchical_memsw_limit ${unlimited}`,
  }
  const limits = limitsOf('4:memory:/my pod/own', firstMounts('/my\\040pod/own'), files)
  assert.deepEqual(limits, { memoryBytes: 2000, swapBytes: none })
})

test('without control groups or limits, nothing is limited', () => {
  assert.deepEqual(limitsOf('', '', {}), { memoryBytes: none, swapBytes: none })
  const files = { 'memory/memory.limit_in_bytes': unlimited }
  assert.deepEqual(limitsOf('4:memory:/', firstMounts('/'), files), { memoryBytes: none, swapBytes: none })
})
