/** A run of keys against a plain sorted array. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB, Random, seedsFor } from '@orbitkv/base'
import { entryWord, KeyRun } from './key-run.ts'

for (const seed of seedsFor('key-run', { kept: [], fresh: 3 })) {
  test(`a run sorts by keyspace and key, and keeps equal keys in their order, seed ${seed}`, () => {
    const random = new Random(seed)
    const run = new KeyRun({ bytesMax: MiB, keysMax: 3000 })
    for (const prefixes of [['app:session:data:'], ['', 'a', 'user:', '\xff'.repeat(70)]]) {
      const expected = []
      for (run.clear(); !run.isFull; ) {
        const suffix = Array.from({ length: random.below(9) }, () => random.pick([1, 48, 49, 127, 128, 255]))
        const key = Buffer.concat([Buffer.from(random.pick(prefixes), 'latin1'), Buffer.from(suffix)])
        const source = random.bytes(96)
        const entry = { keyspace: random.below(prefixes.length), key, offset8: run.count }
        source.set(key, 8)
        run.add(entry.keyspace, new Uint32Array(source.buffer), 8, 8 + key.length, 1, entry.offset8)
        expected.push(entry)
      }
      run.sort()
      const found = expected.map((_, index) => {
        const [, offset8, keyBytes, keyspace] = run.words.subarray(run.startOf(index))
        return {
          keyspace,
          key: Buffer.from(run.words.buffer, 4 * (run.startOf(index) + entryWord.key), keyBytes),
          offset8,
        }
      })
      assert.deepEqual(
        found,
        expected.sort((a, b) => a.keyspace - b.keyspace || a.key.compare(b.key)),
      )
    }
  })
}
