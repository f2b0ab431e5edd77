/** The map of short-lived entries: its contents, and how much of it survives young collections. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { test } from 'node:test'
import { InFlightMap } from './in-flight-map.ts'
import { Random, seedsFor } from './random.ts'

test('it agrees with a Map across its copies', () => {
  for (const seed of seedsFor('in-flight-map', { kept: [], fresh: 3 })) {
    const random = new Random(seed)
    const [map, model] = [new InFlightMap<number, number>(), new Map<number, number>()]
    for (let step = 0; step < 2000; step++) {
      const key = random.below(20)
      if (random.chance(2)) for (const each of [map, model]) each.set(key, step)
      else {
        assert.equal(map.take(key), model.get(key), `seed ${seed}`)
        model.delete(key)
      }
      assert.deepEqual([map.size, map.oldest, map.list()], [model.size, [...model.values()][0], [...model]])
    }
  }
})

test('removed entries do not reach the old generation', () => {
  const program = `
    import { getHeapSpaceStatistics } from 'node:v8'
    import { InFlightMap } from ${JSON.stringify(import.meta.resolve('./in-flight-map.ts'))}
    const oldBytes = () => getHeapSpaceStatistics().find(({ space_name }) => space_name === 'old_space').space_used_size
    const map = new InFlightMap()
    gc()
    gc()
    const before = oldBytes()
    for (let id = 0; id < 20_000; id++) {
      map.set(id, new Array(30).fill(id))
      map.take(id - 2)
      if (id % 4000 === 3999) gc({ type: 'minor' })
    }
    console.log(oldBytes() - before)`
  const promotedBytes = Number(execFileSync(process.execPath, ['--expose-gc', '--input-type=module', '-e', program]))
  // With a plain Map, it is over 5 MB.
  assert.ok(promotedBytes < 1_000_000, `${promotedBytes}`)
})
