/** What compactions and backups leave in the page cache, where it would displace the pages that requests need. */

import assert from 'node:assert/strict'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { GiB, KiB, MiB } from '@orbitkv/base'
import { encodeText } from '@orbitkv/bytes'
import { putChange } from '@orbitkv/engine'
import { openLogEngine } from '@orbitkv/engine-log'
import { type MemoryShare, realDisk } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'
import { cannotCount, noise } from './support.ts'

/** The share of the bytes of a folder's files with that ending that is in the page cache. */
function cachedShare(folder: string, ending: string): number {
  let [cached, total] = [0, 0]
  for (const name of readdirSync(folder, { recursive: true, encoding: 'utf8' })) {
    if (!name.endsWith(ending)) continue
    const file = realDisk().open(join(folder, name), 'read')
    const mapping = file.map(0, file.size())
    cached += mapping.residentBytes(0, file.size())
    total += file.size()
    mapping.release()
    file.close()
  }
  assert.ok(total > MiB, `the files hold ${total} bytes`)
  return cached / total
}

for (const [size, shareBytes, isKept] of [
  ['larger than memory leaves none', 256 * KiB, false],
  ['that fits in memory leaves most', GiB, true],
] as const) {
  test(`a compaction of a store ${size} of its output in the cache`, { skip: cannotCount }, async (t) => {
    const { path } = temporaryFolder(t)
    const config = { segmentBytes: 512 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, imageBytesMax: 0 }
    const memory = { bytes: shareBytes } as MemoryShare
    const engine = await openLogEngine(path, { disk: realDisk(), config, memory })
    const value = encodeText(noise(4 * KiB))
    for (let revision = 1; revision <= 1000; revision++) {
      engine.append({ changes: [putChange(0, encodeText(`key${revision % 800}`), value)], revision, time: revision })
    }
    await engine.sync()
    engine.publish(engine.appendedPosition)
    while (!engine.retain(engine.publishedRevision));
    await engine.compact('all')
    const share = cachedShare(path, '.sorted')
    await engine.close()
    assert.ok(isKept ? share > 0.5 : share < 0.1, `${share} is cached`)
  })
}

test('a backup to a folder leaves its copies out of the cache', { skip: cannotCount }, async (t) => {
  const { path } = temporaryFolder(t)
  const store = await open(join(path, 'store'), { durability: 'none' })
  for (let index = 0; index < 50; index++) await store.put(`key${index}`, noise(48 * KiB))
  await store.backup(join(path, 'backup'))
  await store.close()
  const share = cachedShare(join(path, 'backup'), '.object')
  assert.ok(share < 0.1, `${share} is cached`)
})
