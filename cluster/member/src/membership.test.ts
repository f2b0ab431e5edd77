/** The golden files of node.json. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { versionOfCluster } from '@orbitkv/coordination'
import { readStateFile } from '@orbitkv/replication'
import { clusterVersionMax } from '@orbitkv/routing'
import { realDisk } from '@orbitkv/runtime'
import type { NodeState } from './membership.ts'

test('a version 2 node.json is read', () => {
  const path = `${import.meta.dirname}/../../../fixtures/cluster-v2/node.json`
  const { node, cluster, nodes } = readStateFile<NodeState>(realDisk(), path, clusterVersionMax)!
  assert.deepEqual([node, versionOfCluster(cluster), cluster?.readLeases, nodes[0].sequence], ['n1', 2, true, 1])
})

test('a version 9 node.json is read, except by a release that knows only version 8', () => {
  const path = `${import.meta.dirname}/../../../fixtures/cluster-v9/node.json`
  const { node, cluster } = readStateFile<NodeState>(realDisk(), path, clusterVersionMax)!
  assert.deepEqual([node, versionOfCluster(cluster)], ['n1', 9])
  assert.throws(() => readStateFile(realDisk(), path, 8), { code: 'replication.newer_format' })
})
