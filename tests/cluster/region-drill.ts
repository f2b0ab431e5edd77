/**
 * A region failover on real processes: bank transfers run against a primary whose standby is 50 ms away, the primary is
 * killed, and the standby is promoted. Run directly, it prints lag, RPO and RTO for two clusters of three nodes.
 */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type AddressInfo, createConnection, createServer, type Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '@orbitkv/client'
import { regionStatus } from '@orbitkv/regions'
import { orbit } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { secret, TestCluster } from './harness.ts'

interface Scope {
  after(cleanup: () => Promise<void>): void
}

const transfersMin = 20
const sampleGapMs = 40
const pollMs = 20
const accounts = Array.from({ length: 8 }, (_, index) => `account:${index}`)
const text = (bytes: Uint8Array | undefined): string => Buffer.from(bytes ?? []).toString()

/** A proxy that delays each direction. */
async function distantPort(scope: Scope, port: number, delayMs: number): Promise<number> {
  const forward = (from: Socket, to: Socket): void => {
    from.setNoDelay().on('error', () => {})
    from.on('data', (bytes) => setTimeout(() => to.write(bytes), delayMs))
    from.on('close', () => setTimeout(() => to.destroy(), delayMs))
  }
  const server = createServer((client) => {
    const target = createConnection(port, '127.0.0.1')
    forward(client, target)
    forward(target, client)
  }).listen(0, '127.0.0.1')
  await once(server, 'listening')
  scope.after(async () => void server.close())
  return (server.address() as AddressInfo).port
}

export async function startRegions(
  scope: Scope,
  size: number,
  delayMs: number,
  primaryEnv: Record<string, string> = {},
) {
  const primary = await new TestCluster(scope, { size, env: { ORBIT_CLUSTER_SHARDS: '3', ...primaryEnv } }).start()
  const ports = await Promise.all(primary.nodes.map(({ ports: { peer } }) => distantPort(scope, peer, delayMs)))
  const env = { ORBIT_REGION_PRIMARY: ports.map((port) => `127.0.0.1:${port}`).join(',') }
  const standby = new TestCluster(scope, { size, env })
  await standby.startCoordinator()
  for (let index = 0; index < size; index++) await standby.addNode()
  await Promise.all(standby.nodes.map((node) => node.start()))
  const admin = await standby.admin()
  await eventually(async () => (await regionStatus(admin)).shards.every(({ state }) => state === 'following'))
  const command = (...args: string[]) =>
    orbit(['region', ...args], {
      env: { ORBIT_CLUSTER_COORDINATOR: standby.etcd.urls[0], ORBIT_CLUSTER_SECRET: secret },
    })
  return { primary, standby, command }
}

type Regions = Awaited<ReturnType<typeof startRegions>>

/**
 * Runs transfers until `during` ends, then fails over. Each transfer also writes `transfer:N`. Fails unless the promoted region
 * has whole transfers only. Lag is the time from the acknowledgement of a transfer until a reader in the standby sees it.
 */
export async function failOver({ primary, standby, command }: Regions, during: () => Promise<unknown>) {
  const writer = await connect(primary.nodes[0].url, { timeout: 20_000 })
  const acknowledgedAt: number[] = []
  const transfer = (id: number): Promise<void> =>
    writer.transact(async (tx) => {
      const [from, to] = [accounts[id % accounts.length], accounts[(3 * id + 1) % accounts.length]]
      for (const [key, amount] of [
        [from, -id],
        [to, id],
      ] as const)
        tx.put(key, String(Number(text(await tx.get(key))) + amount))
      tx.put(`transfer:${id}`, `${from} ${to}`)
    })
  const reader = await connect(standby.nodes[0].url, { timeout: 60_000 })
  const lagOf = async (id: number): Promise<number> => {
    while (!(await reader.has(`transfer:${id}`, { consistency: 'eventual' }))) await sleep(pollMs)
    return performance.now() - acknowledgedAt[id]
  }
  // A sample does not wait for earlier ones, so a stall counts for as many as start during it.
  const samples: Promise<number>[] = []
  let nextSampleMs = 0
  let isKilled = false
  const load = (async () => {
    for (let id = 0; !isKilled; id++) {
      acknowledgedAt[id] = await transfer(id).then(() => performance.now())
      if (acknowledgedAt[id] < nextSampleMs) continue
      nextSampleMs = acknowledgedAt[id] + sampleGapMs
      samples.push(lagOf(id))
    }
  })().catch((error: unknown) => assert.ok(isKilled, error as Error))
  await Promise.race([load, eventually(() => acknowledgedAt.length >= transfersMin).then(during)])
  nextSampleMs = Number.POSITIVE_INFINITY
  const lagsMs = await Promise.all(samples)
  // A kill just after a sample has arrived would meet the standby at its best.
  await sleep(500 * Math.random())
  isKilled = true
  const killedAt = performance.now()
  await Promise.all(primary.nodes.map((node) => node.kill()))
  const promotion = await command('promote', '--json')
  assert.equal(promotion.code, 0, promotion.stdout + promotion.stderr)
  await reader.put('after', 'promotion')
  const rtoMs = performance.now() - killedAt
  await writer.close()
  await load

  const balances = new Map(accounts.map((key) => [key, 0]))
  const lost: number[] = []
  // One more may have committed unacknowledged, and a transfer can outlive an earlier one on other shards.
  for (let id = 0; id <= acknowledgedAt.length; id++) {
    const [from, to] = text(await reader.get(`transfer:${id}`)).split(' ')
    if (to !== undefined) balances.set(from, balances.get(from)! - id).set(to, balances.get(to)! + id)
    else if (id < acknowledgedAt.length) lost.push(id)
  }
  for (const [key, balance] of balances) assert.equal(Number(text(await reader.get(key))), balance, key)
  await reader.close()
  const rpoMs = lost.length === 0 ? 0 : Math.max(0, killedAt - acknowledgedAt[lost[0]])
  return { acknowledged: acknowledgedAt.length, lost, lagsMs, rpoMs, rtoMs, promotion: promotion.stdout }
}

if (import.meta.main) {
  const cleanups: (() => Promise<void>)[] = []
  try {
    const regions = await startRegions({ after: (cleanup) => cleanups.push(cleanup) }, 3, 50)
    const loadMs = Number(process.argv[2] ?? 40) * 1000
    const { acknowledged, lost, lagsMs, rpoMs, rtoMs } = await failOver(regions, () => sleep(loadMs))
    lagsMs.sort((a, b) => a - b)
    const at = (share: number): number => lagsMs[Math.ceil(share * lagsMs.length) - 1]
    const lag = { lagSamples: lagsMs.length, lagMsP50: at(0.5), lagMsP99: at(0.99), lagMsMax: at(1) }
    console.log({ acknowledged, lost: lost.length, rpoMs, rtoMs, ...lag })
  } finally {
    for (const cleanup of cleanups) await cleanup()
  }
}
