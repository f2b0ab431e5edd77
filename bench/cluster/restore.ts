/** The rate at which one node restores its shards from an encrypted backup on the same disk, until it can be started. */

import { randomBytes } from 'node:crypto'
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { open } from 'orbitkv'
import { TestCluster } from '../../tests/cluster/harness.ts'
import { orbitOk } from '../../tests/support/orbit.ts'
import { cpuSeconds } from '../harness/process-stats.ts'
import type { Part } from './parts.ts'

const valueBytes = 1024
const batchKeys = 1000

export const restore: Part = async (scope, { quick, keys: count = quick ? 50_000 : 1_000_000 }) => {
  const cluster = new TestCluster(scope)
  const [source, backups] = [join(cluster.directory, 'source'), join(cluster.directory, 'backups')]
  const key = randomBytes(32).toString('hex')
  const store = await open(source, { durability: 'none' })
  for (let at = 0; at < count; at += batchKeys) {
    const values = randomBytes(batchKeys * valueBytes)
    const batch = store.batch()
    for (let i = 0; i < batchKeys; i++) batch.put(`k:${at + i}`, values.subarray(i * valueBytes, (i + 1) * valueBytes))
    await batch.commit()
  }
  await store.backup(backups, { key })
  await store.close()
  rmSync(source, { recursive: true })
  await cluster.startCoordinator()
  const { data, env } = await cluster.addNode({ env: { ORBIT_BACKUP_KEY: key } })
  // It includes the children that have ended.
  const cpuBefore = cpuSeconds(process.pid)
  const flags = ['--cluster', '--cluster-size=1', '--from', backups, '--data', data, '--json']
  const { bytes, seconds } = JSON.parse((await orbitOk(['restore', ...flags], { env })).stdout)
  const cpu = cpuSeconds(process.pid) - cpuBefore
  const rows = [{ name: `${count} KiB`, values: [bytes / 1e6, seconds, cpu, bytes / 1e6 / seconds] }]
  return { grids: [{ part: 'restore', title: 'one node', columns: ['MB', 's', 'CPU s', 'MB/s'], rows }] }
}
