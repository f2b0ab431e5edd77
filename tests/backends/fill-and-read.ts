/**
 * `fill-and-read.ts DIRECTORY DATA_BYTES SETTINGS_JSON`: fills an `lsm_tree` store, opens it again and checks every
 * value. For memory-cap.test.ts.
 */

import assert from 'node:assert/strict'
import { KiB, MiB, Random } from '@orbitkv/base'
import { open } from 'orbitkv'

const [path = '', dataBytes, json = '{}'] = process.argv.slice(2)
const valueBytes = 4 * KiB
const keyCount = Number(dataBytes) / valueBytes
const batchKeys = 256
const noise = Buffer.from(new Random(1).bytes(MiB + valueBytes))

const keyOf = (index: number) => `${(Math.imul(index, 0x9e3779b1) >>> 0).toString(16)}:${index}`
const valueOf = (index: number) => noise.subarray((3 * index) % MiB, ((3 * index) % MiB) + valueBytes)
const settings = { backend: 'lsm_tree', ...JSON.parse(json) } as const

let store = await open(path, settings)
for (let first = 0; first < keyCount; first += batchKeys) {
  const batch = store.batch()
  for (let index = first; index < first + batchKeys; index++) batch.put(keyOf(index), valueOf(index))
  await batch.commit()
}
await store.close()

store = await open(path, settings)
for (let index = 0; index < keyCount; index++) {
  assert.ok(valueOf(index).equals(store.get(keyOf(index)) as Uint8Array), `the value of key ${index}`)
}
const { tableBytes, fileIndexBytes } = store.stats().details
await store.close()
console.log(JSON.stringify({ tableBytes, fileIndexBytes }))
