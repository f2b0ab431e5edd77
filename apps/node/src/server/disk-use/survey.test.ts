/** The survey of a shard with more keys than its budget, whose reads miss. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { injectMisses } from '@orbitkv/engine/suite'
import { realClock } from '@orbitkv/runtime'
import { hostStore } from '@orbitkv/shard'
import { open } from 'orbitkv'
import { Survey } from './survey.ts'

const keysByPrefix = { 'app:cart:': 1500, 'app:user:': 6000, 'sessions:': 3000 }
const recordBytes = 32 + 14 + 10

for (const backend of ['mmap', 'lsm_tree'] as const) {
  test(`sizes are estimated, and one large key among many is found, on ${backend}`, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'orbit-survey-'))
    const store = await open(folder, { backend })
    const host = hostStore(store, realClock)
    t.after(async () => {
      host.stop()
      await store.close()
      rmSync(folder, { recursive: true })
    })
    for (const [prefix, length] of Object.entries(keysByPrefix)) {
      await Promise.all(Array.from({ length }, (_, i) => store.put(`${prefix}${10_000 + i}`, '0123456789')))
    }
    await store.put('queue:jobs', 'x'.repeat(100_000))
    // The time stands still, so that only the budget of records limits the survey.
    const clock = { ...realClock, monotonic: () => 0 }
    const shard = { ...host.shard(0)!, clock }
    const survey = async (prefix: string): Promise<Record<string, number>> => {
      const { groups, isEstimate } = await new Survey(shard, { prefix, recordsMax: 256 }).run()
      assert.ok(isEstimate)
      assert.ok(groups.reduce((sum, { reads }) => sum + reads, 0) <= 2 * 256 + 16)
      return Object.fromEntries(groups.map(({ name, bytes }) => [name, bytes]))
    }
    const assertNear = (bytes: number, records: number): void =>
      assert.ok(Math.abs(bytes / (records * recordBytes) - 1) < 0.4, `${bytes / recordBytes} records, not ${records}`)

    const all = await survey('')
    t.diagnostic(JSON.stringify(all))
    assertNear(all['app:'], 7500)
    assertNear(all['sessions:'], 3000)
    assert.equal(all['queue:'], 32 + 10 + 100_000)
    const app = await survey('app:')
    t.diagnostic(JSON.stringify(app))
    assert.deepEqual(Object.keys(app), ['app:cart:', 'app:user:'])
    assertNear(app['app:user:'], 6000)

    const misses = injectMisses(store, { seed: 1, share: 0.05 })
    assert.deepEqual(await survey(''), all)
    assert.ok(misses.count > 0)
  })
}
