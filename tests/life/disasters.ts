/** Disasters that depend on no seed. disasters.test.ts runs each, and again with its fix undone. */

import assert from 'node:assert/strict'
import { second } from '@orbitkv/base'
import { clusterStatus, type ForcedPlan, recoverCluster, requestSplit, requestTransfer } from '@orbitkv/cluster'
import { promoteRegion } from '@orbitkv/regions'
import { backUpAll } from '@orbitkv/restore'
import { etcdShard } from '@orbitkv/routing'
import { faults } from '@orbitkv/simulation'
import type { Store } from '@orbitkv/store'
import { backUp, prune, verify } from './backups.ts'
import type { Life } from './life.ts'
import { archiveDelayMs } from './oracle.ts'
import { recover } from './recover.ts'
import { startStandby } from './regions.ts'
import { restore } from './restore.ts'
import { settle } from './settle.ts'
import { backupSettings, type Site } from './site.ts'
import { steps } from './steps.ts'
import { kill, withLife } from './with-life.ts'
import { actors } from './workloads/actors.ts'
import { etcd } from './workloads/etcd.ts'
import { changes, transactions } from './workloads/keys.ts'
import { orders } from './workloads/orders.ts'
import { redis } from './workloads/redis.ts'
import type { Connection } from './workloads/workload.ts'

type EventPage = { readonly events: readonly unknown[]; readonly compactRevision?: number }

const alone = { nodes: 1, replicas: 1 }

async function loseAll(life: Life): Promise<void> {
  await restore(life)
  life.bucket.refused = undefined
  await settle(life)
}

async function writeAndWait(life: Life, ms: number = archiveDelayMs + second): Promise<void> {
  await life.clients.write(8)
  await life.clock.sleep(ms)
}

/** Gives a shard to another node, and keeps it there. */
async function failOver(life: Life, shard: number): Promise<void> {
  const site = life.primary
  const client = site.connect()
  await client.metadata.refresh()
  await requestTransfer(client, shard, site.machines.find((one) => one !== site.cluster.leaderOf(shard))!.name)
  const former = site.cluster.leaderOf(shard)
  await life.until(() => ![former, undefined].includes(site.cluster.leaderOf(shard)))
}

async function split(life: Life, parent: number, first: number): Promise<void> {
  const client = life.primary.connect()
  await requestSplit(client, { parent, first })
  await life.until(() => client.metadata.refresh().then(() => client.config.split === undefined))
}

/** Loses the disk of shard 0, which has one replica. */
async function loseShard(life: Life): Promise<void> {
  const machine = life.primary.cluster.leaderOf(0)!
  machine.wipe()
  life.primary.switchOn(machine)
  life.bucket.refused = undefined
  await life.clock.sleep(8 * second)
}

function storeOf(site: Site, shard = 0): Store {
  return site.cluster.leaderOf(shard)!.running!.node.replica(shard).store
}

/** Closes the link from the standby, as the end of a tunnel would. The primary must be stopped. */
function closeLink({ addresses }: Site): void {
  for (const address of addresses) Object.assign(address, { port: 1 })
}

/** Promotes the standby, and audits it with the cut as the only loss. */
async function promoteAndAudit(life: Life, standby: Site): Promise<void> {
  const { slots } = life.primary
  kill(life.primary)
  const { cut = [] } = await promoteRegion(standby.connect())
  for (const [shard, revision] of cut) life.clients.model.loseAfter({ shard, revision, slots, isAlone: false })
  life.primary = standby
  life.standby = undefined
  await settle(life)
  await life.clients.write(16)
}

export const disasters = {
  'a new leader continues the archive from the log that it has kept': () =>
    withLife(
      async (life) => {
        const site = life.primary
        life.bucket.refused = /^shard/
        await life.clients.write(80)
        await writeAndWait(life, 4 * second)
        await faults.compact(site.cluster, site.machines[0])
        site.slowShards = [0]
        await failOver(life, 0)
        life.bucket.refused = undefined
        await writeAndWait(life)
        await loseAll(life)
      },
      { backend: 'lsm_tree' },
    ),

  'a leader that has just been copied from a snapshot continues the archive': () =>
    withLife(
      async (life) => {
        const site = life.primary
        const next = site.machines.find((machine) => machine !== site.cluster.leaderOf(0))!
        await life.clients.write(80)
        await writeAndWait(life, 3 * archiveDelayMs)
        await faults.compact(site.cluster, site.cluster.leaderOf(0)!)
        life.bucket.refused = /^shard/
        await life.clients.write(8)
        site.slowShards = [0]
        next.wipe()
        site.switchOn(next)
        await settle(life, { isFinal: true })
        await failOver(life, 0)
        life.bucket.refused = undefined
        await writeAndWait(life, 2 * archiveDelayMs)
        await loseAll(life)
      },
      { backend: 'lsm_tree' },
    ),

  'a recovered shard continues the archive, whether it is ahead of it or behind': async () => {
    for (const isAhead of [true, false]) {
      await withLife(
        async (life) => {
          const site = life.primary
          const survivor = site.machines.find((machine) => machine !== site.cluster.leaderOf(0))!
          if (isAhead) life.bucket.refused = /^shard-000/
          else site.switchOff(survivor)
          await writeAndWait(life)
          site.slowShards = site.shards
          for (const machine of site.machines) if (machine !== survivor) machine.wipe()
          life.bucket.refused = undefined
          site.switchOn(survivor)
          site.cluster.heal()
          await life.clock.sleep(second)
          await recover(life, site)
          await settle(life)
          await writeAndWait(life, 2 * backupSettings.keep)
          await prune(life)
          await loseAll(life)
        },
        { nodes: 3, replicas: 3, shards: 2, backend: 'lsm_tree', workloads: [transactions] },
      )
    }
  },

  'a replica keeps the log that is not archived through a long outage': () =>
    withLife(
      async (life) => {
        const site = life.primary
        const survivor = site.machines.find((machine) => machine !== site.cluster.leaderOf(0))!
        life.bucket.refused = /^shard/
        await life.clients.write(80)
        await writeAndWait(life, second)
        for (const machine of site.machines) if (machine !== survivor) site.switchOff(machine)
        await life.clock.sleep(4 * backupSettings.archiveLag)
        await faults.compact(site.cluster, survivor)
        life.bucket.refused = /manifests/
        await recover(life, site)
        await life.clock.sleep(archiveDelayMs)
        assert.equal((await verify(life)).points[0].revision, storeOf(site).publishedRevision, 'the archive goes on')
        await loseAll(life)
      },
      { nodes: 3, replicas: 3, backend: 'lsm_tree' },
    ),

  'pruning keeps the expired backup from which a recovered shard branches': () =>
    withLife(
      async (life) => {
        const site = life.primary
        const leader = site.cluster.leaderOf(0)!
        const survivor = site.machines.find((machine) => machine !== leader)!
        site.switchOff(survivor)
        await writeAndWait(life)
        await writeAndWait(life)
        await faults.compact(site.cluster, leader)
        await leader.request((router) => backUpAll(router, [], { id: 'later', kind: 'full' }))
        site.slowShards = site.shards
        for (const machine of site.machines) if (machine !== survivor) machine.wipe()
        site.switchOn(survivor)
        site.cluster.heal()
        await life.clock.sleep(second)
        await recover(life, site)
        await settle(life)
        await writeAndWait(life, 2 * backupSettings.keep)
        await prune(life)
        await loseAll(life)
      },
      { nodes: 3, replicas: 3, backend: 'lsm_tree' },
    ),

  'shards that were split off restore from their parents, also after pruning': () =>
    withLife(
      async (life) => {
        life.primary.slowShards = [1, 2]
        await split(life, 0, 4096)
        await life.clients.write(8)
        await split(life, 1, 8192)
        for (let round = 0; round < 3; round++) await writeAndWait(life, backupSettings.keep)
        await prune(life)
        await loseAll(life)
      },
      { ...alone, backend: 'lsm_tree', workloads: [transactions] },
    ),

  'a shard whose backups lack its split restores from those of the new shard': async () => {
    for (const losesAll of [true, false]) {
      await withLife(
        async (life) => {
          const { primary: site, clients } = life
          life.bucket.refused = /^shard-000/
          await clients.write(8)
          await split(life, 0, 1)
          await writeAndWait(life, losesAll ? 3 * backupSettings.keep : archiveDelayMs)
          const kept = clients.model.writes.filter(({ state }) => state === 'kept')
          if (losesAll) await loseAll(life)
          else await loseShard(life).then(() => recover(life, site))
          await settle(life)
          assert.ok(
            kept.every(({ state }) => state === 'kept'),
            'no write is lost',
          )
        },
        { ...alone, workloads: [transactions] },
      )
    }
  },

  'pruning keeps the base to which a stalled shard holds the others back': () =>
    withLife(
      async (life) => {
        await backUp(life)
        life.bucket.refused = /^shard-001/
        for (let round = 0; round < 4; round++) {
          await writeAndWait(life, backupSettings.keep)
          await faults.compact(life.primary.cluster, life.primary.machines[0])
        }
        await prune(life)
        assert.equal((await verify(life)).points.length, 2, 'a restore point remains')
        await loseAll(life)
      },
      { ...alone, shards: 2, backend: 'lsm_tree', workloads: [transactions] },
    ),

  'a new history counts as not backed up until the archive has its start': () =>
    withLife(async (life) => {
      const site = life.primary
      await writeAndWait(life)
      const survivor = site.machines.find((one) => one !== site.cluster.leaderOf(0))
      for (const machine of site.machines) if (machine !== survivor) site.switchOff(machine)
      life.bucket.refused = /manifests|-branch-/
      const client = site.connect()
      const call = client.peers.call.bind(client.peers)
      client.peers.call = (peer, method, body) =>
        call(method === 'standby-copy' ? site.addresses.at(-1)! : peer, method, body)
      const onForced = ([{ losses }]: readonly ForcedPlan[]) =>
        assert.match(losses.join(), /a standby may have a better copy/)
      await recoverCluster(client, { peers: [], acceptDataLoss: true, onForced })
      await writeAndWait(life)
      const { restorableUpTo, shards } = await clusterStatus(client)
      assert.deepEqual([restorableUpTo, shards[0].problem], [0, 'it has no known backup yet'])
      life.bucket.refused = undefined
      assert.ok(await life.until(async () => (await clusterStatus(client)).restorableUpTo! > 0))
    }),

  'a base backup with half a transaction gives way to the one before it': () =>
    withLife(
      async (life) => {
        const site = life.primary
        await backUp(life)
        life.bucket.refused = /^shard-001/
        await life.clients.write(16)
        await life.clock.sleep(6 * second)
        await faults.compact(site.cluster, site.machines[0])
        await life.clock.sleep(8 * second)
        assert.equal((await verify(life)).losses?.[0].shard, 0, 'the plan names the loss')
        await loseAll(life)
      },
      { ...alone, shards: 2, backend: 'lsm_tree', workloads: [transactions] },
    ),

  'a shard is not cut back for the transactions that the recovery of another gave up': () =>
    withLife(
      async (life) => {
        const { primary: site, clients, bucket } = life
        bucket.refused = /^shard-000/
        await clients.write(16)
        await loseShard(life)
        bucket.refused = /^shard-000/
        await recover(life, site)
        await life.clock.sleep(archiveDelayMs)
        const archived = storeOf(site, 1).publishedRevision
        await life.clock.sleep(archiveDelayMs)
        bucket.refused = /^shard/
        await writeAndWait(life, 2 * backupSettings.archiveLag)
        await faults.compact(site.cluster, site.cluster.leaderOf(0)!)
        bucket.refused = /^shard-001/
        await life.clock.sleep(2 * archiveDelayMs)
        const { points } = await verify(life)
        assert.ok(points[0].revision < 10 ** 9 && points[0].revisionHeld > 10 ** 9, 'the new history cannot be used')
        assert.ok(points[1].revision >= archived, 'the other shard keeps its writes')
        await loseAll(life)
      },
      { nodes: 2, replicas: 1, shards: 2, backend: 'lsm_tree', workloads: [transactions] },
    ),

  'the status names the earliest time over all shards': () =>
    withLife(
      async (life) => {
        const ageMs = async (): Promise<number> =>
          life.clock.now() - (await clusterStatus(life.primary.connect())).restorableUpTo!
        life.bucket.refused = /^shard-001/
        await writeAndWait(life, 8 * second)
        await failOver(life, 1)
        assert.ok((await ageMs()) > 8 * second && (await ageMs()) < 15 * second)
        life.bucket.refused = undefined
        await writeAndWait(life)
        assert.ok((await ageMs()) < archiveDelayMs)
        await steps['start a node without a target'](life)
      },
      { shards: 3 },
    ),

  'no shard is forced beside nodes that refuse the command, or hold their leases': () =>
    withLife(async ({ primary: site }) => {
      const refused = site.connect('a secret that no node has')
      const client = site.connect()
      const call = client.peers.call.bind(client.peers)
      const options = { peers: [], acceptDataLoss: true }
      client.peers.call = (peer, ...rest) =>
        peer.host === 'a1' ? call(peer, ...rest) : refused.peers.call(peer, ...rest)
      await assert.rejects(recoverCluster(client, options), { code: 'cluster.node_alive', message: /secrets differ/ })
      client.peers.call = (peer, ...rest) => call(peer.host === 'a1' ? peer : site.addresses.at(-1)!, ...rest)
      await assert.rejects(recoverCluster(client, options), { code: 'cluster.node_alive', message: /holds its lease/ })
    }),

  'a recovery names the better copy of a standby, which keeps it': () =>
    withLife(async (life) => {
      const site = life.primary
      const standby = await startStandby(life)
      life.bucket.refused = /^shard/
      await writeAndWait(life, second)
      const { publishedRevision } = site.machines[0].running!.node.replica(0).store
      await loseShard(life)
      const plans: ForcedPlan[] = []
      const onForced = (offered: readonly ForcedPlan[]): number => plans.push(...offered)
      const options = { peers: [], acceptDataLoss: true, sources: new Map([[0, 'backup' as const]]), onForced }
      await recoverCluster(site.connect(), options)
      assert.ok(site.cluster.leaderOf(0), 'the shard serves when the command returns')
      assert.deepEqual(plans[0].standby, { node: 'b1', revision: publishedRevision })
      assert.equal((await recoverCluster(site.connect(), options))[0].action, 'unchanged')
      const [{ disk, path }] = standby.machines
      const isKept = (): boolean => disk.list(`${path}/replicas`).some((name) => name.startsWith('0.kept-'))
      assert.ok(await life.until(isKept), 'the standby keeps its copy')
    }, alone),

  'a standby keeps its data rather than follow a restored primary': () =>
    withLife(async (life) => {
      const { addresses } = life.primary
      const standby = await startStandby(life)
      await writeAndWait(life, second)
      const revision = (): number => standby.machines[0].running!.node.replica(0).store.publishedRevision
      const before = revision()
      life.standby = undefined
      await loseAll(life)
      Object.assign(addresses, life.primary.addresses)
      assert.ok(await life.until(() => life.world.trace.some((line) => line.includes('has other data'))))
      assert.equal(revision(), before)
    }, alone),

  'a promotion after closed connections starts a history, unless the operator vouches': async () => {
    for (const sameHistory of [false, true]) {
      await withLife(async (life) => {
        const standby = await startStandby(life)
        await life.clock.sleep(second)
        kill(life.primary)
        const { startsHistory } = await promoteRegion(standby.connect(), { sameHistory })
        assert.equal(startsHistory, !sameHistory, 'whether a history starts')
      }, alone)
    }
  },

  'a promotion without proof keeps the positions up to its cut, and voids the later ones': () =>
    withLife(
      async (life) => {
        const site = life.primary
        const standby = await startStandby(life)
        await writeAndWait(life, 2 * second)
        const received = [...life.clients.model.writes]
        const before = storeOf(site).publishedRevision
        const etcdBefore = storeOf(site, etcdShard).publishedRevision
        const [machine] = site.machines
        kill(site)
        closeLink(site)
        site.switchOn(machine)
        await life.clock.sleep(8 * second)
        await life.clients.write(24)
        await promoteAndAudit(life, standby)
        const { router } = standby.machines[0].running!.host
        for (const { receipt, workload } of received) {
          if (workload !== 'redis') await receipt?.resume?.({ router } as Connection)
        }
        assert.ok(
          (
            await storeOf(standby)
              .watch({ from: before + 1 })
              .next()
          ).value.revision >
            10 ** 9,
        )
        const eventsFrom = async (from: number) =>
          (
            await router.call<EventPage>(etcdShard, 'etcd', {
              operation: 'events',
              request: { from },
              caller: 'server',
            })
          ).value
        assert.ok((await eventsFrom(etcdBefore + 1)).events.length > 0)
        assert.ok((await eventsFrom(etcdBefore + 5)).compactRevision! > 10 ** 9)
      },
      { ...alone, workloads: [changes, etcd, orders, redis] },
    ),

  'a primary that starts again unseen leaves its revisions to the standby': () =>
    withLife(
      async (life) => {
        const site = life.primary
        const standby = await startStandby(life)
        for (const isSeen of [true, false]) {
          await writeAndWait(life, 2 * second)
          assert.ok(storeOf(site).publishedRevision < 10 ** 9, 'a restart that the standby sees skips nothing')
          const { machines } = site
          for (const machine of machines) await machine.stop()
          if (!isSeen) closeLink(site)
          if (!isSeen) life.bucket.refused = /manifests/
          for (const machine of machines) site.switchOn(machine)
          await life.until(() => site.cluster.leaderOf(0) !== undefined)
        }
        await failOver(life, 0)
        await life.clients.write(16)
        const { publishedRevision } = storeOf(site)
        await life.clock.sleep(archiveDelayMs)
        assert.ok((await verify(life)).points[0].revision >= publishedRevision, 'the archive goes on')
        life.bucket.refused = undefined
        await promoteAndAudit(life, standby)
      },
      { workloads: [orders] },
    ),

  'two restores of one backup share no position': () =>
    withLife(async (life) => void (await steps['restore twice'](life)), { ...alone, workloads: [changes] }),

  'a restored sender repeats no message': () =>
    withLife(
      async (life) => {
        const { primary: site, clients, clock } = life
        const receiver = site.cluster.leaderOf(1)!
        site.switchOff(receiver)
        await clients.write(32)
        await clock.sleep(archiveDelayMs)
        life.bucket.refused = /^shard-000/
        site.switchOn(receiver)
        await clock.sleep(50 * second)
        await loseShard(life)
        await recover(life, site)
        await clock.sleep(5 * second)
        await settle(life)
      },
      { nodes: 2, replicas: 1, shards: 2, workloads: [actors] },
    ),

  'a restored order store keeps its events, and archives each execution once': () =>
    withLife(
      async (life) => {
        await life.clients.write(16)
        await backUp(life)
        life.bucket.refused = /^shard/
        await life.clients.write(16)
        await settle(life)
        await loseAll(life)
        await writeAndWait(life, 2 * second)
        await settle(life)
      },
      { ...alone, workloads: [orders] },
    ),
} satisfies Record<string, () => Promise<void>>
