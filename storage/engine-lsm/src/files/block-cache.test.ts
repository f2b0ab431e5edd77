/** The block cache, against a model that knows the bytes of every block. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import type { Block } from './block.ts'
import { BlockCache } from './block-cache.ts'
import { blockBytesMax } from './format.ts'

const fileCount = 4
const blocksPerFile = 8

for (const limits of [[1000], [3, 10, 20, 1000]]) {
  test(`the blocks of removed files make room for others, with limits of ${limits.join(', ')} slots`, () => {
    const random = new Random(1)
    let limit = limits[0]
    const cache = new BlockCache(1000 * blockBytesMax, () => limit * blockBytesMax)
    const newFile = () => ({ id: random.uint32(), map: new Int32Array(blocksPerFile) })
    const files = Array.from({ length: fileCount }, newFile)
    for (let step = 0; step < 5000; step++) {
      if (random.chance(50)) limit = random.pick(limits)
      if (random.chance(10)) cache.release(files.splice(random.below(fileCount), 1, newFile())[0].map)
      const { id, map } = random.pick(files)
      const index = random.below(blocksPerFile)
      const expected = Buffer.from(`${id}/${index}`)
      const moveTo: Block['moveTo'] = (page, start, end) =>
        assert.deepEqual(Buffer.from(page.subarray(start, end)), expected)
      if (!cache.find(map, index, { moveTo } as Block)) cache.add(map, index, expected)
      assert.ok(cache.usedBytes <= fileCount * blocksPerFile * blockBytesMax)
    }
    assert.ok(cache.hits > 500)
    cache.close()
  })
}
