/** Bad sectors, disks that are full although the space was allocated, and quotas. */

import assert from 'node:assert/strict'
import { KiB } from '@orbitkv/base'
import { requestTransfer } from '@orbitkv/cluster'
import { openLogEngine } from '@orbitkv/engine-log'
import { KvSession } from '@orbitkv/kv'
import { readWhole } from '@orbitkv/log'
import { EngineStore, storeConfig } from '@orbitkv/store'
import type { Machine } from './machine.ts'
import { diagnosis, present, put, scenario, until } from './scenario-suite.ts'

const keys = Array.from({ length: 60 }, (_, index) => `key-${index}-`.padEnd(200, '.'))

function filesOf(disk: Machine['disk'], path = '/'): string[] {
  try {
    return disk.list(path).flatMap((name) => filesOf(disk, `${path}/${name}`))
  } catch {
    return [path]
  }
}

for (const [place, victimIndex] of [
  ['leader', 0],
  ['follower', 1],
] as const) {
  for (const block of [0, 2]) {
    scenario(
      `a ${place} whose log block ${block} is unreadable is repaired from its peers`,
      async (cluster, ...nodes) => {
        const victim = nodes[victimIndex]
        for (const key of keys) await put(nodes[0], [key])
        victim.crash('keep-all')
        const holdsKeys = (path: string): boolean => Buffer.from(readWhole(victim.disk, path).bytes).includes(keys[20])
        const path = filesOf(victim.disk).find((file) => file.endsWith('.log') && holdsKeys(file))!
        victim.disk.spoil(path, block * 4 * KiB)
        for (const file of filesOf(victim.disk)) if (/committed$|disk-test/.test(file)) victim.disk.spoil(file, 0)
        victim.start()
        await cluster.clock.sleep(1000)
        await cluster.untilHealthy()
        assert.ok(cluster.trace.some((line) => line.includes(`${victim.name}:`) && /damaged/.test(line)))
        assert.deepEqual(await present(victim, keys), keys)
        await cluster.verify()
        assert.deepEqual((await victim.running!.node.replica(0).store.verify()).faults, [])
      },
    )
  }

  scenario(
    `a ${place} that meets damaged keys in writes is repaired, compacts, restarts and leads`,
    async (cluster, ...nodes) => {
      const victim = nodes[victimIndex]
      const storeOf = () => victim.running!.node.replica(0).store
      const fill = async (): Promise<void> => {
        for (let round = 0; round < 8; round++)
          await put(
            nodes[2],
            keys.map((key) => key.toUpperCase()),
          )
      }
      const lead = async (machine: Machine): Promise<void> => {
        await cluster.untilHealthy()
        await requestTransfer(cluster.admin, 0, machine.name)
        await until(cluster, () => cluster.leaderOf(0) === machine)
      }
      const restart = async (): Promise<void> => {
        await victim.stop()
        victim.start()
        await cluster.clock.sleep(1000)
      }
      for (const key of keys) await put(nodes[0], [key])
      await fill()
      await restart()
      await lead(nodes[0])
      const offsetIn = (path: string): number => Buffer.from(readWhole(victim.disk, path).bytes).indexOf(keys[20])
      const path = filesOf(victim.disk).find((file) => /\.(log|sorted)$/.test(file) && offsetIn(file) >= 0)!
      victim.disk.zeroRange(path, offsetIn(path), KiB)
      const mutations = keys.slice(10).map((key) => ({ op: 'delete' as const, key: Buffer.from(key) }))
      const remove = () =>
        nodes[2].request((router) => new KvSession(router).write({ kind: 'write', conditions: [], mutations }))
      while ((await remove().catch(() => undefined)) === undefined) await cluster.clock.sleep(500)
      await until(cluster, () => cluster.trace.some((line) => line.includes(`${victim.name}: replica is damaged`)))
      await cluster.untilHealthy()
      await fill()
      await storeOf().compact()
      await restart()
      await lead(victim)
      assert.deepEqual(await present(victim, keys), keys.slice(0, 10))
      await cluster.verify()
    },
  )

  scenario(
    `a ${place} on a full copy-on-write disk holds nobody up, and resumes by itself`,
    async (cluster, ...nodes) => {
      const { disk, name, running } = nodes[victimIndex]
      const { capacityBytes } = disk
      await put(nodes[2], keys.slice(0, 1))
      disk.copiesOnWrite = true
      disk.capacityBytes = 0
      for (const key of keys.slice(1, 10)) {
        // A write that the full leader had accepted has an unknown outcome.
        while (
          !(await put(nodes[2], [key]).then(
            () => true,
            () => false,
          ))
        )
          await cluster.clock.sleep(500)
      }
      await cluster.clock.sleep(3000)
      assert.notEqual((await diagnosis(cluster))[0], 'healthy')
      disk.capacityBytes = capacityBytes
      await cluster.untilHealthy()
      await until(cluster, () => nodes[victimIndex].running!.node.replica(0).isHealthy)
      assert.equal(nodes[victimIndex].running, running, `${name} was not restarted`)
      assert.deepEqual(await present(nodes[victimIndex], keys), keys.slice(0, 10))
      await cluster.verify()
    },
  )
}

scenario(
  'a shard at its quota is reported by its nodes, stays healthy, and can be transferred',
  async (cluster, leader, a) => {
    const hasQuota = ({ running }: Machine): boolean =>
      running!.node.health.problems.some(({ kind }) => kind === 'quota')
    const { store } = leader.running!.node.replica(0)
    for (let index = 0; Number(store.stats().details.quotaUsed) < 0.96; index++) {
      await put(leader, [`key-${index}-`.padEnd(200, '.')])
    }
    await until(cluster, () => cluster.machines.every(hasQuota))
    assert.deepEqual(await diagnosis(cluster), ['healthy'])
    await requestTransfer(cluster.admin, 0, a.name)
    await until(cluster, () => cluster.leaderOf(0) === a)
  },
  {
    async openStore(path, options) {
      const config = { segmentBytes: 32 * KiB, zeroAheadBytes: 8 * KiB, reserveBytes: 0, storedBytesMax: 64 * KiB }
      const engine = await openLogEngine(path, { ...options, config })
      return new EngineStore(engine, { ...options, path, config: storeConfig.parse({}) })
    },
  },
)
