/** One backup is restored twice. A revision that the first store issued must not satisfy a condition on the second. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { runTokenRequest } from '@orbitkv/kv'
import { open, restore } from 'orbitkv'

test('two restores of one backup issue different revisions', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-restores-'))
  context.after(() => rmSync(folder, { recursive: true }))
  const backups = join(folder, 'backups')
  const original = await open(join(folder, 'original'))
  await original.put('balance', '1')
  await original.backup(backups)
  await original.close()

  const revisions: number[] = []
  for (const name of ['first', 'second']) {
    await restore(backups, join(folder, name))
    const store = await open(join(folder, name))
    revisions.push(await store.put('balance', name))
    await store.close()
  }
  assert.notEqual(revisions[0], revisions[1], 'two values have one revision')
})

test('a restore ends the tokens that its backup holds, and takes new ones', async (context) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-restores-'))
  context.after(() => rmSync(folder, { recursive: true }))
  const found: unknown[] = []
  for (const [index, name] of ['original', 'restored'].entries()) {
    if (index > 0) await restore(join(folder, 'backups'), join(folder, name), { takeOver: true })
    const store = await open(join(folder, name))
    const digests = [0, 1].map((byte) => Buffer.alloc(32, byte))
    store.owner.beginTurn()
    runTokenRequest(store.owner, { kind: 'token', action: 'put', digest: digests[index], grant: name, ttl: 3_600_000 })
    await new Promise((resolve) => store.owner.settle(resolve))
    for (const digest of digests)
      found.push(runTokenRequest(store.owner, { kind: 'token', action: 'get', digest })?.grant)
    await store.backup(join(folder, 'backups'))
    await store.close()
  }
  assert.deepEqual(found, ['original', undefined, undefined, 'restored'])
})
