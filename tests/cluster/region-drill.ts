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
import { orbit } from '../cli/orbit.ts'
import { eventually, secret, TestCluster } from './harness.ts'

interface Scope {
  after(cleanup: () => Promise<void>): void
}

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

export async function startRegions(scope: Scope, size: number, delayMs: number) {
  const primary = await new TestCluster(scope, { size, env: { ORBIT_CLUSTER_SHARDS: '3' } }).start()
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

/** Each transfer also writes `transfer:N`. Fails unless the promoted region has whole transfers only. */
export async function failOver({ primary, standby, command }: Regions, transfersMin: number, loadMs: number) {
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
  let isKilled = false
  const load = (async () => {
    for (let id = 0; !isKilled; id++) acknowledgedAt[id] = await transfer(id).then(() => performance.now())
  })().catch((error: unknown) => assert.ok(isKilled, error as Error))

  const reader = await connect(standby.nodes[0].url, { timeout: 60_000 })
  const lagsMs: number[] = []
  // From the acknowledgement of a transfer until a reader in the standby sees it.
  for (const endMs = performance.now() + loadMs; performance.now() < endMs || acknowledgedAt.length < transfersMin; ) {
    const id = (await eventually(() => acknowledgedAt.length)) - 1
    while (!(await reader.has(`transfer:${id}`, { consistency: 'eventual' }))) await sleep(10)
    lagsMs.push(performance.now() - acknowledgedAt[id])
    await sleep(10)
  }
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
  let survived = 0
  for (; await reader.has(`transfer:${survived}`); survived++) {
    const [from, to] = text(await reader.get(`transfer:${survived}`)).split(' ')
    balances.set(from, balances.get(from)! - survived).set(to, balances.get(to)! + survived)
  }
  for (const [key, balance] of balances) assert.equal(Number(text(await reader.get(key))), balance, key)
  await reader.close()
  const lost = acknowledgedAt.slice(survived)
  const rpoMs = lost.length === 0 ? 0 : killedAt - lost[0]
  return { acknowledged: acknowledgedAt.length, survived, lagsMs, rpoMs, rtoMs, promotion: promotion.stdout }
}

if (import.meta.main) {
  const cleanups: (() => Promise<void>)[] = []
  try {
    const regions = await startRegions({ after: (cleanup) => cleanups.push(cleanup) }, 3, 50)
    const { lagsMs, promotion: _, ...result } = await failOver(regions, 100, Number(process.argv[2] ?? 40) * 1000)
    lagsMs.sort((a, b) => a - b)
    const at = (share: number): number => lagsMs[Math.ceil(share * lagsMs.length) - 1]
    console.log({ ...result, lagSamples: lagsMs.length, lagMsP50: at(0.5), lagMsP99: at(0.99) })
  } finally {
    for (const cleanup of cleanups) await cleanup()
  }
}
