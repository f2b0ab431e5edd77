/** What pruning deletes: only by the policy, counted from the newest backup, and behind a backup that has been read back. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { backUp, type Manifest, markDamaged, verifyBackups } from '@orbitkv/backup'
import { day, Random } from '@orbitkv/base'
import { openLogEngine } from '@orbitkv/engine-log'
import { FolderObjects } from '@orbitkv/objects'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { EngineStore, storeConfig } from '@orbitkv/store'
import { BackupTarget, keepFromIn, pickSet, prunePredecessors, pruneSet } from './index.ts'

function setUp(t: TestContext) {
  const [disk, clock, random] = [new SimulatedDisk(), new SimulatedClock(), new Random(1)]
  const parts = { disk, clock, randomUint32: () => random.uint32() }
  const target = new BackupTarget('/target', new FolderObjects('/target', parts), parts)
  const { top: vault } = target
  /** Resolves to a function that lets days pass, and then backs the store up. */
  async function open(path: string) {
    const engine = await openLogEngine(path, { ...parts, config: { reserveBytes: 0, scrubBytesPerSecond: 0 } })
    const store = new EngineStore(engine, { path, clock, config: storeConfig.parse({}) })
    t.after(() => store.close())
    return async (days: number, kind?: 'full'): Promise<Manifest> => {
      clock.stepWall(days * day)
      await store.put('key', String(random.uint32()))
      return (await backUp(store, { vault, disk, clock, kind })).manifest!
    }
  }
  const options = { clock, keepMs: 14 * day }
  async function prune(): Promise<number> {
    const set = await pickSet(target, undefined)
    const [report] = await pruneSet(target, set, { ...options, keepFrom: await keepFromIn(target, set, options) })
    return report.backupsRemoved
  }
  const damage = async ({ storeId, pieces }: Manifest) =>
    vault.objects.put(vault.pieceKey(storeId, pieces[0]), Buffer.alloc(100))
  return { target, vault, clock, options, open, prune, damage }
}

test('a clock that is a year ahead expires nothing', async (t) => {
  const { clock, open, prune } = setUp(t)
  const backUp = await open('/store')
  for (let count = 0; count < 5; count++) await backUp(1, 'full')
  clock.stepWall(365 * day)
  assert.equal(await prune(), 0)
})

test('a chain stays until a later full backup has been read back, which happens once in a retention period', async (t) => {
  const { vault, open, prune, damage } = setUp(t)
  const backUp = await open('/store')
  await backUp(0, 'full')
  await damage(await backUp(1, 'full'))
  await damage(await backUp(20, 'full'))
  assert.equal(await prune(), 0)
  const reads = t.mock.method(vault, 'readPiece').mock
  let removed = 0
  for (let count = 0; count < 45; count++) removed += await backUp(1, 'full').then(prune)
  assert.ok(removed > 30, `${removed} backups were removed`)
  assert.ok(reads.callCount() <= 3, `${reads.callCount()} pieces were read`)
})

test('by default a backup is full once a week, and after a verification has found damage', async (t) => {
  const { vault, open, damage } = setUp(t)
  const backUp = await open('/store')
  const manifests: Manifest[] = []
  for (let night = 0; night < 15; night++) manifests.push(await backUp(1))
  assert.deepEqual(
    manifests.flatMap(({ kind }, night) => (kind === 'full' ? night : [])),
    [0, 7, 14],
  )
  await damage(manifests[14])
  await markDamaged(vault, (await verifyBackups(vault, manifests[0].storeId)).damaged)
  assert.deepEqual([(await backUp(1)).kind, (await backUp(1)).kind], ['full', 'incremental'])
})

test('the backups of a predecessor go once those of the owner cover the retention period, and no others do', async (t) => {
  const { target, vault, options, open } = setUp(t)
  const [former, stranger, owner] = [await open('/former'), await open('/stranger'), await open('/owner')]
  const ids = [(await former(0)).storeId, (await stranger(0)).storeId, (await owner(1)).storeId]
  const record = await target.ownership.transfer(ids[2], ids[0])
  const storesAfter = async (days: number): Promise<string[]> => {
    await owner(days)
    await prunePredecessors(target, record, options)
    return vault.stores()
  }
  assert.deepEqual(await storesAfter(13), ids.toSorted())
  assert.deepEqual(await storesAfter(2), ids.slice(1).sort())
  assert.deepEqual(await vault.keys(ids[0]), [])
})
