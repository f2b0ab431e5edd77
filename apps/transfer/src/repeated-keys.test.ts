/** The table of an import's keys agrees with a Map, in the stated memory. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import { hashOf, RepeatedKeys } from './repeated-keys.ts'

test('a key is reported exactly if it has had another value', () => {
  const random = new Random(1)
  const [keys, model] = [new RepeatedKeys(), new Map<string, readonly [value: number, line: number]>()]
  for (let line = 1; line <= 400_000; line++) {
    const [text, value] = [`order:${random.below(1_000_000)}`, random.below(2)]
    const key = Buffer.from(text)
    const [earlier = value, earlierLine] = model.get(text) ?? []
    if (!model.has(text)) model.set(text, [value, line])
    const found = keys.add(hashOf(key, 0, 0x9e3779b1), hashOf(key, 0, 0x85ebca6b), value, line)
    if (found !== (earlier === value ? 0 : earlierLine)) assert.fail(`${text} in line ${line} gave ${found}`)
    if (line % 20_000 === 0) assert.ok(keys.bytes <= 24 * model.size, `${keys.bytes} bytes for ${model.size} keys`)
  }
})
