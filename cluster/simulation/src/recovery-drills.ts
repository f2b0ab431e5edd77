/** Fixed schedules of damaged disks, full disks and broken links, with what the manual promises for each. */

import assert from 'node:assert/strict'
import { recoverCluster } from '@orbitkv/cluster'
import { checkpointPath, entriesOf, readWhole, shardDirectoryOf } from '@orbitkv/log'
import type { CallOptions } from '@orbitkv/routing'
import { storedBatches, storePath } from './bit-flips.ts'
import { SimulatedCluster, type SimulationOptions } from './cluster.ts'
import type { Machine } from './machine.ts'
import { registerService } from './registers.ts'
import { electAmong } from './sudden-election.ts'

/** A drill starts from three healthy replicas whose key holds `first`. */
type Drill = (cluster: SimulatedCluster, leader: Machine, a: Machine, b: Machine) => Promise<void>

export const recoveryDrills: Readonly<Record<string, Drill>> = {
  async 'a damaged tail does not decide an election, even after a restart has cut it'(cluster, leader, a, b) {
    const identities = cluster.machines.map(identityOf)
    b.crash()
    await put(leader, 'second')
    kill(leader, a)
    flipText(a, 'second')
    a.start()
    await cluster.clock.sleep(1000)
    kill(a)
    start(a, b)
    await assert.rejects(get(b), { code: 'routing.unavailable' })
    leader.start()
    await expectRecovered(cluster, 'second')
    assert.deepEqual(cluster.machines.map(identityOf), identities)
  },

  async 'every tail is torn, and the shard starts once all have answered'(cluster) {
    kill(...cluster.machines)
    for (const machine of cluster.machines) tearTail(machine)
    cluster.heal()
    await expectRecovered(cluster, 'first')
  },

  async 'a torn follower and its former leader need no third replica'(cluster, leader, a, b) {
    kill(a, b)
    tearTail(a)
    await cluster.clock.sleep(3000)
    a.start()
    assert.equal(await get(leader), 'first')
  },

  async 'a torn follower that has caught up counts again'(cluster, leader, a, b) {
    kill(a)
    tearTail(a)
    a.start()
    await cluster.untilHealthy()
    kill(leader)
    assert.equal(await get(b), 'first')
  },

  async 'a hole before the only good copy of a batch is filled, not cut'(cluster, leader, a, b) {
    b.crash()
    leader.diskDelayMsMax = a.diskDelayMsMax = 300
    await Promise.all([put(leader, 'one of two'), cluster.clock.sleep(1).then(() => put(leader, 'second'))])
    // Commit marks are not synced, so after the power cut nothing shows that the damaged batch had committed.
    for (const machine of [leader, a]) machine.crash('drop-all')
    flipText(a, 'one of two')
    flipText(leader, 'second')
    cluster.heal()
    await expectRecovered(cluster, 'second')
  },

  async 'one batch is damaged twice on an idle shard, and put together from both'(cluster, leader, a, b) {
    b.crash()
    await put(leader, 'just before')
    await put(leader, 'second')
    await cluster.clock.sleep(1000)
    kill(leader, a)
    flipText(a, 'second')
    const { path, offset } = storedBatches(leader, 0).at(-1)!
    leader.disk.flipBit(path, offset + 32, 0)
    cluster.heal()
    await expectRecovered(cluster, 'second')
  },

  async 'one bit on each replica is repaired in place'(cluster, leader) {
    const { machines } = cluster
    const identities = machines.map(identityOf)
    for (const { name } of machines) await put(leader, `damaged on ${name}`, { acknowledgement: 'all' }, name)
    await put(leader, 'second', { acknowledgement: 'all' })
    kill(...machines)
    for (const machine of machines) flipText(machine, `damaged on ${machine.name}`)
    cluster.heal()
    await expectRecovered(cluster, 'second')
    for (const { name } of machines) assert.equal(await get(leader, name), `damaged on ${name}`)
    assert.deepEqual(machines.map(identityOf), identities)
    assert.equal(logged(cluster, 'sending a snapshot'), 0)
  },

  async 'the only replica with sound compacted data has lost the first block of its log'(cluster, leader, a, b) {
    for (const machine of cluster.machines) await compact(machine)
    await put(leader, 'fills the block'.padEnd(5000), { acknowledgement: 'all' })
    await put(leader, 'second', { acknowledgement: 'all' })
    kill(leader, a, b)
    for (const machine of [leader, b]) machine.spoil(sortedPath(machine), 0)
    spoilHeader(a)
    cluster.heal()
    await expectRecovered(cluster, 'second')
  },

  async 'a lost header hides the only good copy of a batch, and the election waits for it'(cluster, leader, a, b) {
    await compact(a)
    await put(leader, 'fills the block'.padEnd(5000), { acknowledgement: 'all' })
    kill(b)
    await put(leader, 'second')
    for (const machine of [leader, a]) machine.crash('drop-all')
    flipText(leader, 'second')
    spoilHeader(a)
    // It can vote, but cannot fetch what its repair needs.
    for (const other of [leader, b]) cluster.firewall(a, other)
    start(leader, a, b)
    await assert.rejects(get(b), { code: 'routing.unavailable' })
    cluster.heal()
    await expectRecovered(cluster, 'second')
  },

  async 'a lost header that no voter can help to restore does not hold up the election'(cluster, leader, a) {
    await compact(leader)
    cluster.isolate(leader)
    for (const value of ['stale1'.padEnd(5000), 'stale2']) await put(leader, value, { acknowledgement: 'one' })
    kill(...cluster.machines)
    spoilHeader(leader)
    tearTail(a)
    cluster.heal()
    await expectRecovered(cluster, 'first')
  },

  async 'a hole is not filled with what another leader wrote there'(cluster, leader, a, b) {
    cluster.isolate(leader)
    for (const value of ['stale1', 'stale2', 'stale3']) await put(leader, value, { acknowledgement: 'one' })
    kill(leader)
    await get(a)
    await put(a, 'second')
    flipText(leader, 'stale2')
    for (const other of [a, b]) cluster.firewall(other, leader)
    for (const machine of cluster.machines) machine.blocked.clear()
    leader.start()
    await cluster.clock.sleep(3000)
    assert.equal(logged(cluster, 'patched the log'), 0)
    cluster.heal()
    await expectRecovered(cluster, 'second')
  },

  async 'the only copy of a batch that never committed is damaged'(cluster, leader, a) {
    cluster.isolate(leader)
    for (const value of ['stale1', 'stale2', 'stale3']) await put(leader, value, { acknowledgement: 'one' })
    kill(...cluster.machines)
    flipText(leader, 'stale1')
    // This tail is torn too, so that the other two replicas cannot decide alone.
    tearTail(a)
    cluster.heal()
    await expectRecovered(cluster, 'first')
    assert.match(leader.disk.list('/data/replicas').join(), /0\.kept-/)
  },

  async 'a snapshot without a log leaves no doubt'(cluster, leader, a, b) {
    kill(a)
    await put(leader, 'second')
    await compact(leader)
    a.start()
    await cluster.untilHealthy()
    assert.equal(logged(cluster, 'sending a snapshot'), 1)
    assert.equal(logged(cluster, 'damaged'), 0)
    kill(leader)
    assert.equal(await get(b), 'second')
  },

  async 'compacted data is damaged, and the replica votes and is sent a snapshot'(cluster, leader, a, b) {
    const identity = identityOf(a)
    await compact(a)
    await put(leader, 'second', { acknowledgement: 'all' })
    kill(leader, a, b)
    flipSorted(a)
    start(a, b)
    assert.equal(await get(b), 'second')
    assert.equal(identityOf(a), identity)
    cluster.heal()
    await expectRecovered(cluster, 'second')
    assert.deepEqual(
      entriesOf(a.disk, '/data/replicas/0').filter((name) => name.startsWith('damaged-')),
      [],
    )
  },

  async 'one bit in the compacted data of each replica is repaired from the others'(cluster, leader, a, b) {
    const { machines, clock } = cluster
    await put(leader, 'created', {}, leader.name)
    for (const { name } of machines) await put(leader, `old on ${name}`, { acknowledgement: 'all' }, name)
    await clock.sleep(500)
    for (const machine of [a, b]) await compact(machine)
    // The others have an older record of the same key and size in their sorted segments, and the right one in their logs.
    await put(leader, `new on ${leader.name}`, { acknowledgement: 'all' }, leader.name)
    await compact(leader)
    kill(...machines)
    flipSorted(leader, `new on ${leader.name}`)
    for (const machine of [a, b]) flipSorted(machine, `old on ${machine.name}`)
    for (const machine of [a, b]) for (const other of machines) cluster.firewall(machine, other)
    start(...machines)
    await clock.sleep(3000)
    assert.equal(logged(cluster, 'patched compacted data'), 1)
    cluster.heal()
    await expectRecovered(cluster, 'first')
    assert.equal(await get(a, leader.name), `new on ${leader.name}`)
  },

  async 'a damaged replica that is ahead passes its log to one that has diverged'(cluster, leader, a, b) {
    await compact(a)
    cluster.isolate(leader)
    await put(leader, 'never committed', { acknowledgement: 'one' })
    kill(leader)
    await get(a)
    await put(a, 'second')
    kill(a, b)
    flipSorted(a)
    for (const machine of cluster.machines) machine.blocked.clear()
    start(a, leader)
    assert.equal(await get(leader), 'second')
    cluster.heal()
    await expectRecovered(cluster, 'second')
  },

  async 'a store that lost its identity is not forgotten, and a forced recovery finds it'(cluster, leader, a, b) {
    b.crash()
    await put(leader, 'just before')
    await put(leader, 'second')
    kill(leader, a)
    flipText(leader, 'second')
    a.disk.flipBit('/data/replicas/0/replica.json', 60, 0)
    cluster.heal()
    await assert.rejects(get(b), { code: 'routing.unavailable' })
    assert.equal((await force(cluster)).node, a.name)
    await expectRecovered(cluster, 'second')
  },

  async 'a record is damaged everywhere, and a forced recovery loses only that'(cluster) {
    const { machines } = cluster
    const [behind, ...others] = machines
    await put(behind, 'doomed', { acknowledgement: 'all' }, 'other key')
    await put(behind, 'later', { acknowledgement: 'all' })
    await cluster.clock.sleep(500)
    kill(behind)
    await get(others[0])
    await put(others[0], 'second')
    kill(...others)
    for (const machine of machines) flipText(machine, 'doomed')
    cluster.heal()
    await assert.rejects(get(behind), { code: 'routing.unavailable' })
    const { losses } = await force(cluster)
    assert.match(losses.join('\n'), /^damaged records in \d+ B at byte \d+ of .*\.log$/)
    await expectRecovered(cluster, 'second')
    assert.equal(await get(behind, 'other key'), '')
    assert.equal(logged(cluster, 'patched the log'), 0, 'the kept copies are as they were')
    for (const { disk } of machines) assert.match(disk.list('/data/replicas').join(), /0\.kept-/)
  },

  async 'a forced recovery is interrupted, and nothing takes its salvaged copy for the original'(cluster, leader, a) {
    await put(leader, 'doomed', { acknowledgement: 'all' })
    await put(leader, 'second', { acknowledgement: 'all' })
    await cluster.clock.sleep(500)
    kill(...cluster.machines)
    for (const machine of cluster.machines) flipText(machine, 'doomed')
    cluster.heal()
    await cluster.clock.sleep(1000)
    await cluster.admin.replicasOf(0)(a.name, 'salvage', { dryRun: false })
    await assert.rejects(get(a), { code: 'routing.unavailable' })
    assert.equal(logged(cluster, 'patched the log'), 0)
    assert.equal((await force(cluster)).node, a.name)
    await expectRecovered(cluster, 'second')
  },

  'a forced recovery starts from the only copy, whose last writes are torn': forceFromHole({ isMarked: false }),

  'a forced recovery starts from the only copy, with a hole below its commit mark': forceFromHole({ isMarked: true }),

  async 'nothing is forced while the nodes wait for a lost record of the cluster'(cluster, leader) {
    const { machines, coordinator } = cluster
    for (const { name } of machines) await put(leader, `damaged on ${name}`, { acknowledgement: 'all' })
    await put(leader, 'second', { acknowledgement: 'all' })
    kill(...machines)
    for (const machine of machines) flipText(machine, `damaged on ${machine.name}`)
    coordinator.remove('cluster/config')
    cluster.heal()
    await cluster.clock.sleep(2000)
    await recoverCluster(cluster.admin, { peers: [], acceptDataLoss: false })
    await expectRecovered(cluster, 'second')
  },

  async 'a restored record lacks the leader, which puts itself back'(cluster, leader) {
    await cluster.admin.metadata.update('shards', 0, (record) => ({ ...record!, leader: undefined }))
    await cluster.clock.sleep(1000)
    await cluster.admin.metadata.refresh()
    assert.equal(cluster.admin.metadata.get('shards', 0)?.leader, identityOf(leader))
  },

  async 'an epoch is issued twice, and the replica that entered the lost election rejoins'(cluster, leader, a, b) {
    const { admin, coordinator } = cluster
    const { revision } = coordinator
    for (const machine of cluster.machines) machine.blocked.add('coordinator')
    await electAmong(cluster, 0, [a])
    const lost = a.running!.node.replica(0).status().fence
    kill(...cluster.machines)
    coordinator.restore(revision)
    for (const machine of cluster.machines) machine.blocked.clear()
    start(leader, b)
    assert.equal(await get(b), 'first')
    await put(b, 'second')
    await admin.metadata.refresh()
    assert.equal(admin.metadata.get('shards', 0)!.epoch, lost.epoch)
    a.start()
    await expectRecovered(cluster, 'second')
  },

  async 'a leader with a full disk gives way until it has room'(cluster, leader, a) {
    leader.setFreeBytes(16 * 1024)
    await expectNewLeader(cluster, leader, a)
    const { log } = cluster.leaderOf(0)!.running!.node.replica(0).store
    const read = log.read.bind(log)
    let offers = 0
    log.read = (after, bytesMax) => {
      offers += Number(after < log.head)
      return read(after, bytesMax)
    }
    await cluster.clock.sleep(4000)
    assert.ok(offers >= 1 && offers <= 3, `what it has no room for was sent ${offers} times in two election timeouts`)
    cluster.heal()
    await cluster.clock.sleep(8000)
    assert.equal(cluster.leaderOf(0)?.name, leader.name)
  },

  async 'most disks are full, and the leader stays to serve reads'(cluster, leader, a) {
    for (const machine of [leader, a]) machine.setFreeBytes(16 * 1024)
    await cluster.clock.sleep(8000)
    assert.equal(cluster.leaderOf(0)?.name, leader.name)
    assert.equal(await get(a), 'first')
  },

  async 'a leader that cannot call its followers is not elected again'(cluster, leader, a, b) {
    for (const other of [a, b]) cluster.firewall(leader, other)
    cluster.network.cut(leader.name)
    // It has the longest log, and is the first to answer.
    a.diskDelayMsMax = b.diskDelayMsMax = 40
    await put(leader, 'never committed', { acknowledgement: 'one' })
    await expectNewLeader(cluster, leader, a)
  },

  async 'a leader that cannot be called gives way'(cluster, leader, a, b) {
    for (const other of [a, b]) cluster.firewall(other, leader)
    await expectNewLeader(cluster, leader, a)
  },

  async 'a node without the coordinator stays a member and follows changes'(cluster, leader, a) {
    const { admin, clock } = cluster
    await admin.metadata.watch()
    let wasDown = false
    admin.metadata.onChange(() => {
      wasDown ||= !admin.isLive(a.name)
    })
    a.blocked.add('coordinator')
    await clock.sleep(10_000)
    assert.equal(wasDown, false)
    assert.equal(a.running!.node.describe().hasCoordinator, false)
    await leader.running!.node.shared.swap('users', 'ada', 0)
    await clock.sleep(500)
    assert.equal(a.running!.node.shared.read('users')?.text, 'ada')
    assert.equal(await a.running!.node.shared.swap('users', 'grace', 1), true)
    cluster.heal()
    await clock.sleep(4000)
    assert.equal(a.running!.node.describe().hasCoordinator, true)
  },
}

export async function runRecoveryDrill(
  name: string,
  { onFailure, ...options }: Pick<SimulationOptions, 'openStore'> & { onFailure?: (trace: string) => void } = {},
): Promise<void> {
  const cluster = new SimulatedCluster({ seed: 1, services: [registerService], ...options })
  try {
    await cluster.run(async () => {
      await cluster.untilHealthy()
      await put(cluster.machines[0], 'first', { acknowledgement: 'all' })
      await cluster.clock.sleep(500)
      const leader = cluster.leaderOf(0)!
      const [a, b] = cluster.machines.filter((machine) => machine !== leader)
      await recoveryDrills[name](cluster, leader, a, b)
    })
  } catch (error) {
    onFailure?.(cluster.trace.slice(-40).join('\n'))
    throw error
  }
}

function put(machine: Machine, value: string, options?: CallOptions, key = 'key'): Promise<unknown> {
  return machine.call(0, registerService.name, { key, value }, options)
}

async function get(machine: Machine, key = 'key'): Promise<unknown> {
  return (await machine.call(0, registerService.name, { key }, { idempotent: true, timeoutMs: 10_000 })).value
}

function kill(...machines: Machine[]): void {
  for (const machine of machines) machine.crash('keep-all')
}

function start(...machines: Machine[]): void {
  for (const machine of machines) machine.start()
}

function identityOf({ running }: Machine): string {
  return running!.node.replica(0).id
}

function logged({ trace }: SimulatedCluster, text: string): number {
  return trace.filter((line) => line.includes(text)).length
}

function compact({ running }: Machine): Promise<unknown> {
  return running!.node.replica(0).store.compact()
}

function flipText(machine: Machine, text: string): void {
  flipIn(machine, storedBatches(machine, 0).at(-1)!.path, text)
}

function flipIn({ disk }: Machine, path: string, text: string): void {
  const offset = Buffer.from(readWhole(disk, path).bytes).lastIndexOf(text)
  assert.ok(offset >= 0, `${path} does not hold ${text}`)
  disk.flipBit(path, offset, 0)
}

function sortedPath(machine: Machine): string {
  const directory = shardDirectoryOf(storePath(machine, 0)!)
  return `${directory}/${machine.disk.list(directory).findLast((name) => name.endsWith('.sorted'))}`
}

/** Damages a record of the sorted segment, and removes the checkpoint so that opening reads it. */
function flipSorted(machine: Machine, text = 'first'): void {
  const { disk } = machine
  flipIn(machine, sortedPath(machine), text)
  const checkpoint = checkpointPath(shardDirectoryOf(storePath(machine, 0)!))
  if (disk.exists(checkpoint)) disk.remove(checkpoint)
}

/** Makes the first block of the last log segment unreadable. */
function spoilHeader(machine: Machine): void {
  machine.spoil(storedBatches(machine, 0).at(-1)!.path, 0)
}

/** Leaves some bytes after the last batch, as a write that a power cut interrupted does. */
function tearTail(machine: Machine): void {
  const { path, offset, bytes } = storedBatches(machine, 0).at(-1)!
  machine.disk.flipBit(path, offset + bytes + 8, 0)
}

async function expectRecovered(cluster: SimulatedCluster, value: string): Promise<void> {
  assert.equal(await get(cluster.machines[0]), value)
  await cluster.verify()
}

/** One election moves the shard, and none follows. */
async function expectNewLeader(cluster: SimulatedCluster, former: Machine, client: Machine): Promise<void> {
  const before = logged(cluster, ': leading')
  await cluster.clock.sleep(20_000)
  assert.notEqual(cluster.leaderOf(0)?.name, former.name)
  assert.equal(logged(cluster, ': leading') - before, 1)
  await put(client, 'second'.padEnd(20_000))
}

function forceFromHole({ isMarked }: { isMarked: boolean }): Drill {
  return async (cluster, leader, a, b) => {
    b.crash()
    leader.diskDelayMsMax = a.diskDelayMsMax = 300
    await Promise.all([put(leader, 'torn'), cluster.clock.sleep(1).then(() => put(leader, 'after the hole'))])
    if (isMarked) await cluster.clock.sleep(1000)
    for (const machine of [leader, a]) machine.crash(isMarked ? 'keep-all' : 'drop-all')
    flipText(a, 'torn')
    a.start()
    await cluster.clock.sleep(1000)
    const { node, losses } = await force(cluster)
    assert.equal(node, a.name)
    assert.match(losses.join(), /which follow a hole at the end of its log/)
    cluster.heal()
    await expectRecovered(cluster, 'first')
  }
}

/** Runs a forced recovery twice: without consent, which only shows the plan, and then with it. */
async function force(cluster: SimulatedCluster): Promise<{ node: string; losses: readonly string[] }> {
  const shown: { node: string; losses: readonly string[] }[] = []
  const options = { peers: [], onForced: (plans: readonly (typeof shown)[number][]) => shown.push(...plans) }
  const files = (): string[][] => cluster.machines.map(({ disk }) => disk.list('/data/replicas/0'))
  const before = files()
  await assert.rejects(recoverCluster(cluster.admin, { ...options, acceptDataLoss: false }), {
    code: 'cluster.majority_lost',
  })
  assert.deepEqual(files(), before)
  cluster.checksInvariants = false
  await recoverCluster(cluster.admin, { ...options, acceptDataLoss: true })
  assert.deepEqual(shown, [shown[0], shown[0]])
  return shown[0]
}
