/** The disk, engine and table contracts on the real disk. run.ts bundles this with the tests of the golden files. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { engineSuite, tableSuite } from '@orbitkv/engine/suite'
import { openLogEngine } from '@orbitkv/engine-log'
import { lsmTable } from '@orbitkv/engine-lsm'
import { openTableEngine } from '@orbitkv/engine-table'
import { native } from '@orbitkv/native'
import { realClock, realDisk } from '@orbitkv/runtime'
import { diskSuite } from '@orbitkv/runtime/disk-suite'

const disk = realDisk({ native: true })
const folder = mkdtempSync(join(tmpdir(), 'orbit platforms é '))
const newFolder = (): string => mkdtempSync(join(folder, 'test-'))
after(() => rmSync(folder, { recursive: true, force: true }))

test('checksums use the instruction of the processor, and agree with the tables at every length', () => {
  assert.ok(native !== undefined)
  assert.equal(native.crc32cWay, process.arch === 'arm64' ? 'armv8' : 'sse4.2')
  assert.equal(native.crc32c(0, Buffer.from('123456789'), 0, 9), 0xe3069283)
  const bytes = Uint8Array.from({ length: 40_000 }, (_, i) => Math.imul(i, 0x9e3779b1) >>> 24)
  for (let end = 3; end < bytes.length; end += 1 + (end >> 4))
    assert.equal(native.crc32c(7, bytes, 3, end), native.crc32cTables(7, bytes, 3, end))
})

diskSuite('native', () => ({ disk, root: newFolder(), remove() {} }))

const config = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }
const openTable = lsmTable({ lsmMemtableBytes: 256 * KiB })
const engines = {
  mmap: (path: string) => openLogEngine(path, { disk, config }),
  lsm_tree: (path: string) => openTableEngine(path, { disk, backend: 'lsm_tree', openTable, config }),
}
for (const [backend, open] of Object.entries(engines)) {
  const create = async () => {
    const path = join(newFolder(), 'store')
    return {
      engine: await open(path),
      reopen: (engine: { close(): Promise<void> }) => engine.close().then(() => open(path)),
    }
  }
  engineSuite(backend, create, [1])
}
tableSuite('lsm_tree', openTable, () => ({ directory: newFolder(), disk, clock: realClock }), [1])
