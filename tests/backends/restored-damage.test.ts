/** A store that loses the end of its log just after a restore is damaged, and a repair saves its keys. */

import assert from 'node:assert/strict'
import { globSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { open, repairStore, restore, verifyStore } from 'orbitkv'
import { newDirectory, tableBackends } from './backends.ts'

const config = { segmentBytes: 256 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 }
const damages = {
  removed: (file: string) => rmSync(file),
  'partly zeroed': (file: string) => writeFileSync(file, readFileSync(file).fill(0, 100)),
}

for (const backend of ['mmap', ...tableBackends] as const) {
  for (const [name, damage] of Object.entries(damages)) {
    test(`${backend}: the last segment is ${name}`, async (t) => {
      const [backups, path, target] = Array.from({ length: 3 }, () => newDirectory())
      const source = await open(newDirectory(), { ...config, backend })
      await source.put('key', 'value')
      await source.backup(backups)
      await source.close()
      await restore(backups, path)
      damage(globSync(`${path}/log-00/*.log`).sort().at(-1)!)

      const damaged = await open(path, config)
      const { status } = damaged.health
      await damaged.close()
      assert.equal(status, 'damaged')
      assert.notDeepEqual((await verifyStore(path)).faults, [])
      assert.ok((await repairStore(path, { target, config })).isWritten)
      const repaired = await open(target, config)
      t.after(() => repaired.close())
      assert.equal(Buffer.from(repaired.get('key')!).toString(), 'value')
      await repaired.put('key', 'again')
    })
  }
}
