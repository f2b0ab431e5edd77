/** The ports of a cluster node's workers. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { clusterFaults } from './cluster-keys.ts'
import { configKeys, type ValueOf } from './keys.ts'

function faultsOf(given: Record<string, unknown>): string[] {
  const values: Record<string, unknown> = { 'cluster.coordinator': 'http://127.0.0.1:2379', ...given }
  const valueOf = (path: string) => values[path] ?? configKeys.find((key) => key.path === path)!.setting.default
  return clusterFaults(valueOf as ValueOf).map(({ path, fault }) => `${path} ${fault}`)
}

test('worker ports must be in range and not overlap other listeners', () => {
  const withTwo = (given: Record<string, unknown>) => faultsOf({ 'server.workers': 2, ...given })
  assert.deepEqual(withTwo({ 'cluster.port': 65_533 }), [
    'cluster.port gives 2 workers the ports 65533 to 65536, but the last port is 65535',
  ])
  assert.deepEqual(withTwo({ 'cluster.port': 7377, 'redis.port': 7380 }), [
    'cluster.port gives 2 workers the ports 7377 to 7380, which include redis.port',
  ])
  assert.deepEqual(withTwo({ 'server.worker_port': 7389 }), [
    'server.worker_port gives 2 workers the ports 7389 to 7390, which include cluster.port',
  ])
  assert.deepEqual(withTwo({ 'cluster.port': 65_534, 'server.worker_port': 7700 }), [])
  assert.deepEqual(withTwo({ 'cluster.port': 0, 'redis.port': 0 }), [])
  assert.deepEqual(faultsOf({ 'server.workers': 256 }), [])
  assert.deepEqual(faultsOf({ 'cluster.port': 65_535 }), [
    'cluster.port gives the worker the ports 65535 to 65536, but the last port is 65535',
  ])
})
