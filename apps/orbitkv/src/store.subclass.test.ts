/** What `EngineStore` offers to its subclasses. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { putChange } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { realClock as clock, MemoryDisk } from '@orbitkv/runtime'
import { EngineStore, storeConfig } from '@orbitkv/store'

test('a subclass can call the cache by the older names of its methods', async () => {
  class Subclass extends EngineStore {
    useCache(): void {
      const [cache, key] = [this.cache!, encodeText('k')]
      const changes = [putChange(0, key, key)]
      assert.ok(cache.hasRoomFor(changes))
      cache.assertRoomFor(changes)
      cache.noteWritten(changes)
      cache.noteRead(0, key, 0, 1, true)
      cache.noteEviction()
    }
  }
  const config = { zeroAhead: false, reserveBytes: 0 }
  const engine = await openLogEngine('store', { disk: new MemoryDisk(), clock, config })
  const store = new Subclass(engine, { path: 'store', clock, config: storeConfig.parse({ cacheBytesMax: MiB }) })
  store.useCache()
  const { entries, hits, evictions } = store.stats().cache!
  assert.deepEqual([entries, hits, evictions], [1, 1, 1])
  await store.close()
})
