/** The property on which every rule rests: any two quorums share a replica. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { isQuorum } from './quorum.ts'

for (const size of [1, 2, 3, 4, 5, 6]) {
  test(`among ${size} replicas, any two quorums share one`, () => {
    const members = Array.from({ length: size }, (_, index) => `n${index}/1`)
    const subsets = Array.from({ length: 2 ** size }, (_, bits) => members.filter((_, index) => bits & (1 << index)))
    const quorums = subsets.filter((subset) => isQuorum({ members }, subset))
    assert.ok(quorums.length > 0)
    for (const one of quorums) {
      for (const other of quorums)
        assert.ok(
          one.some((id) => other.includes(id)),
          `${one} and ${other}`,
        )
    }
  })
}
