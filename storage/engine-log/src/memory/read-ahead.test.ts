/** Tests which byte ranges `ReadAhead` prefetches during a sequential scan, and that random reads prefetch nothing. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB, MiB, Random, seedsFor } from '@orbitkv/base'
import type { Log } from '@orbitkv/log'
import { ReadAhead } from './read-ahead.ts'

const segmentBytes = 4 * MiB

function make(residentShare = 0) {
  const asked: { segment: number; start: number; end: number }[] = []
  const segments = [undefined, 1, 2].map(
    (segment) =>
      segment && {
        mapping: {
          bytes: { length: segmentBytes },
          residentBytes: (_start: number, length: number) => length * residentShare,
          advise: (_advice: string, start: number, length: number) =>
            void asked.push({ segment, start, end: start + length }),
        },
      },
  )
  return { asked, ahead: new ReadAhead({ segments } as unknown as Pick<Log, 'segments'>) }
}

/** Tells `ahead` that the records at these byte offsets of a segment are being read, 24 records per call. */
function report(ahead: ReadAhead, segment: number, offsets: readonly number[]): void {
  for (let from = 0; from < offsets.length; from += 24) {
    const some = offsets.slice(from, from + 24)
    ahead.observe(Uint32Array.from(some.flatMap((offset) => [segment, offset >>> 3])), some.length)
  }
}

test('an ascending scan requests each later byte once, before reaching it', () => {
  const { asked, ahead } = make()
  for (let number = 1; number <= 2; number++) {
    report(
      ahead,
      number,
      Array.from({ length: segmentBytes / 1000 }, (_, i) => i * 1000),
    )
    const own = asked.filter(({ segment }) => segment === number)
    assert.ok((own[0]?.start ?? segmentBytes) < 128 * KiB, 'soon after the start')
    for (const [i, { start }] of own.entries())
      assert.equal(start, own[i - 1]?.end ?? start, 'nothing twice, and no gap')
    assert.equal(own.at(-1)?.end, segmentBytes, 'to the end, and not beyond')
  }
})

for (const seed of seedsFor('read-ahead', { kept: [1], fresh: 2 })) {
  test(`random locations request nothing, seed ${seed}`, () => {
    const { asked, ahead } = make()
    const random = new Random(seed)
    report(
      ahead,
      1,
      Array.from({ length: 10_000 }, () => random.below(segmentBytes - 100)),
    )
    assert.deepEqual(asked, [])
  })
}

test('resident pages are not requested', () => {
  const upwards = Array.from({ length: segmentBytes / 1000 }, (_, i) => i * 1000)
  const { asked, ahead } = make(1)
  report(ahead, 1, upwards)
  assert.deepEqual(asked, [])
})

test('removed segments, unmapped segments and empty groups are ignored', () => {
  const { asked, ahead } = make()
  const upwards = Array.from({ length: 400 }, (_, i) => i * 1000)
  report(ahead, 7, upwards)
  ahead.observe(new Uint32Array(0), 0)
  assert.deepEqual(asked, [])
})
