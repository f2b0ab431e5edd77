/** An old segment manifest is copied back with its sorted segments. The newer segments must not be removed as leftovers. */

import assert from 'node:assert/strict'
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { open, repairStore } from './index.ts'

async function writeStore(path: string, entries: Record<string, string>, compacts: boolean): Promise<void> {
  const store = await open(path)
  for (const [key, value] of Object.entries(entries)) await store.put(key, value)
  if (compacts) await store.compact()
  await store.close()
}

for (const leftover of ['file', 'empty file', 'dangling link']) {
  const skip = leftover === 'dangling link' && process.platform !== 'linux' && 'needs Linux'

  test(`a leftover ${leftover} of a compacted log does not hide that the manifest is outdated`, { skip }, async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'orbit-outdated-'))
    t.after(() => rmSync(folder, { recursive: true }))
    const path = join(folder, 'data')
    const shard = join(path, 'shard-000')
    const log = join(path, 'log-00', '0000000001.log')
    await writeStore(path, { a: 'old' }, false)
    const logBytes = readFileSync(log)
    await writeStore(path, {}, true)
    cpSync(shard, join(folder, 'old'), { recursive: true })
    await writeStore(path, { a: 'new', b: 'new' }, true)
    cpSync(join(folder, 'old'), shard, { recursive: true })
    const files = readdirSync(shard)

    if (leftover === 'dangling link') symlinkSync(join(folder, 'unmounted'), log)
    else writeFileSync(log, leftover === 'file' ? logBytes : '')
    const damaged = await open(path)
    assert.throws(() => damaged.get('b'), { code: 'engine.corrupt' })
    await damaged.close()
    assert.deepEqual(readdirSync(shard), files)

    const target = join(folder, 'repaired')
    await repairStore(path, { target })
    const repaired = await open(target)
    const values = ['a', 'b'].map((key) => new TextDecoder().decode(repaired.get(key)))
    await repaired.close()
    assert.deepEqual(values, ['new', 'new'])
  })
}
