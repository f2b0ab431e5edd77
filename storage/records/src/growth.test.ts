/** No call moves more than a fixed amount, however large a structure has become. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { MiB, Random } from '@orbitkv/base'
import { HashTable } from './hash-table.ts'
import { IntegerList } from './integer-list.ts'
import { partEntriesMax, SplitTable } from './split-table.ts'

function has({ slots, mask }: HashTable, hash: number, entry: number): boolean {
  for (let at = (hash << 1) & mask; slots[at + 1] !== 0; at = (at + 2) & mask)
    if (slots[at] === hash && slots[at + 1] === entry) return true
  return false
}

/** A table releases an array when it has moved that array's entries. */
function mostMoved(create: (memory: never) => Pick<HashTable, 'add'>, count: number): number {
  const random = new Random(1)
  let moved = 0
  let most = 0
  const table = create({
    take: (length: number) => new Int32Array(length),
    release(slots: Int32Array) {
      for (let at = 1; at < slots.length; at += 2) if (slots[at] !== 0) moved++
    },
  } as never)
  for (let entry = 1; entry <= count; entry++, moved = 0) {
    table.add(random.below(2 ** 32) | 0, entry)
    most = Math.max(most, moved)
  }
  return most
}

test('an insertion moves the entries of at most one part, where a plain table moves them all', () => {
  assert.equal(
    mostMoved((memory) => new SplitTable(memory), 700_000),
    partEntriesMax,
  )
  assert.equal(
    mostMoved((memory) => new HashTable(undefined, memory), 700_000),
    655_360,
  )
})

for (const [name, mask, count] of [
  ['even', -1, 200_000],
  ['skewed', 0x8100_ffff, 150_000],
] as const) {
  test(`a split table has exactly what was added and not removed, with ${name} hashes`, () => {
    const random = new Random(2)
    const table = new SplitTable()
    const hashes = [0]
    const removed = new Set([0])
    while (hashes.length < count) {
      const hash = random.below(2 ** 32) & mask
      table.add(hash, hashes.push(hash) - 1)
      const old = random.below(hashes.length)
      if (old % 3 === 0 && !removed.has(old) && removed.add(old)) table.remove(hashes[old], old)
    }
    for (const [entry, hash] of hashes.entries())
      assert.equal(has(table.partOf(hash), hash, entry), !removed.has(entry))
    table.clear()
    assert.ok(hashes.every((hash, entry) => !has(table.partOf(hash), hash, entry)))
  })
}

test('a large list grows in place, and keeps its items', () => {
  const list = new IntegerList()
  let copiedBytes = 0
  for (let item = 0; item < 3_000_000; item++) {
    const { items } = list
    list.push(item)
    if (list.items !== items && list.items.buffer !== items.buffer) copiedBytes = items.byteLength
  }
  assert.ok(copiedBytes <= 1 * MiB, `${copiedBytes}`)
  for (let item = list.length - 1; item >= 0; item--) if (list.pop() !== item) assert.fail(`item ${item}`)
  assert.equal(list.pop(), undefined)
})
