/** Restores of shards whose backups end in the middle of a transaction or a split. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { BackupRepository } from '@orbitkv/backup'
import { type Change, putChange } from '@orbitkv/engine'
import { FolderObjects } from '@orbitkv/objects'
import { SlotMap } from '@orbitkv/routing'
import { realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess } from '../support/orbit.ts'

preferThisProcess()

const put = (key: string): Change => putChange(0, Buffer.from(key), Buffer.from('x'))
const owns = (record: object): Change =>
  putChange(292, Buffer.alloc(0), Buffer.from(JSON.stringify({ version: 1, ...record })))

function needs(shard: number, revision: number): Change {
  const value = Buffer.alloc(8)
  value.writeBigUInt64BE(BigInt(revision))
  return putChange(291, Uint8Array.of(0, shard), value)
}

/**
 * Backs up shards with these batches as a cluster that started with two shards, restores them, and lists the keys.
 * With `hasBases`, each batch is compacted into a full backup of its own.
 */
async function restore(t: TestContext, logs: readonly (readonly Change[])[][], { hasBases = false } = {}) {
  const folder = temporaryFolder(t).path
  const parts = { clock: realClock, randomUint32: realRandomUint32 }
  const top = new BackupRepository({
    objects: new FolderObjects(join(folder, 'backups'), { disk: realDisk(), ...parts }),
    ...parts,
  })
  for (const [shard, batches] of logs.entries()) {
    const directory = `shard-00${shard}`
    const store = await open(join(folder, directory), hasBases ? { historyMs: 0 } : {})
    for (const changes of batches) {
      store.owner.beginTurn()
      store.owner.write(changes)
      await new Promise((resolve) => store.owner.settle(resolve))
      if (!hasBases) continue
      await store.compact()
      await store.backup(join(folder, 'backups', directory), { kind: 'full' })
    }
    const { storeId } = await store.backup(join(folder, 'backups', directory))
    await store.close()
    await top.writeMember({ set: 'cluster', shard, directory, storeId, slots: SlotMap.even(2).toJSON() })
  }
  const { stderr } = await orbitOk(['restore', '--from', 'backups'], { folder })
  return { folder, stderr, keys: (await orbitOk(['scan', '--keys-only'], { folder })).stdout.trimEnd().split('\n') }
}

// Slots: b 3300 and f 3168, c 7365, a 15495 and d 11298.
const frozen = [
  owns({ first: 0, last: 8191, isSwept: true, freeze: { child: 2, first: 4096, attempt: 1, position: 2 } }),
]
const shared = [[put('b'), put('c')], frozen]
const parent = [...shared, [owns({ first: 0, last: 4095, isSwept: false })], [put('f')]]
const child = [...shared, [owns({ first: 4096, last: 8191, isSwept: false })], [put('{c}2')]]

test('a transaction that is missing from one backup is omitted from all shards, along with later writes', async (t) => {
  const { keys } = await restore(t, [[[put('b')], [put('c'), needs(1, 2)], [put('f')]], [[put('a')]]])
  assert.deepEqual(keys, ['a', 'b'])
})

test('a restore that must go back to an older full backup reports the loss', async (t) => {
  const logs = [[[put('b')], [put('c'), needs(1, 2)], [put('f')]], [[put('a')]]]
  const { keys, stderr } = await restore(t, logs, { hasBases: true })
  assert.deepEqual(keys, ['a', 'b'])
  assert.match(stderr, /shard 0 is restored without its writes since/)
})

test('--cluster and the flags of a node need each other', async () => {
  for (const flag of ['--cluster', '--node-id=a']) {
    const { code, stderr } = await orbit(['restore', '--from', 'backups', flag])
    assert.deepEqual([code, /--cluster/.test(stderr)], [2, true], stderr)
  }
})

test('a completed split is restored with its slot map', async (t) => {
  const { folder, keys } = await restore(t, [parent, [[put('a')]], child])
  assert.deepEqual(keys, ['a', 'b', 'c', 'f', '{c}2'])
  assert.match((await orbit(['serve'], { folder })).stderr, /cli\.seed_only/)
})

test('a split is undone if either side lacks it', async (t) => {
  assert.deepEqual((await restore(t, [parent, [[put('a')]]])).keys, ['a', 'b', 'c'])
  const other = [[put('a')], [put('d'), needs(2, 4)]]
  assert.deepEqual((await restore(t, [shared, other, child])).keys, ['a', 'b', 'c'])
})
