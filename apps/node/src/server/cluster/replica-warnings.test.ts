/** When a node warns about replicas. */

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { fewReplicaWarnings, keptReplicaWarnings } from './replica-warnings.ts'

test('only replicas that were set aside are reported', async (t) => {
  const path = mkdtempSync(join(tmpdir(), 'orbit-kept-'))
  t.after(() => rmSync(path, { recursive: true }))
  assert.deepEqual(await keptReplicaWarnings(path), [])
  for (const name of ['1', '10.kept-a', '2.kept-b', '2.kept-c'])
    mkdirSync(`${path}/replicas/${name}`, { recursive: true })
  assert.match((await keptReplicaWarnings(path))[0].text, /of shard 2, 10, which/)
})

test('too few replicas are reported only if the cluster has the nodes for more', () => {
  const advice = (kept: number, wanted: number, nodes: number): string | undefined =>
    fewReplicaWarnings({ kept, wanted, nodes })[0]?.text.split('rebalance ')[1]
  assert.deepEqual([advice(1, 3, 1), advice(1, 1, 3), advice(3, 3, 5)], [undefined, undefined, undefined])
  assert.deepEqual([advice(1, 3, 2), advice(1, 3, 5)], ['--replicas 2', '--replicas 3'])
})
