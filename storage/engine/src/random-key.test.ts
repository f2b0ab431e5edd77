/** `randomKey` picks uniformly and cheaply among typical keys, and terminates for any set of keys. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random } from '@orbitkv/base'
import type { Range } from './contract.ts'
import { randomKey } from './random-key.ts'

const numbered = (prefix: string, count: number) => Array.from({ length: count }, (_, i) => `${prefix}${i}`)
const hex = (random: Random) => Buffer.from(random.bytes(8)).toString('hex')

function pickFrom(names: string[], picks: number) {
  const keys = [...new Set(names)].sort()
  const indexOf = (bound: Uint8Array) => {
    const text = Buffer.from(bound).toString('latin1')
    let [low, high] = [0, keys.length]
    while (low < high) {
      const middle = (low + high) >>> 1
      if (keys[middle] < text) low = middle + 1
      else high = middle
    }
    return low
  }
  let seeks = 0
  const read = ({ gte, lt, reverse, limit = 0 }: Range) => {
    seeks++
    const [start, end] = [indexOf(gte!), lt === undefined ? keys.length : indexOf(lt)]
    const found = reverse ? keys.slice(end - limit, end) : keys.slice(start, Math.min(end, start + limit))
    return found.map((key) => Buffer.from(key, 'latin1'))
  }
  const random = new Random(1)
  const indexes = Array.from({ length: picks }, () => indexOf(randomKey(read, new Uint8Array(0), keys.length, random)!))
  return { indexes, seeksPerPick: seeks / picks, count: keys.length }
}

const source = new Random(2)
const shapes = {
  'numbers without padding': numbered('m', 60_000),
  'numbers of which half start with 1': numbered('m', 20_000),
  'hexadecimal ids': Array.from({ length: 20_000 }, () => hex(source)),
  'any bytes': Array.from({ length: 20_000 }, () => Buffer.from(source.bytes(4)).toString('latin1')),
}

for (const [shape, names] of Object.entries(shapes)) {
  test(`each tenth of ${shape} gets about a tenth of the picks`, () => {
    const { indexes, seeksPerPick, count } = pickFrom(names, 2000)
    const tenths = Array.from(
      { length: 10 },
      (_, i) => indexes.filter((index) => Math.floor((10 * index) / count) === i).length,
    )
    assert.ok(Math.min(...tenths) > 130 && Math.max(...tenths) < 300, String(tenths))
    assert.ok(seeksPerPick < 80, `${seeksPerPick} seeks`)
  })
}

test('a few keys beside a large group are rarely picked, though most walks reach them', () => {
  const { indexes } = pickFrom([...numbered('user:', 50_000), ...numbered('admin:', 100), ...'abcdefgh', ''], 2000)
  const few = indexes.filter((index) => index < 109).length
  assert.ok(few < 30, `${few} picks of 2000`)
})

test('every key can be picked', () => {
  const { indexes, count } = pickFrom(['', ...numbered('', 120)], 3000)
  assert.equal(new Set(indexes).size, count)
})

test('a pick ends among keys that are all prefixes of each other', () => {
  const { seeksPerPick } = pickFrom(
    Array.from({ length: 600 }, (_, i) => 'a'.repeat(i)),
    20,
  )
  assert.ok(seeksPerPick < 300, `${seeksPerPick} seeks`)
})
