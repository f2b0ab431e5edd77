/** The contracts of btree on a server's disk, where LMDB commits on its own thread. */

import assert from 'node:assert/strict'
import { execFileSync, spawnSync } from 'node:child_process'
import { mkdirSync } from 'node:fs'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { engineSuite, tableSuite } from '@orbitkv/engine/suite'
import { openTableEngine } from '@orbitkv/engine-table'
import { realClock, realDisk } from '@orbitkv/runtime'
import { nodeFlags } from '../support/process.ts'
import { newDirectory, tables } from './backends.ts'

const disk = realDisk({ queuesWrites: true })
const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0, checkpointBytes: 64 * KiB }

function emptyDirectory(): string {
  const directory = newDirectory()
  mkdirSync(directory)
  return directory
}

tableSuite('queued btree', tables.btree, () => ({ directory: emptyDirectory(), disk, clock: realClock }), [1])

engineSuite('queued btree', async () => {
  const path = newDirectory()
  const open = () => openTableEngine(path, { disk, backend: 'btree', openTable: tables.btree, config })
  return { engine: await open(), reopen: (engine) => engine.close().then(open) }
}, [1])

const skip =
  (disk.kind !== 'native' && 'it needs the addon') ||
  (spawnSync('strace', ['-V']).status !== 0 && 'strace is not installed')

test("a commit that fails on LMDB's thread loses no batch, and is repeated", { skip }, () => {
  const directory = emptyDirectory()
  const program = `
    import { TableBatch } from '@orbitkv/engine'
    import { lmdbTable } from '@orbitkv/engine-lmdb'
    import { realClock, realDisk } from '@orbitkv/runtime'
    const open = () => lmdbTable()({ directory: process.argv[1], disk: realDisk({ queuesWrites: true }), clock: realClock })
    const keys = [1, 2, 3].map((byte) => Uint8Array.of(byte))
    let table = await open()
    for (const key of keys) {
      const batch = new TableBatch()
      batch.put(key, new Uint8Array(20_000))
      table.write(batch)
      await table.flush().catch(({ code }) => (console.log(code, table.get(key, 0, 1).length), table.flush()))
    }
    await table.close()
    table = await open()
    console.log(keys.map((key) => table.get(key, 0, 1).length).join())
    await table.close()`
  // The first write of pages fails in each thread.
  const failing = [
    '-f',
    '--seccomp-bpf',
    '-o',
    '/dev/null',
    '-P',
    `${directory}/data.mdb`,
    '-e',
    'trace=writev',
    '-e',
    'inject=writev:error=ENOSPC:when=1',
  ]
  const node = [process.execPath, ...nodeFlags, '--input-type=module', '-e', program, directory]
  const output = execFileSync('strace', [...failing, ...node], { cwd: import.meta.dirname, stdio: 'pipe' })
  assert.equal(String(output), 'engine.full 20000\n20000,20000,20000\n')
})
