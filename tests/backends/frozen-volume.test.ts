/** A store on a server's disk goes on while another file system is frozen. This file needs its own process. */

import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, statSync } from 'node:fs'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { makeDurableDirectory, realDisk, replaceFile } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { newDirectory } from './backends.ts'

const disk = realDisk({ queuesWrites: true })
const skip = disk.kind !== 'native' && 'it needs the addon'
/** The volume thaws when this process closes the pipe or ends, or if it hangs. */
const freezeScript = 'fsfreeze -f "$0" && echo frozen && timeout 60 cat; fsfreeze -u "$0"'

test('commits, new segments and compaction do not wait for a frozen volume', { skip }, async (t) => {
  const root = newDirectory()
  const volume = `${root}/volume`
  mkdirSync(volume, { recursive: true })
  spawnSync('sh', ['-ec', 'mkfs.ext4 -q "$0" 16M; mount -o loop "$0" "$1"', `${root}/image`, volume])
  if (statSync(volume).dev === statSync(root).dev) return t.skip('it needs root, mkfs.ext4 and a loop device')
  const freezer = spawn('sh', ['-c', freezeScript, volume], { detached: true })
  const thawed = once(freezer, 'exit')
  t.after(async () => {
    freezer.stdin.end()
    await thawed
    spawnSync('umount', ['--lazy', volume])
  })
  await Promise.race([once(freezer.stdout, 'data'), thawed])

  // These are more than libuv has threads.
  const waiting = Array.from({ length: 40 }, (_, index) => [
    replaceFile(disk, `${volume}/file-${index}`, Uint8Array.of(index)),
    makeDurableDirectory(disk, `${volume}/folder-${index}`),
  ]).flat()
  let ended = 0
  const changes = Promise.all(waiting.map((change) => change.finally(() => ended++)))
  for (const directCommits of ['on', 'off'] as const) {
    const options = { disk, directCommits, segmentBytes: 64 * KiB, zeroAheadBytes: 16 * KiB }
    const store = await open(`${root}/store`, options)
    for (let write = 0; write < 50; write++) await store.put('key', new Uint8Array(4 * KiB))
    await store.compact()
    assert.ok(disk.list(volume).includes('file-0.new'))
    await store.close()
  }
  assert.equal(ended, 0, 'the volume was frozen throughout')
  freezer.stdin.end()
  await changes
})
