/** The forms of dates, numbers and arrays that are read, and those that are refused. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { readTyped } from './text.ts'

for (const seed of seedsFor('typed-dates', { kept: [], fresh: 1 }))
  test(`a time of any year is read as JavaScript reads it, seed ${seed}`, () => {
    const random = new Random(seed)
    for (let round = 0; round < 2000; round++) {
      const local = new Date(Date.parse('0001-01-01') + random.below(3_650_000) * 86_400_000 + random.below(86_400_000))
      const text = local.toISOString().replace('Z', random.pick(['Z', '+05:30', '-08:00']))
      for (const form of [text, text.replace('T', ' ').replace('-08:00', '-08')])
        assert.deepEqual(readTyped(form, 'date'), new Date(text), form)
    }
  })

test('a text that is not of its type is refused', () => {
  for (const [type, ...texts] of [
    [
      'date',
      '2026-02-29',
      '2026-13-01',
      '2026-00-10',
      '2026-03-00',
      '2026-03-05 24:00Z',
      '2026-03-05 10:00',
      '5/3/2026',
      'infinity',
    ],
    ['number', '', '.', '1,234', '0x10', '1e999', '$5'],
    ['grouped-number', '1,23', '12,34,567', '0,123', '1,234 567'],
    ['grouped-decimal-comma', '12.5', '1,234.5'],
    ['number[]', '{1,}', '{,1}', '{1', '{1}}', '{1}{2}', '{a}', '{1 2}', '["a"]', `${'{'.repeat(1e5)}`],
  ] as const)
    for (const text of texts) assert.equal(readTyped(text, type), undefined, `${type} ${text.slice(0, 20)}`)
})

test('the clock of a spreadsheet is read', () => {
  const form = { dateOrder: 'mdy', timeZone: '+01:00' } as const
  assert.deepEqual(readTyped('3/5/2026 12:05 AM', 'date', form), new Date('2026-03-04T23:05Z'))
  assert.deepEqual(readTyped('3/5/2026 1:05:09 PM', 'date', form), new Date('2026-03-05T12:05:09Z'))
})
