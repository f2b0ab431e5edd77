/**
 * Chunks, receipts and the index against a reader written from docs/formats/orders-v4.md. The history is long enough to
 * grow the event buffer, fill chunks and blocks, merge runs, and give a filter a second page.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Random, seedsFor } from '@orbitkv/base'
import { copyKey, copyValue } from '@orbitkv/engine'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import type { Store } from '@orbitkv/store'
import { anyInstrument } from '../churn-suite.ts'
import type { Command } from '../index.ts'
import { Embedded, placement } from '../orders-suite.ts'

const padded = (bytes: number) => 4 * Math.ceil(bytes / 4)

const entriesOf = ({ owner }: Store, keyspace: number) =>
  Array.from(owner.range(keyspace, {}), (record) => ({
    key: Buffer.from(copyKey(record)),
    value: Buffer.from(copyValue(record)),
  }))

/** Describes each event or receipt by its sequence number, type, order id, side, placed quantity and texts. */
function* eventsIn(store: Store, keyspace: number): Generator<string> {
  for (const { value } of entriesOf(store, keyspace)) {
    for (let at = 8; at < value.length; at += value.readUInt16LE(at)) {
      if (value[at + 2] === 255) continue
      const order = at + value[at + 10]! - (value[at + 3]! & 2 ? 44 : 0)
      let end = order + 84
      const texts = [82, 83, 47].map((offset) => {
        const start = end
        end += padded(value[order + offset]!)
        return value.toString('utf8', start, start + value[order + offset]!)
      })
      const flags = value[order + 46]!
      const quantity =
        flags & 2
          ? value.readBigUInt64LE(order + 72) + (value.readBigUInt64LE(end + 64) << 64n)
          : value.readDoubleLE(order + 72)
      yield [
        value.readUIntLE(at + 4, 6),
        value[at + 2],
        value.readUIntLE(order + 48, 6),
        flags & 1,
        quantity,
        texts,
      ].join()
    }
  }
}

function hash(seed: number, text: string): number {
  const mix = (h: number, word: number) => {
    const product = Math.imul(h ^ word, 0x9e3779b1)
    return (product ^ (product >>> 15)) >>> 0
  }
  const bytes = Buffer.from(`${text}\0\0\0`)
  let [low, high] = [seed >>> 0, Math.floor(seed / 2 ** 32) + bytes.length - 3]
  for (let at = 0; at + 4 <= bytes.length; at += 4) {
    low = mix(low, bytes.readUInt32LE(at))
    high = mix(high, low)
  }
  low = mix(low, high)
  return (mix(high, low) >>> 18) * 2 ** 32 + low
}

/** Returns the entries of all runs, after checking that each run is sorted and that its filter has its names. */
function indexOf(store: Store): string[] {
  const [manifest, ...parts] = entriesOf(store, 392)
  const runs: { number: number; lines: number }[] = JSON.parse(String(manifest!.value)).runs
  assert.ok(runs.some(({ lines }) => lines > 1024))
  return runs.flatMap(({ number, lines }) => {
    const [filter, entries] = [0, 1].map((kind) =>
      Buffer.concat(
        parts.flatMap(({ key, value }) =>
          key.readUIntBE(4, 6) === number && key.readUIntBE(10, 6) === kind ? [value] : [],
        ),
      ),
    )
    return Array.from({ length: entries!.length / 12 }, (_, index) => {
      const at = 12 * index
      const key = entries!.readUIntBE(at, 6)
      assert.ok(at === 0 || entries!.compare(entries!, at - 12, at, at, at + 12) > 0)
      for (let word = 0, bits = key; word < 8 && key < 2 ** 46; word++) {
        bits = (Math.imul(bits, 0x2c1b3c6d) + 0x297a2d39) >>> 0
        assert.ok((filter!.readUInt32LE(32 * Math.floor((key / 2 ** 46) * lines) + 4 * word) >>> (bits >>> 27)) & 1)
      }
      return `${key} ${2 ** 48 - 1 - entries!.readUIntBE(at + 6, 6)}`
    })
  })
}

for (const seed of seedsFor('order chunks', { kept: [], fresh: 1 })) {
  test(`the stored bytes describe every order, seed ${seed}`, async (t) => {
    const random = new Random(seed)
    const clock = new SimulatedClock()
    const archive = { store: async () => {}, find: async () => undefined, close() {} }
    const { orders, store } = await Embedded.open(t, { instruments: anyInstrument, archive, clock }, { clock })
    const text = (charsMax: number) => random.pick(['a', 'é']).repeat(random.between(1, charsMax))
    const events: string[] = []
    const finished: { id: number; user: string; clientOrderId: string; sequence: number }[] = []
    for (let round = 0; round < 4; round++) {
      const placements = Array.from({ length: 6000 }, (_, index) => ({
        ...placement(`${round}.${index}${text(12)}`, { user: text(64), side: random.pick(['buy', 'sell']) }),
        ...{ quantity: String(7n ** BigInt(random.below(30))), data: random.chance(2) ? text(64) : undefined },
      }))
      const ids = placements.map((_, index) => events.length + index + 1)
      await orders.execute(placements)
      await orders.execute(ids.map((id): Command => ({ type: 'cancel', instrument: 'BTC', id })))
      for (const type of [1, 5]) {
        for (const [index, { side, quantity, user, clientOrderId, data }] of placements.entries()) {
          const [id, sequence] = [ids[index]!, events.length + 1]
          events.push([sequence, type, id, Number(side === 'sell'), quantity, user, clientOrderId, data].join())
          if (type === 5) finished.push({ id, user, clientOrderId, sequence })
        }
      }
      await clock.advanceAwaiting(12_000)
    }
    await orders.archiveNow()

    assert.deepEqual([...eventsIn(store, 390)], events)
    assert.deepEqual(
      [...eventsIn(store, 389)],
      finished.map(({ sequence }) => events[sequence - 1]),
    )
    const hashSeed = entriesOf(store, 386)[0]!.value.readUInt32LE(84)
    const entries = finished.flatMap(({ id, user, clientOrderId, sequence }) => {
      const userKey = 2 ** 46 + hash(hashSeed, user)
      return [2 ** 47 + id, userKey, hash(userKey, clientOrderId)].map((key) => `${key} ${sequence}`)
    })
    assert.deepEqual(indexOf(store).sort(), entries.sort())
  })
}
