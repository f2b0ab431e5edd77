/** The records that a restore and a forced recovery leave, on every backend. Spec: docs/formats/histories-v1.md */

import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { type TestContext, test } from 'node:test'
import { readHistories } from '@orbitkv/engine'
import { open, restore, type Store } from './index.ts'

const small = { segmentBytes: 65_536, zeroAheadBytes: 4096, reserveBytes: 0 }
const expectedFrom = (restored: number) => [
  { cause: 'restore', epoch: 0, revision: restored, parent: 1 },
  { cause: 'recovery', epoch: 1000, revision: restored + 1e9, parent: restored },
]

function folderFor(t: TestContext): string {
  const folder = mkdtempSync(`${tmpdir()}/orbit-histories-`)
  t.after(() => rmSync(folder, { recursive: true }))
  return folder
}

function historiesOf({ owner }: Store): ReturnType<typeof expectedFrom> {
  return readHistories(owner).map(({ cause, epoch, revision, parent }) => ({
    cause,
    epoch,
    revision,
    parent: parent.revision,
  }))
}

test('the golden store has a restore and a recovery', async (t) => {
  const folder = folderFor(t)
  cpSync(`${import.meta.dirname}/../../../fixtures/histories-v1/store`, folder, { recursive: true })
  const store = await open(folder, { ...small, replica: true })
  assert.deepEqual(historiesOf(store), expectedFrom(1_000_000_001))
  await store.close()
})

for (const backend of ['mmap', 'lsm_tree', 'rocksdb', 'btree'] as const) {
  test(`${backend}: each history is recorded once, and outlasts compaction`, async (t) => {
    const folder = folderFor(t)
    const original = await open(`${folder}/original`, { ...small, backend })
    await original.put('kept', '1')
    await original.backup(`${folder}/backups`)
    await original.close()
    const { revisionNext } = await restore(`${folder}/backups`, `${folder}/restored`)
    assert.ok(revisionNext >= 1_000_000_001)
    for (const epoch of [1001, 1002]) {
      const store = await open(`${folder}/restored`, { ...small, backend, replica: true })
      store.lead(epoch, undefined, { epoch: 1000 })
      assert.equal(await store.put('new', '2'), revisionNext + 1e9 + epoch - 1000)
      assert.throws(() => store.snapshot({ revision: revisionNext + 4 }), { code: 'engine.compacted' })
      await store.compact()
      assert.deepEqual(historiesOf(store), expectedFrom(revisionNext))
      assert.deepEqual((await store.verify()).faults, [])
      await store.close()
    }
  })
}
