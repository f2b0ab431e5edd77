/** Compares the parser of server-sent events with eventsource-parser, on random streams in random pieces. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { createParser } from 'eventsource-parser'
import type { StreamEvent } from './channel.ts'
import { eventParser } from './event-stream.ts'

const fields = ['data', 'data', 'event', 'id', 'retry', 'database', ' id', '']
const values = ['', ':', ': ', ':a', ':  b ', ': {"c":"data: \u2028é"}', ': d\0']
const lineEnds = ['\n', '\r', '\r\n', '\n\n', '\r\n\r\n']

for (const seed of seedsFor('event stream', { kept: [], fresh: 3 })) {
  test(`a stream gives the same events however it is divided, seed ${seed}`, () => {
    const random = new Random(seed)
    const line = (): string => random.pick(fields) + random.pick(values) + random.pick(lineEnds)
    const text = `${Array.from({ length: 3000 }, line).join('')}data: unfinished`
    const expected: StreamEvent[] = []
    createParser({ onEvent: (event) => void expected.push(event) }).feed(text)
    assert.ok(expected.length > 100)
    for (const pieceMax of [2, 20, text.length]) {
      const parse = eventParser()
      const found: StreamEvent[] = []
      for (let start = 0, end = 0; start < text.length; start = end) {
        end += random.below(pieceMax)
        found.push(...parse(text.slice(start, end)))
      }
      assert.deepEqual(found, expected)
    }
  })
}
