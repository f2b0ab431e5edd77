/** A replica that is away keeps its outbox, so a receiver must remember those messages until the replica has caught up. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { ActorGateway, actorService, Registry } from '@orbitkv/actors'
import { defineActor } from '@orbitkv/actors/api'
import { minute, second } from '@orbitkv/base'
import { recoverCluster, requestSplit, requestTransfer } from '@orbitkv/cluster'
import type { Router } from '@orbitkv/routing'
import type { Machine } from '@orbitkv/simulation'
import type { Life } from './life.ts'
import { withLife } from './with-life.ts'

const inboxKeyspace = 356
/** These ids belong to shards 0 and 1. */
const senderId = 'A'
const receiverId = 'B'
let delivery = Promise.withResolvers<void>()

const Account = defineActor({
  name: 'account',
  state: () => ({ payments: 0 }),
  methods: {
    pay(ctx): void {
      ctx.send(Account, receiverId).receive()
    },
    async receive(ctx): Promise<void> {
      await delivery.promise
      ctx.state.payments++
    },
    payments: (ctx) => ctx.state.payments,
  },
})
const registry = Registry.fromExports({ Account })

type Scenario = (life: Life, stale: Machine) => Promise<void>

/** Delivers a payment while one replica, which has it in the sender's outbox, is switched off. */
function withStaleReplica(scenario: Scenario, prepare?: (life: Life) => Promise<void>): Promise<void> {
  const shape = { nodes: 3, replicas: 3, shards: 2, services: [actorService({ registry })] }
  return withLife(async (life) => {
    const { primary: site, clock } = life
    await prepare?.(life)
    const stale = site.machines.find((one) => [0, 1].every((shard) => site.cluster.leaderOf(shard) !== one))!
    delivery = Promise.withResolvers()
    await call(life, senderId, 'pay')
    await clock.sleep(second)
    site.switchOff(stale)
    delivery.resolve()
    await clock.sleep(minute)
    assert.equal(await call(life, receiverId, 'payments'), 1)
    await scenario(life, stale)
  }, shape)
}

function call({ primary, clock }: Life, id: string, method: 'pay' | 'payments'): Promise<unknown> {
  const gateway = (router: Router) => new ActorGateway(router, registry, undefined, clock)
  return primary.cluster.leaderOf(0)!.request<unknown>((router) => gateway(router).get(Account, id)[method]())
}

const assertNoRepeat: Scenario = async (life, stale) => {
  const { primary: site, clock } = life
  for (const machine of site.machines) if (machine !== stale) machine.wipe()
  site.switchOn(stale)
  site.cluster.heal()
  await clock.sleep(8 * second)
  await recoverCluster(site.connect(), { peers: [], acceptDataLoss: true, sources: new Map([[1, 'backup']]) })
  await clock.sleep(10 * second)
  assert.equal(await call(life, receiverId, 'payments'), 1)
}

test('a sender that is recovered from a stale replica repeats no message', () => withStaleReplica(assertNoRepeat))

test('it repeats none if a split has restarted its services', () =>
  withStaleReplica(assertNoRepeat, async ({ primary, clock }) => {
    await requestSplit(primary.connect(), { parent: 0, first: 8000 })
    await clock.sleep(10 * second)
  }))

test('it repeats none if its leader has changed meanwhile', () =>
  withStaleReplica(async (life, stale) => {
    const { primary: site, clock } = life
    const next = site.machines.find((one) => one !== stale && one !== site.cluster.leaderOf(0))!
    const client = site.connect()
    await client.metadata.refresh()
    await requestTransfer(client, 0, next.name)
    await clock.sleep(30 * second)
    assert.equal(site.cluster.leaderOf(0), next)
    await assertNoRepeat(life, stale)
  }))

test('the receiver forgets the message once the replica has caught up', () =>
  withStaleReplica(async ({ primary: site, clock }, stale) => {
    const remembered = () => site.cluster.leaderOf(1)!.running!.node.replica(1).store.owner.count(inboxKeyspace)
    assert.equal(remembered(), 1)
    site.switchOn(stale)
    await clock.sleep(40 * second)
    assert.equal(remembered(), 0)
  }))
