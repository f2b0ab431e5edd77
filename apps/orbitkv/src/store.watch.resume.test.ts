/** Watchers that resume from old revisions share one scan of the log. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { decodeText, encodeText } from '@orbitkv/bytes'
import { deleteRangeChange, putChange } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { realClock as clock, MemoryDisk } from '@orbitkv/runtime'
import { EngineStore, storeConfig } from '@orbitkv/store'

const watchers = 40
const rounds = 1000
const put = (key: string) => putChange(0, encodeText(key), encodeText(''))

for (const seed of seedsFor('shared-scan', { kept: [1], fresh: 1 })) {
  test(`each watcher gets its changes from a few shared scans of the log, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const engine = await openLogEngine('/store', { disk: new MemoryDisk() })
    const store = new EngineStore(engine, { path: '/store', clock, config: storeConfig.parse({}) })
    t.after(() => store.close())
    const busy = Array.from({ length: 100 }, (_, i) => put(`busy/${i}`))
    const changed = new Map<string, number[]>(Array.from({ length: watchers }, (_, i) => [`quiet/${i}`, []]))
    for (let revision = 1; revision <= rounds; revision++) {
      const key = `quiet/${random.below(10 * watchers)}`
      const revisions = changed.get(key)
      const isDelete = revisions?.length === 1
      revisions?.push(revision)
      store.owner.endBatch()
      store.owner.write(
        isDelete ? [deleteRangeChange(0, encodeText(key), encodeText(`${key}\0`))] : [...busy, put(key)],
      )
    }
    await store.flush()
    let batches = 0
    const changes = engine.changes.bind(engine)
    t.mock.method(engine, 'changes', (position: number) => {
      const iterator = changes(position)
      const next = iterator.next.bind(iterator)
      iterator.next = () => {
        batches++
        return next()
      }
      return iterator
    })
    await Promise.all(
      Array.from(changed, async ([key, revisions]) => {
        const from = random.between(1, 300)
        const seen: number[] = []
        for await (const event of store.watch({ key, from, progress: 60_000 })) {
          if (event.kind === 'progress') break
          assert.equal(decodeText(event.key), key)
          seen.push(event.revision)
        }
        assert.deepEqual(
          seen,
          revisions.filter((revision) => revision >= from),
        )
      }),
    )
    assert.ok(batches < (watchers * rounds) / 5, `${batches} batches were read`)
  })
}
