/** Opens copies of the stores that package-suite.mjs left on each platform. It runs beside the installed package. */

import assert from 'node:assert/strict'
import { cpSync, readdirSync } from 'node:fs'
import { test } from 'node:test'
import { open } from 'orbitkv'

test('the stores of every platform open, verify and take writes', async () => {
  const names = readdirSync('exchange')
  assert.ok(names.length > 0)
  for (const name of names) {
    const copy = `work/${process.env.TEST_PLATFORM}/from-${name}`
    cpSync(`exchange/${name}`, copy, { recursive: true })
    const store = await open(copy)
    for (let i = 0; i < 3000; i++) assert.equal(Buffer.from(store.get(`key ${i}`)).toString(), `${i}`.repeat(50), name)
    await store.put('guest', 'value')
    assert.deepEqual((await store.verify()).faults, [], name)
    await store.close()
  }
})
