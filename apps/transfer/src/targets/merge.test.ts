/** Compares a merge of random sorted sources with a full sort, and checks that no page is read early. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { type Keyed, mergeOrdered } from './merge.ts'

test('sorted sources merge in order, holding one page of each', async () => {
  for (const seed of seedsFor('merge of ordered sources', { kept: [1, 2, 3], fresh: 50 })) {
    const random = new Random(seed)
    const sources = Array.from({ length: random.between(0, 5) }, (): Keyed[][] => [])
    const all: string[] = []
    for (let i = 0; i < 200 && sources.length > 0; i++) {
      const pages = random.pick(sources)
      const key = String(i).padStart(3, '0')
      all.push(key)
      if (pages.length === 0 || random.chance(20)) pages.push([])
      pages.at(-1)?.push({ key: Buffer.from(key) })
      if (random.chance(5)) pages.push([])
    }
    let given = 0
    async function* read(pages: readonly Keyed[][]) {
      for (const [i, page] of pages.entries()) {
        const before = pages[i - 1]?.at(-1)
        // The previous page must be fully merged and yielded before the next is read.
        if (before !== undefined)
          assert.ok(merged.includes(String(before.key)), `seed ${seed}: a page was read too early`)
        given += page.length
        yield page
      }
    }
    const merged: string[] = []
    for await (const page of mergeOrdered(sources.map(read))) merged.push(...page.map(({ key }) => String(key)))
    assert.deepEqual(merged, all, `seed ${seed}`)
    assert.equal(given, all.length)
  }
})
