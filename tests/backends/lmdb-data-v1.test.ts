/** A btree store that was written through an `lmdb` package built with LMDB_DATA_V1. */

import assert from 'node:assert/strict'
import { cpSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { open } from 'orbitkv'
import { orbit, orbitOk, preferThisProcess } from '../support/orbit.ts'
import { newDirectory } from './backends.ts'

preferThisProcess()

test("a store with LMDB's data version 1 can be verified, and opening it names the build that it needs", async () => {
  const path = newDirectory()
  cpSync(new URL('../../fixtures/table-v1/btree-data-v1', import.meta.url), path, { recursive: true })
  await assert.rejects(open(path), { code: 'engine.table_failed', message: /install .* LMDB_DATA_V1=true/ })
  await orbitOk(['verify', '--data', path])
  const file = join(path, 'table/data.mdb')
  writeFileSync(file, readFileSync(file, 'latin1').replaceAll('value-99', 'value-98'), 'latin1')
  assert.match((await orbit(['verify', '--data', path])).stdout, /data\.mdb.*does not match its checksum/)
})
