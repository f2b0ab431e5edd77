/** Replicas on a table backend restart and are repaired like those on the default one. */

import assert from 'node:assert/strict'
import { globSync, readFileSync, writeFileSync } from 'node:fs'
import { test } from 'node:test'
import { bestCopy } from '@orbitkv/replication'
import { realClock, realDisk } from '@orbitkv/runtime'
import { recoveryDrills, runRecoveryDrill } from '@orbitkv/simulation'
import { open, repairStore } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'

const titles = /^(a damaged tail|every tail is torn|one bit on each replica|a snapshot without a log)/

for (const name of Object.keys(recoveryDrills).filter((one) => titles.test(one))) {
  test(`lsm_tree: ${name}`, (t) =>
    runRecoveryDrill(name, {
      openStore: (path, options) => open(path, { ...options, backend: 'lsm_tree', reserveBytes: 0 }),
      onFailure: (trace) => t.diagnostic(trace),
    }))
}

test('a hole in the log that the table covers does not shorten the copy that a forced recovery is offered', async (t) => {
  const folder = temporaryFolder(t).path
  const path = `${folder}/store`
  const store = await open(path, { backend: 'lsm_tree', reserveBytes: 0 })
  for (const value of ['first', 'flipped', 'third', 'fourth']) await store.put('key', value)
  await store.close()
  const [log] = globSync(`${path}/log-*/*.log`)
  const bytes = readFileSync(log)
  bytes[bytes.indexOf('flipped')] ^= 1
  writeFileSync(log, bytes)
  const storage = { disk: realDisk(), salvage: repairStore }
  const context = { clock: realClock, path: folder, newId: () => 'salvaged', storage }
  const copy = { path, head: { epoch: 0, position: 4 }, revision: 4 }
  const best = await bestCopy(context as never, { setAside: [] } as never, copy)
  assert.deepEqual(best, { copy, losses: [], problem: undefined })
})
