/** The two ways to run the products: a server alone, and a cluster whose operator splits shards and replaces nodes. */

import assert from 'node:assert/strict'
import { second } from '@orbitkv/base'
import { drainNode, removeNode, requestSplit, shardsOn } from '@orbitkv/cluster'
import { hostRedis } from '@orbitkv/redis'
import { etcdShard, Router, SlotMap } from '@orbitkv/routing'
import { type SimulatedDisk, simulatedServerDisk } from '@orbitkv/runtime/simulated'
import { ShardHost } from '@orbitkv/shard'
import { type Machine, SimulatedCluster } from '@orbitkv/simulation'
import { RedisClient, serveRedis } from '../cluster/simulated-redis.ts'
import { watchDisk } from './census.ts'
import { backupSettings, type Products } from './products.ts'

export interface Deployment {
  /** Those that run now. Clients use the first, which is never replaced. */
  servers(): { readonly host: ShardHost; readonly disk: SimulatedDisk }[]
  connectRedis(): Promise<RedisClient>
  /** Takes the operator's steps that follow one period of churn. */
  operate(period: number): Promise<void>
  /** Leaves out the one record of each shard and of each removed node, which stay. */
  coordinatorRecords(): Promise<number>
}

/** `world` has no machines, and provides the clock and the network. */
export type Deploy = (world: SimulatedCluster, products: Products) => Promise<Deployment>

export const alone: Deploy = async ({ clock, network, random }, products) => {
  const disk = watchDisk(simulatedServerDisk({ schedule: (run) => void clock.after(1, run) }))
  const router = new Router({ slots: SlotMap.even(1), locate: () => host }, clock)
  const host: ShardHost = new ShardHost({ clock, router, onError: assert.ifError })
  const options = { disk, clock, randomUint32: () => random.uint32(), createIfMissing: true, replica: false }
  for (const service of await products.services(clock)) host.register(service)
  products.registerBackups(host, disk, clock)
  for (const shard of [0, etcdShard]) host.attach(shard, await products.openStore(`/data/${shard}/store`, options))
  const endOfTurn = (run: () => void): void => void clock.after(0.01, run)
  const redis = await hostRedis(host, { version: '0', clock, network, port: 0, endOfTurn })
  await redis.listen()
  return {
    servers: () => [{ host, disk }],
    connectRedis: async () => new RedisClient(await network.connect(redis.address), clock),
    operate: async () => {},
    coordinatorRecords: async () => 0,
  }
}

export const clustered: Deploy = async (world, products) => {
  const cluster: SimulatedCluster = new SimulatedCluster({
    seed: 0,
    beside: world,
    shards: 2,
    isHeld: true,
    services: await products.services(world.clock),
    openStore: products.openStore,
    onWorker(worker) {
      products.registerBackups(worker.host, worker.process.disk, worker.process)
      return serveRedis(cluster, worker)
    },
  })
  const { admin, machines } = cluster
  machines.forEach(switchOn)
  await cluster.untilHealthy()
  return {
    servers: () => machines.flatMap(({ running, disk }) => (running ? { host: running.host, disk } : [])),
    connectRedis: () => RedisClient.connect(cluster, machines[0]),
    async operate(period) {
      if (period % 3 === 0) await replaceNewestNode(cluster)
      if (period === 5) {
        // Both halves keep the expiry entries of moved actors until they are due: a month, for an unacknowledged message.
        await world.clock.sleep(6 * second + backupSettings.archiveEvery)
        await requestSplit(admin, { parent: 0, first: 2048 })
      }
      await cluster.untilHealthy()
    },
    async coordinatorRecords() {
      await admin.metadata.refresh()
      return admin.metadata.listing().entries.length - admin.plan.size - machines.filter((one) => !one.running).length
    },
  }
}

function switchOn(machine: Machine): void {
  watchDisk(machine.disk)
  // The work of an idle minute would otherwise depend on the machine.
  machine.clockRate = 1
  machine.isHeld = false
  machine.start()
}

async function replaceNewestNode(cluster: SimulatedCluster): Promise<void> {
  const { admin, clock, machines } = cluster
  const former = machines.at(-1)!
  const until = async (isDone: () => boolean): Promise<void> => {
    while (!isDone()) await clock.sleep(250).then(() => admin.metadata.refresh())
  }
  switchOn(cluster.addMachine({}, { isHeld: true }))
  await until(() => admin.metadata.all('nodes').size === machines.length)
  await drainNode(admin, former.name)
  await until(() => shardsOn(admin, former.name).length === 0)
  await former.stop()
  await removeNode(admin, former.name)
}
