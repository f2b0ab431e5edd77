/** A target's views of its objects. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { CheckPace } from '@orbitkv/backup'
import { FolderObjects } from '@orbitkv/objects'
import { SimulatedClock, SimulatedDisk } from '@orbitkv/runtime/simulated'
import { BackupTarget } from './index.ts'

test('a directory whose requests can be aborted is still checked in each interval of an idle shard', () => {
  const { signal } = new AbortController()
  const options = { disk: new SimulatedDisk(), clock: new SimulatedClock(), randomUint32: () => 1, signal }
  const target = new BackupTarget('/target', new FolderObjects('/target', options), options)
  for (const repository of [target.top, target.at('shard-000')]) {
    const pace = new CheckPace(repository, 1)
    for (let interval = 0; interval < 100; interval++) {
      assert.ok(pace.isDue(7), `interval ${interval}`)
      pace.note(true)
    }
  }
})
