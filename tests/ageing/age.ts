/** Ages a simulated deployment. It takes a census after one period of churn, and another after ten. */

import assert from 'node:assert/strict'
import { hour, KiB, second } from '@orbitkv/base'
import { SimulatedCluster } from '@orbitkv/simulation'
import { type Census, takeCensus } from './census.ts'
import { churn, overwrite, populate } from './churn.ts'
import type { Deploy } from './deployments.ts'
import { type Backend, backupSettings, Products } from './products.ts'

export interface AgeOptions {
  readonly seed: number
  readonly backend: Backend
  readonly deploy: Deploy
  readonly roundsPerPeriod: number
  /** Overwrites without other load, which follow the churn. Only they leave small files that never get garbage. */
  readonly overwritesPerPeriod: number
}

const periods = 10
const overwriteBytes = 12 * KiB
const roundMs = 200
const overwriteMs = 2 * second
/** Longer than any retention of the churn, but far shorter than the month for which a message may be repeated. */
const retentionMs = 2 * hour
const settleMs = 8 * second

export async function age({
  seed,
  backend,
  deploy,
  roundsPerPeriod,
  overwritesPerPeriod,
}: AgeOptions): Promise<[Census, Census]> {
  const world = new SimulatedCluster({ seed, services: [], nodes: 0 })
  const { clock } = world
  const products = new Products(backend, world.random)
  const deployment = await world.run(() => deploy(world, products))
  const redis = await world.run(deployment.connectRedis)
  const clients = products.clients(deployment.servers()[0].host.router, clock, redis)
  let rounds = 0

  async function live(period: number): Promise<void> {
    while (rounds < (period + 1) * roundsPerPeriod) {
      const round = { number: ++rounds, overwriteBytes }
      await world.run(() => Promise.all([churn(clients, round), clock.sleep(roundMs)]))
    }
    await world.run(() => deployment.operate(period))
  }

  async function rest(periodsLived: number): Promise<Census> {
    // Actors acknowledge their last calls only after the next log archive.
    await clock.sleep(settleMs + backupSettings.archiveEvery)
    assert.equal(await clients.finishedJobs(), rounds)
    clock.stepWall(retentionMs)
    for (let number = 1; number <= periodsLived * overwritesPerPeriod; number++) {
      await overwrite(clients, { number, overwriteBytes })
      await clock.sleep(overwriteMs)
    }
    await clock.sleep(settleMs)
    return takeCensus(deployment, products, clock)
  }

  await world.run(() => populate(clients))
  await live(0)
  const young = await world.run(() => rest(1))
  for (let period = 1; period < periods; period++) await live(period)
  return [young, await world.run(() => rest(periods))]
}
