/**
 * Each kind of tiering file is flipped, truncated, deleted or replaced by an older one. Reads then give the right value or a
 * coded error, `verify` agrees with them, and after the remedy the store can be tiered, backed up and restored.
 */

import assert from 'node:assert/strict'
import { readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { OrbitError } from '@orbitkv/base'
import { restore, type Store, tiersOf } from 'orbitkv'
import { backends, directories, keyOf, openTiered, text, valueOf } from './stores.ts'

const keyCount = 40
const only = (folder: string) => join(folder, readdirSync(folder).sort()[0])

type Places = ReturnType<typeof directories>
const files: Record<string, (places: Places) => string> = {
  catalog: ({ data }) => join(data, 'tiers'),
  'copy mark': ({ data }) => join(data, 'tiers.copied'),
  'keep mark': ({ data }) => join(data, 'tiers.kept'),
  claim: ({ coldTarget }) => only(join(coldTarget, 'claims')),
  'cold object': ({ coldTarget }) => only(join(coldTarget, 'cold')),
  'warm file': ({ warmDirectory }) => only(only(warmDirectory)),
}

const harms: Record<string, (file: string, older: Buffer) => void> = {
  flipped(file) {
    const bytes = readFileSync(file)
    bytes[bytes.length >> 2] ^= 1
    writeFileSync(file, bytes)
  },
  truncated: (file) => writeFileSync(file, readFileSync(file).subarray(0, 20)),
  deleted: (file) => rmSync(file),
  replaced: (file, older) => writeFileSync(file, older),
}

/** The keys whose reads fail. Every other one has its value, unless it is `absent`. */
async function unreadable(store: Store, absent: readonly string[] = []): Promise<string[]> {
  const failed: string[] = []
  for (let i = 0; i < keyCount; i++) {
    try {
      assert.equal(text(await store.getAsync(keyOf(i))), absent.includes(keyOf(i)) ? undefined : valueOf(i, 1))
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      failed.push(keyOf(i))
    }
  }
  return failed
}

for (const [row, [kind, locate]] of Object.entries(files).entries()) {
  for (const [column, [harm, apply]] of Object.entries(harms).entries()) {
    // The backends take turns. `ORBIT_FUZZ_SEEDS` runs both.
    for (const backend of process.env.ORBIT_FUZZ_SEEDS ? backends : [backends[(row + column) % 2]]) {
      test(`${backend}: ${kind} ${harm}`, async (t) => {
        const places = directories(t)
        const { root, data, warmDirectory, coldTarget } = places
        const open = (path = data) => openTiered(path, { warmDirectory, coldTarget }, { backend })
        const backups = join(root, 'backups')
        let store = await open()
        let older = { file: '', bytes: Buffer.alloc(0) }
        for (const round of [0, 1]) {
          await Promise.all(Array.from({ length: keyCount }, (_, i) => store.put(keyOf(i), valueOf(i, round))))
          await store.compact()
          await tiersOf(store).move('cold')
          await tiersOf(store).move('warm')
          await store.backup(backups)
          // Release 0.10.0 wrote this mark beside the other.
          writeFileSync(join(data, 'tiers.kept'), readFileSync(join(data, 'tiers.copied')))
          if (round === 0) older = { file: locate(places), bytes: readFileSync(locate(places)) }
        }
        await store.close()
        // Only the newer object is in use.
        if (kind === 'cold object') rmSync(older.file)
        apply(locate(places), older.bytes)

        if (kind === 'warm file') {
          // It is a segment or a table file like any other, so its remedy is a restore or `orbit repair`.
          const opened = await open().catch((error: unknown) => assert.ok(error instanceof OrbitError, error as Error))
          if (opened) {
            await unreadable(opened)
            assert.notDeepEqual((await opened.verify()).faults, [])
            await assert.rejects(opened.backup(backups, { kind: 'full' }), OrbitError)
            await opened.close()
          }
        }
        let lost: string[] = []
        if (kind !== 'warm file') {
          store = await open()
          lost = await unreadable(store)
          assert.equal(lost.length > 0, kind === 'cold object')
          // A missing or older catalog or marker is a valid earlier state, and the next pass rewrites a claim.
          const isFault = kind === 'cold object' || (kind !== 'claim' && ['flipped', 'truncated'].includes(harm))
          const { faults } = await store.verify()
          assert.equal(faults.length, Number(isFault))
          if (isFault) assert.match(faults[0].problem, /orbit tier repair/)
          const { losses } = await tiersOf(store).repair({ deleteKeys: true })
          assert.deepEqual(
            losses.flatMap(({ keys }) => keys.map(({ key }) => text(key))),
            lost,
          )
          assert.deepEqual((await store.verify()).faults, [])
          await tiersOf(store).move('cold')
          assert.deepEqual(await unreadable(store, lost), [])
          await store.backup(backups)
          await store.close()
        }

        await restore(backups, join(root, 'restored'))
        store = await open(join(root, 'restored'))
        assert.deepEqual(await unreadable(store, lost), [])
        assert.deepEqual((await store.verify()).faults, [])
        await store.close()
      })
    }
  }
}
