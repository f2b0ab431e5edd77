/** Tiers of an embedded store on both engines, with a directory as the object store. */

import assert from 'node:assert/strict'
import { cpSync, readdirSync, renameSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { day, hour, KiB } from '@orbitkv/base'
import { type OpenTable, readCheckedJson, writeCheckedJson } from '@orbitkv/engine'
import { lsmTable } from '@orbitkv/engine-lsm'
import { openObjects } from '@orbitkv/objects'
import { realClock, realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { restore, tiersOf } from 'orbitkv'
import {
  adjustableClock,
  assertWhole,
  backends,
  directories,
  fill,
  keyOf,
  openTiered,
  text,
  valueOf,
} from './stores.ts'

for (const settings of [
  { backend: 'mmap' },
  { backend: 'mmap', compression: 'zstd' },
  { backend: 'lsm_tree' },
] as const) {
  test(`${Object.values(settings).join(' ')}: data ages from hot to warm to cold, and comes back`, async (t) => {
    const { data, warmDirectory, coldTarget } = directories(t)
    const { clock, advance } = adjustableClock()
    const reopen = () => openTiered(data, { warmDirectory, coldTarget }, { ...settings, clock })
    let store = await reopen()
    await fill(store)
    const young = await tiersOf(store).move()
    assert.deepEqual([young.warmBytes, young.coldBytes], [0, 0])
    advance(25 * hour)
    const warm = await tiersOf(store).move()
    assert.ok(warm.warmBytes > 0 && warm.coldBytes === 0 && warm.hotBytes < young.hotBytes)
    assert.equal(text(store.get(keyOf(1))), valueOf(1))
    advance(30 * day)
    const cold = await tiersOf(store).move()
    assert.ok(cold.coldBytes > 250 * KiB)
    assert.ok(cold.hotBytes + cold.warmBytes < warm.hotBytes + warm.warmBytes)
    await store.compact()
    await store.close()

    store = await reopen()
    assert.equal(text(store.get(keyOf(10))), valueOf(10))
    assert.ok(store.has(keyOf(1)))
    assert.equal(store.stats().details.coldFetches, 0)
    assert.throws(() => store.get(keyOf(1)), { code: 'engine.cold' })
    assert.equal(text(await store.getAsync(keyOf(1))), valueOf(1))
    await assertWhole(store)
    await store.close()

    store = await reopen()
    await store.transact((tx) => tx.put(keyOf(2), tx.get(keyOf(2)) as Uint8Array))
    await tiersOf(store).move('hot')
    await store.compact()
    await tiersOf(store).release(new Date(0))
    advance(hour)
    const back = await tiersOf(store).release(new Date(0))
    assert.deepEqual([back.warmBytes, back.coldBytes], [0, 0])
    assert.deepEqual(readdirSync(warmDirectory, { recursive: true }).length, 1)
    await store.close()
    store = await openTiered(data, undefined)
    await assertWhole(store)
    await store.close()
  })
}

for (const backend of backends) {
  test(`${backend}: a missing, altered or unconfigured object store fails only cold reads`, async (t) => {
    const { data, coldTarget } = directories(t)
    let store = await openTiered(data, { coldTarget }, { backend })
    await fill(store)
    await tiersOf(store).move('cold')
    await store.close()
    // Give the object valid checksums of its own, as a service would.
    const objects = await openObjects(coldTarget, {
      disk: realDisk(),
      clock: realClock,
      randomUint32: realRandomUint32,
    })
    for await (const key of objects.list('cold/'))
      await objects.put(
        key,
        (await objects.get(key)).map((byte) => byte ^ 1),
      )
    const cases = [
      [{ coldTarget }, /fails its checksum/],
      [{ coldTarget: `${coldTarget}-gone` }, /no object/],
      [undefined, /no cold tier/],
    ] as const
    for (const [index, [tiering, message]] of cases.entries()) {
      store = await openTiered(data, tiering)
      await assert.rejects(store.getAsync(keyOf(1)), { code: 'engine.cold_failed', message })
      await assert.rejects(
        store.transact((tx) => tx.get(keyOf(1))),
        { code: 'engine.cold_failed', message },
      )
      await store.put(keyOf(21 + index), 'new')
      await store.delete(keyOf(31 + index))
      await store.compact()
      assert.equal(text(store.get(keyOf(21 + index))), 'new')
      const { faults, unchecked } = await store.verify()
      assert.ok(faults.every(({ file }) => file.startsWith('cold/')))
      assert.equal(faults.length > 0, tiering !== undefined)
      if (tiering === undefined) assert.match(String(unchecked), /cold values/)
      await store.close()
    }
  })

  test(`${backend}: an object stays for a backup until it is released`, async (t) => {
    const { root, data, warmDirectory, coldTarget } = directories(t)
    const { clock, advance } = adjustableClock()
    const store = await openTiered(data, { warmDirectory, coldTarget }, { backend, clock })
    const tiers = tiersOf(store)
    await fill(store)
    const { coldBytes } = await tiers.move('cold')
    await tiers.move('warm')
    await store.backup(join(root, 'backups'))
    await fill(store, 1)
    await tiers.release(new Date(0))
    advance(day)
    assert.equal((await tiers.release(new Date(0))).retainedBytes, coldBytes)
    await restore(join(root, 'backups'), join(root, 'restored'))
    const restored = await openTiered(join(root, 'restored'), { coldTarget })
    await assertWhole(restored)
    await restored.close()
    assert.equal((await tiers.release(new Date(clock.now()))).coldBytes, 0)
    await assertWhole(store, 1)
    await store.close()
  })

  test(`${backend}: a copy of the directory deletes nothing of the original's`, async (t) => {
    const { root, data, warmDirectory, coldTarget } = directories(t)
    const { clock, advance } = adjustableClock()
    const reopen = (path: string) => openTiered(path, { warmDirectory, coldTarget }, { backend, clock })
    let store = await reopen(data)
    await fill(store)
    await tiersOf(store).move('cold')
    const { coldBytes } = await tiersOf(store).move('warm')
    await store.close()
    cpSync(data, join(root, 'copy'), { recursive: true })
    store = await reopen(join(root, 'copy'))
    await tiersOf(store).move('hot')
    await store.compact()
    for (let pass = 0; pass < 2; pass++, advance(hour)) await tiersOf(store).release(new Date(clock.now()))
    await store.close()

    renameSync(data, join(root, 'renamed'))
    store = await reopen(join(root, 'renamed'))
    await assertWhole(store)
    assert.equal(tiersOf(store).status().coldBytes, coldBytes)
    await store.close()
  })

  test(`${backend}: an unmounted warm tier and another bucket are refused`, async (t) => {
    const { data, warmDirectory, coldTarget } = directories(t)
    let store = await openTiered(data, { warmDirectory, coldTarget }, { backend })
    await fill(store)
    await tiersOf(store).move('cold')
    await tiersOf(store).move('warm')
    await store.close()
    renameSync(warmDirectory, `${warmDirectory}-off`)
    await assert.rejects(openTiered(data, undefined), { code: 'tier.warm_missing' })
    renameSync(`${warmDirectory}-off`, warmDirectory)

    store = await openTiered(data, { coldTarget: `${coldTarget}-other` })
    await assert.rejects(tiersOf(store).move('cold'), { code: 'tier.wrong_bucket' })
    await assert.rejects(tiersOf(store).release(new Date()), { code: 'tier.wrong_bucket' })
    cpSync(coldTarget, `${coldTarget}-other`, { recursive: true })
    await tiersOf(store).move('cold')
    await assertWhole(store)
    await store.close()
  })

  test(`${backend}: writes during a move are not overwritten by it`, async (t) => {
    const { data, warmDirectory, coldTarget } = directories(t)
    const store = await openTiered(data, { warmDirectory, coldTarget }, { backend })
    await fill(store)
    let isMoving = true
    const moves = Promise.all((['cold', 'warm', 'hot'] as const).map((tier) => tiersOf(store).move(tier))).finally(
      () => {
        isMoving = false
      },
    )
    const expected = Array.from({ length: 300 }, (_, i) => valueOf(i))
    for (let round = 1; isMoving; round++) {
      const index = (round * 7) % 200
      expected[index] = valueOf(index, round)
      await store.put(keyOf(index), valueOf(index, round))
      await realClock.sleep(1)
    }
    await moves
    for (const [index, value] of expected.entries()) assert.equal(text(await store.getAsync(keyOf(index))), value)
    await store.close()
  })

  test(`${backend}: closing at any point of a move loses nothing`, async (t) => {
    const { data, warmDirectory, coldTarget } = directories(t)
    let store = await openTiered(data, { warmDirectory, coldTarget }, { backend })
    await fill(store)
    for (const [round, tier] of (['cold', 'cold', 'warm', 'hot'] as const).entries()) {
      const moving = tiersOf(store)
        .move(tier)
        .catch((error) => assert.match(error.code, /engine.closed|objects.stopped/))
      await realClock.sleep(8 * (round + 1))
      await store.close()
      await moving
      store = await openTiered(data, { warmDirectory, coldTarget })
      await assertWhole(store)
    }
    await store.close()
  })

  test(`${backend}: the store in fixtures/tiers-v1 opens`, async (t) => {
    const fixture = fileURLToPath(new URL(`../../fixtures/tiers-v1/${backend}`, import.meta.url))
    const { root, data, coldTarget } = directories(t)
    if (process.env.ORBIT_WRITE_GOLDEN === '1') {
      const store = await openTiered(`${fixture}/data`, { coldTarget: `${fixture}/cold` }, { backend })
      for (const index of [0, 1, 2]) await store.put(keyOf(index), valueOf(index))
      await store.compact()
      await tiersOf(store).move('cold')
      await store.close()
    }
    cpSync(fixture, root, { recursive: true })
    const store = await openTiered(data, { coldTarget })
    assert.throws(() => store.get(keyOf(2)), { code: 'engine.cold' })
    for (const index of [0, 1, 2]) assert.equal(text(await store.getAsync(keyOf(index))), valueOf(index))
    assert.equal(tiersOf(store).status().coldObjects, 1)
    await store.close()
  })
}

test('a reader follows files into the warm tier and values into the cold one', async (t) => {
  const { data, warmDirectory, coldTarget } = directories(t)
  const store = await openTiered(data, { warmDirectory, coldTarget })
  await fill(store)
  await tiersOf(store).move('cold')
  await tiersOf(store).move('warm')
  const reader = await openTiered(data, { coldTarget }, { readOnly: true })
  assert.equal(text(await reader.getAsync(keyOf(1))), valueOf(1))
  await assert.rejects(tiersOf(reader).move('cold'), { code: 'engine.read_only' })
  await reader.close()
  await store.close()
})

test('the compaction after a cold pass counts compressed bytes as garbage', async (t) => {
  const { data, coldTarget } = directories(t)
  const shares: number[] = []
  const table: OpenTable = async (context) => {
    const opened = await lsmTable({})(context)
    const compact = opened.compact.bind(opened)
    opened.compact = (garbageBytes = 0) => {
      shares.push(garbageBytes / opened.stats().diskBytes)
      return compact(garbageBytes)
    }
    return opened
  }
  const store = await openTiered(data, { coldTarget }, { backend: 'lsm_tree', table })
  await fill(store)
  shares.length = 0
  await tiersOf(store).move('cold')
  await store.close()
  assert.ok(shares.length === 1 && shares[0] > 1 / 8 && shares[0] < 1, `${shares}`)
})

test('a directory is not treated as a copy just because its birth time was unknown', async (t) => {
  const { data, coldTarget } = directories(t)
  let store = await openTiered(data, { coldTarget })
  await fill(store)
  const { coldBytes } = await tiersOf(store).move('cold')
  await store.close()
  const catalog = readCheckedJson(realDisk(), `${data}/tiers`) as { directoryId: string }
  rmSync(`${data}/tiers`)
  await writeCheckedJson(realDisk(), `${data}/tiers`, {
    ...catalog,
    directoryId: catalog.directoryId.replace(/-\d+/, '-0'),
  })
  store = await openTiered(data, { coldTarget })
  assert.equal(tiersOf(store).status().coldBytes, coldBytes)
  await store.close()
})

for (const tier of ['warm', 'cold'] as const) {
  test(`a volume snapshot deletes nothing from the original's ${tier} tier`, async (t) => {
    const { data, warmDirectory, coldTarget } = directories(t)
    const { clock, advance } = adjustableClock()
    const reopen = () => openTiered(data, tier === 'warm' ? { warmDirectory } : { coldTarget }, { clock })
    // A snapshot has the identity of its directory, so the test exchanges the contents of one.
    const copy = (from: string, to: string): void => {
      if (to === data) for (const name of readdirSync(data)) rmSync(join(data, name), { recursive: true })
      cpSync(from, to, { recursive: true, verbatimSymlinks: true })
    }
    let store = await reopen()
    await fill(store)
    await tiersOf(store).move(tier)
    await store.close()
    copy(data, `${data}-snapshot`)
    store = await reopen()
    if (tier === 'cold') await tiersOf(store).claim()
    await store.close()
    copy(data, `${data}-original`)

    copy(`${data}-snapshot`, data)
    store = await reopen()
    await tiersOf(store).move('hot')
    await store.compact()
    for (let pass = 0; pass < 2; pass++) {
      await tiersOf(store).release(new Date(0))
      advance(hour)
    }
    await assertWhole(store)
    await store.close()

    copy(`${data}-original`, data)
    store = await reopen()
    await assertWhole(store)
    const { warmBytes, coldBytes } = await tiersOf(store).move()
    assert.ok(warmBytes + coldBytes > 0)
    await store.close()
  })
}

test('invalid settings are reported, and leave the directory unlocked', async (t) => {
  const { data, coldTarget } = directories(t)
  await assert.rejects(openTiered(data, { enabled: true }), { code: 'config.invalid', message: /warmDirectory/ })
  await assert.rejects(openTiered(data, { coldTarget: 'ftp://x' }), { code: 'objects.bad_target' })
  await assert.rejects(openTiered(data, { coldTarget: 'azure://Bad_Name' }), { code: 'objects.bad_target' })
  await assert.rejects(openTiered(data, { coldTarget }, { backend: 'memory' }), { code: 'tier.not_supported' })
  const store = await openTiered(data, { coldTarget })
  await assert.rejects(tiersOf(store).move('warm'), { code: 'tier.not_configured' })
  await assert.rejects(tiersOf(store).move('tepid' as 'hot'), { code: 'tier.bad_tier' })
  await store.close()
})
