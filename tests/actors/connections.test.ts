/** Connections on a simulated cluster: through a failover, a split and the death of their gateways. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ActorGateway, actorService, defineActor, Registry } from '@orbitkv/actors'
import { requestSplit } from '@orbitkv/cluster'
import { type Machine, SimulatedCluster } from '@orbitkv/simulation'

const Room = defineActor({
  name: 'room',
  state: (): string[] => [],
  authenticate: ({ credentials = 'nobody' }) => credentials,
  onConnect: (ctx) => ctx.state.push(`+${ctx.caller}`),
  onDisconnect: (ctx) => ctx.state.push(`-${ctx.caller}`),
  methods: {
    greet(ctx) {
      for (const { id, caller } of ctx.connections()) ctx.emit('hello', caller, { to: id })
    },
    log: (ctx) => ctx.state.join(' '),
  },
})
const registry = new Registry([Room])
const on = ({ running }: Machine) => new ActorGateway(running!.host.router, registry)

/** What a client does: it names its connection by a secret, and can present that to any gateway. */
async function attach(machine: Machine, id: string, name: string) {
  const stream = new AbortController()
  const steps = on(machine).events(Room, id, undefined, stream.signal, {
    credentials: name,
    connection: `secret of ${name}`,
  })
  await steps.next()
  async function nextEvent(): Promise<unknown> {
    for (;;) {
      const { event } = (await steps.next()).value
      if (event !== undefined) return event.data
    }
  }
  return { nextEvent, drop: () => stream.abort() }
}

function newCluster(): SimulatedCluster {
  return new SimulatedCluster({
    seed: 1,
    nodes: 3,
    shards: 1,
    services: [actorService({ registry, idleTimeout: 2000 })],
  })
}

test('a connection outlasts its leader and its gateway if the client comes back, and otherwise ends once', async () => {
  const cluster = newCluster()
  await cluster.run(async () => {
    await cluster.untilHealthy()
    const leader = cluster.leaderOf(0)!
    const [stable, other] = cluster.machines.filter((machine) => machine !== leader)
    const room = on(stable).get(Room, 'a')
    const stays = await attach(stable, 'a', 'stays')
    await attach(leader, 'a', 'moves')
    await attach(leader, 'a', 'vanishes')
    leader.crash()
    const moves = await attach(other, 'a', 'moves')
    await cluster.clock.sleep(20_000)
    assert.equal(await room.log(), '+stays +moves +vanishes -vanishes')
    await room.greet()
    assert.deepEqual([await stays.nextEvent(), await moves.nextEvent()], ['stays', 'moves'])

    // The old gateway notices the loss only after the client has moved on.
    const movesAgain = await attach(stable, 'a', 'moves')
    moves.drop()
    stays.drop()
    await cluster.clock.sleep(5000)
    assert.equal(await room.log(), '+stays +moves +vanishes -vanishes -stays')
    movesAgain.drop()
  })
})

test('a gateway that is cut off loses its connections, and ends their streams so that the clients reconnect', async () => {
  const cluster = newCluster()
  await cluster.run(async () => {
    await cluster.untilHealthy()
    const leader = cluster.leaderOf(0)!
    const gateway = cluster.machines.find((machine) => machine !== leader)!
    const ann = await attach(gateway, 'a', 'ann')
    cluster.isolate(gateway)
    await assert.rejects(ann.nextEvent(), { code: /^(actors.not_connected|routing\.)/ })
    await cluster.clock.sleep(10_000)
    const again = await attach(leader, 'a', 'ann')
    assert.equal(await on(leader).get(Room, 'a').log(), '+ann -ann +ann')
    again.drop()
  })
})

test('connections follow their actors through a split', async () => {
  const cluster = newCluster()
  await cluster.run(async () => {
    await cluster.untilHealthy()
    const [gateway] = cluster.machines
    const ids = ['a', 'b', 'c', 'd']
    const clients = []
    for (const id of ids) clients.push(await attach(gateway, id, 'ann'))
    await requestSplit(cluster.admin, { parent: 0, first: 8192 })
    await cluster.clock.sleep(25_000)
    const shards = await Promise.all(ids.map(async (id) => (await on(gateway).inspect(Room, id)).shard))
    assert.equal(new Set(shards).size, 2)
    for (const id of ids) await on(gateway).get(Room, id).greet()
    for (const client of clients) {
      assert.equal(await client.nextEvent(), 'ann')
      client.drop()
    }
    await cluster.clock.sleep(5000)
    for (const id of ids) assert.equal(await on(gateway).get(Room, id).log(), '+ann -ann')
  })
})
