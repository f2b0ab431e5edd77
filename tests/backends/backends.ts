/** What the tests of the backends share. `npm run test:backends` runs the whole matrix; `test:system` a selection. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after } from 'node:test'
import { lmdbTable } from '@orbitkv/engine-lmdb'
import { lsmTable } from '@orbitkv/engine-lsm'
import { rocksdbTable } from '@orbitkv/engine-rocksdb'

export const isWholeMatrix = process.env.TEST_MATRIX === '1'
/** The `skip` option of tests that are too long for `test:system`. */
export const matrixOnly = !isWholeMatrix && 'npm run test:backends runs it'

export const tables = {
  lsm_tree: lsmTable({ lsmMemtableBytes: 256 * 1024 }),
  rocksdb: rocksdbTable(),
  btree: lmdbTable(),
}
export const tableBackends = Object.keys(tables) as (keyof typeof tables)[]

const root = mkdtempSync(join(tmpdir(), 'orbit-backends-'))
let directories = 0
after(() => rmSync(root, { recursive: true, force: true }))

/** A path that does not exist yet. */
export function newDirectory(): string {
  return join(root, String(++directories))
}
