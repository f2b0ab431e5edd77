/** A backup finds its cold objects in the store's data, so it holds them whatever has happened to the tier catalog. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { type TestContext, test } from 'node:test'
import { type Disk, diskErrors, realDisk } from '@orbitkv/runtime'
import { type OpenOptions, open, repairStore, restore, type Store, tiersOf } from 'orbitkv'
import { backends, directories, text } from './stores.ts'

const valueOf = (key: string): string => key.repeat(1000)

async function sendCold(store: Store, key: string): Promise<void> {
  await store.put(key, valueOf(key))
  await store.compact()
  await tiersOf(store).move('cold')
}

/** A store tells a read-only mount by its lock. */
function readOnlyDisk(data: string): Disk {
  const real = realDisk()
  const lock: Disk['lock'] = (path, mode) => {
    if (mode !== 'read' && path.startsWith(data)) throw diskErrors.read_only({ path, reason: 'EROFS' })
    return real.lock(path, mode)
  }
  return new Proxy(real, {
    get(_, name) {
      const found: unknown = name === 'lock' ? lock : Reflect.get(real, name)
      return typeof found === 'function' ? found.bind(real) : found
    },
  })
}

/** A closed store with the cold values `a` and `b`, and its catalog from before `b`. */
async function setUp(t: TestContext, backend: (typeof backends)[number]) {
  const { root, data, coldTarget } = directories(t)
  const [target, catalog] = [`${root}/backups`, `${data}/tiers`]
  const tiered = { tiering: { coldTarget } }
  const use = async <Result>(options: OpenOptions, run: (store: Store) => Promise<Result>, path = data) => {
    const store = await open(path, { backend, ...options })
    return run(store).finally(() => store.close())
  }
  await use(tiered, (store) => sendCold(store, 'a'))
  const older = fs.readFileSync(catalog)
  await use(tiered, (store) => sendCold(store, 'b'))
  const assertRestores = async (keys: readonly string[]): Promise<void> => {
    fs.rmSync(coldTarget, { recursive: true })
    await restore(target, `${root}/restored`)
    const read = (store: Store) => Promise.all(keys.map(async (key) => text(await store.getAsync(key))))
    assert.deepEqual(await use({}, read, `${root}/restored`), keys.map(valueOf))
  }
  /** Like a table of release 0.10.0, a repaired one has no record of whether it has cold values. It gets no catalog here. */
  const repaired = async (): Promise<string> => {
    fs.truncateSync(catalog)
    assert.ok((await repairStore(data, { target: `${root}/repaired` })).isWritten)
    fs.rmSync(`${root}/repaired/tiers`)
    return `${root}/repaired`
  }
  return { data, repaired, target, catalog, older, tiered, use, assertRestores }
}

for (const backend of backends) {
  for (const harm of ['older', 'missing'] as const) {
    test(`${backend}: a first backup has all cold values although the catalog is ${harm}`, async (t) => {
      const { target, catalog, older, tiered, use, assertRestores } = await setUp(t, backend)
      if (harm === 'older') fs.writeFileSync(catalog, older)
      else fs.rmSync(catalog)
      await use(tiered, (store) => store.backup(target))
      await assertRestores(['a', 'b'])
    })
  }

  test(`${backend}: a backup has the values that went cold since the last, although the catalog was put back`, async (t) => {
    const { target, catalog, older, tiered, use, assertRestores } = await setUp(t, backend)
    await use(tiered, async (store) => {
      await store.backup(target)
      await sendCold(store, 'c')
      fs.writeFileSync(catalog, older)
      await store.backup(target)
    })
    await assertRestores(['a', 'b', 'c'])
  })

  test(`${backend}: a backup fails if the store has cold values, but neither a catalog nor a cold tier`, async (t) => {
    const { data, catalog, use, repaired } = await setUp(t, backend)
    const copy = await repaired()
    fs.rmSync(catalog)
    for (const path of [data, copy, copy])
      await assert.rejects(
        use({}, (store) => store.backup(`${path}-backups`), path),
        { code: 'backup.cold_unread' },
      )
  })

  test(`${backend}: the backup of a read-only snapshot without a catalog fails if it has cold values`, async (t) => {
    const { data, target, catalog, use } = await setUp(t, backend)
    fs.rmSync(catalog)
    await assert.rejects(
      use({ readOnly: true, disk: readOnlyDisk(data) }, (store) => store.backup(target)),
      { code: 'backup.cold_unread' },
    )
  })

  test(`${backend}: a store whose values have all come back needs neither for a backup`, async (t) => {
    const { target, catalog, tiered, use, assertRestores } = await setUp(t, backend)
    await use(tiered, (store) => tiersOf(store).move('hot'))
    fs.rmSync(catalog)
    await use({}, (store) => store.backup(target))
    await assertRestores(['a', 'b'])
  })
}

test('a table that turns out to have no cold values is not scanned again', async (t) => {
  const { target, tiered, use, repaired } = await setUp(t, 'lsm_tree')
  await use(tiered, (store) => tiersOf(store).move('hot'))
  const path = await repaired()
  const needsScan = async (store: Store): Promise<boolean> => {
    const hold = await store.holdFiles()
    await hold.release()
    return 'findCold' in hold
  }
  assert.equal(await use({}, needsScan, path), true)
  await use({}, (store) => store.backup(target), path)
  assert.equal(await use({}, needsScan, path), false)
})
