/** Cuts through transactions and splits. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { highestCut, type Need, tailOf } from './cut.ts'

for (const seed of seedsFor('highest cut', { kept: [], fresh: 3 })) {
  test(`the cut is the highest of all consistent ones, seed ${seed}`, () => {
    const random = new Random(seed)
    for (let round = 0; round < 50; round++) {
      const need = (): Need => ({ at: random.between(1, 5), shard: random.below(3), revision: random.between(1, 6) })
      const tails = [0, 1, 2].map(() => ({ revisionMin: 0, revisionMax: 5, needs: [need(), need()] }))
      const consistent = Array.from({ length: 216 }, (_, n) => [
        n % 6,
        Math.floor(n / 6) % 6,
        Math.floor(n / 36),
      ]).filter((cut) =>
        tails.every(({ needs }, id) =>
          needs.every(({ at, shard, revision }) => at > cut[id] || revision <= cut[shard]),
        ),
      )
      const highest = [0, 1, 2].map((id) => Math.max(...consistent.map((cut) => cut[id])))
      assert.deepEqual([...highestCut(new Map(tails.entries())).values()], highest)
    }
  })
}

test('a split is left out until its outcome and its new shard are there', () => {
  const ownership = (revision: number, record: object) => {
    const bytes = Buffer.from(JSON.stringify(record))
    const view = {
      keyspace: 292,
      kind: 'put',
      bytes,
      keyStart: 0,
      keyBytes: 0,
      valueStart: 0,
      valueBytes: bytes.length,
    }
    return { position: revision, revision, time: 0, epoch: 1, records: [view as never] }
  }
  const frozen = ownership(5, { first: 0, last: 99, freeze: { child: 1, first: 50 } })
  const parentCut = (parent: (typeof frozen)[], child?: (typeof frozen)[]) =>
    highestCut(new Map([[0, tailOf(0, parent, 0)], ...(child ? [[1, tailOf(1, child, 0)] as const] : [])])).get(0)
  const [completed, aborted] = [49, 99].map((last) => ownership(6, { first: 0, last }))
  assert.equal(parentCut([frozen], [frozen]), 4)
  assert.equal(parentCut([frozen, completed]), 4)
  assert.equal(parentCut([frozen, completed], [frozen]), 6)
  assert.equal(parentCut([frozen, aborted]), 6)
})
