/** Commands on a cluster node's directory that still has the standalone store from which the cluster was created. */

import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess } from '../support/orbit.ts'

preferThisProcess()

test("a node's outdated store is refused under the node's settings, and otherwise opens with a warning", async (t) => {
  const folder = temporaryFolder(t).path
  await orbitOk(['put', 'a', 'old', '--data', 'single'], { folder })
  await orbitOk(['convert', '--data', 'single', '--shards', '2', '--into', 'sharded'], { folder })
  for (const data of ['single', 'sharded']) {
    const options = { folder, env: { ORBIT_DATA_DIR: data, ORBIT_CLUSTER_COORDINATOR: 'http://127.0.0.1:1' } }
    assert.equal((await orbitOk(['get', 'a'], options)).stderr, '')
    mkdirSync(join(folder, data, 'cluster'))
    writeFileSync(join(folder, data, 'cluster/node.json'), '{}')
    for (const command of ['get a', 'put a new', 'backup --to backups', 'verify', 'compact', 'orders depth']) {
      assert.match((await orbit(command.split(' '), options)).stderr, /--url.*engine\.not_a_store/, command)
    }
    const backup = await orbit(['backup', '--data', data, '--to', 'backups'], { folder })
    assert.match(backup.stderr, /--url.*engine\.not_a_store/)
    const { stdout, stderr } = await orbitOk(['get', 'a', '--data', data], options)
    assert.equal(stdout, 'old')
    assert.match(stderr, /^warning: .*outdated.*\n$/)
  }
})
