/** The contract of every object store. It runs on a folder and on a real S3 server. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { hasCode, MiB, Random, seedsFor } from '@orbitkv/base'
import type { ObjectStore } from '@orbitkv/objects'

export async function keysOf(objects: ObjectStore, prefix: string, shallow = false): Promise<string[]> {
  const keys: string[] = []
  for await (const key of objects.list(prefix, { shallow })) keys.push(key)
  return keys
}

/** `open` returns an empty store, which the caller cleans up. */
export function objectStoreSuite(name: string, open: () => Promise<ObjectStore>, skip: string | false = false): void {
  test(`${name}: objects round-trip, whole and in ranges`, { skip }, async () => {
    const objects = await open()
    const random = new Random(7)
    for (const bytes of [0, 1, 5000, MiB - 1, MiB, MiB + 1, 3 * MiB + 17]) {
      const body = random.bytes(bytes)
      await objects.put('a/body', body)
      assert.ok(Buffer.from(await objects.get('a/body')).equals(body), `${bytes} bytes`)
      assert.deepEqual(await objects.head('a/body'), { key: 'a/body', bytes })
      for (let i = 0; i < 5 && bytes > 0; i++) {
        const start = random.below(bytes)
        const end = start + random.below(2 * MiB)
        const range = await objects.getRange('a/body', start, end)
        assert.ok(Buffer.from(range).equals(body.subarray(start, end)), `${start} to ${end} of ${bytes}`)
      }
    }
  })

  test(`${name}: an object in many parts`, { skip }, async () => {
    const objects = await open()
    const body = new Random(8).bytes(21 * MiB + 5)
    await objects.put('large', body)
    assert.ok(Buffer.from(await objects.get('large')).equals(body))
    const range = await objects.getRange('large', 8 * MiB - 10, 8 * MiB + 10)
    assert.ok(Buffer.from(range).equals(body.subarray(8 * MiB - 10, 8 * MiB + 10)))
  })

  test(`${name}: a put replaces an object, unless ifAbsent is set`, { skip }, async () => {
    const objects = await open()
    await objects.put('one', Buffer.from('first'), { ifAbsent: true })
    for (const text of ['second', 'first']) {
      await assert.rejects(objects.put('one', Buffer.from(text), { ifAbsent: true }), { code: 'objects.exists' })
    }
    assert.equal(Buffer.from(await objects.get('one')).toString(), 'first')
    await objects.put('one', Buffer.from('third'))
    assert.equal(Buffer.from(await objects.get('one')).toString(), 'third')
  })

  test(`${name}: reading a missing object fails, and deleting it succeeds`, { skip }, async () => {
    const objects = await open()
    await assert.rejects(objects.get('no/such'), (error: Error) => {
      return hasCode(error, 'objects.not_found') && error.message.includes('no/such')
    })
    await assert.rejects(objects.getRange('no/such', 0, 1), (error) => hasCode(error, 'objects.not_found'))
    assert.equal(await objects.head('no/such'), undefined)
    await objects.delete('no/such')
  })

  test(`${name}: a shallow listing names folders in place of their keys`, { skip }, async () => {
    const objects = await open()
    for (const key of ['a/b/c', 'a/b/d', 'a/e', 'f']) await objects.put(key, Buffer.from('x'))
    const list = async (prefix: string) => (await keysOf(objects, prefix, true)).sort()
    assert.deepEqual(await list(''), ['a/', 'f'])
    assert.deepEqual(await list('a/'), ['a/b/', 'a/e'])
  })

  test(`${name}: a listing tells the sizes`, { skip }, async () => {
    const objects = await open()
    for (const [key, bytes] of [
      ['a/b', 3],
      ['a/c/d', 5000],
    ] as const)
      await objects.put(key, new Uint8Array(bytes))
    const sizes = new Map<string, number>()
    for await (const _ of objects.list('a/', { sizes }));
    assert.deepEqual(Object.fromEntries(sizes), { 'a/b': 3, 'a/c/d': 5000 })
  })

  test(`${name}: non-portable keys are rejected`, { skip }, async () => {
    const objects = await open()
    for (const key of ['', '/a', 'a/', 'a//b', '../a', 'a/../b', 'ä', 'a b', '.hidden', 'k'.repeat(513)]) {
      await assert.rejects(objects.put(key, Buffer.from('x')), (error) => hasCode(error, 'objects.bad_key'), key)
    }
  })

  for (const seed of seedsFor('objects', { kept: [], fresh: 1 })) {
    test(`${name}: agrees with a map, seed ${seed}`, { skip }, async () => {
      const objects = await open()
      const random = new Random(seed)
      const model = new Map<string, string>()
      // MinIO hides `a/b` from listings while an object `a` exists.
      const key = (): string => random.pick([name === 's3' ? 'a.b' : 'a', 'a/b', 'a/bc', 'ab', 'b/c/d', 'b/c/e', 'b/d'])
      for (let i = 0; i < 60; i++) {
        const at = key()
        const action = random.below(4)
        if (action === 0) {
          await objects.delete(at)
          model.delete(at)
        } else if (action === 1) {
          const taken = model.has(at)
          const created = await objects.put(at, Buffer.from(`c${i}`), { ifAbsent: true }).then(
            () => true,
            (error: unknown) => !hasCode(error, 'objects.exists'),
          )
          assert.equal(created, !taken)
          if (created) model.set(at, `c${i}`)
        } else {
          await objects.put(at, Buffer.from(`v${i}`))
          model.set(at, `v${i}`)
        }
        const prefix = random.pick(['', 'a', 'a/', 'a/b', 'b/c', 'b/c/', 'zz'])
        const expected = [...model.keys()].filter((one) => one.startsWith(prefix)).sort()
        assert.deepEqual((await keysOf(objects, prefix)).sort(), expected, `prefix '${prefix}'`)
      }
      for (const [at, value] of model) assert.equal(Buffer.from(await objects.get(at)).toString(), value)
    })
  }
}
