/** The server and the cluster on which life.ts runs. */

import assert from 'node:assert/strict'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { type Started, startInProcess } from '@orbitkv/node/in-process'
import { regionStatus } from '@orbitkv/regions'
import { TestCluster } from '../cluster/harness.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { asAdmin, type Deployment, type Endpoints } from './life.ts'

const settingsFor = (file: string, backups: string) => ({
  ORBIT_REDIS_ACL_FILE: file,
  ORBIT_ACCESS_LOGIN_FAILURES_MAX: '0',
  ORBIT_BACKUP_TARGET: backups,
})

function backUp({ redis }: Endpoints) {
  return orbitOk(['backup', '--url', `redis://admin@127.0.0.1:${redis}`], { env: { ORBIT_REDIS_PASSWORD: 'admin' } })
}

/** It runs in this process, because a start then takes milliseconds. */
export function singleServer(t: TestContext, workers: number): Deployment {
  const folder = temporaryFolder(t).path
  const file = join(folder, 'users.acl')
  const endpoints: Endpoints[] = []
  let generation = 0
  let server: Started | undefined
  const data = () => join(folder, `data-${generation}`)
  const backups = () => join(folder, `backups-${generation}`)
  const start = async () => {
    const [redis, http, etcd] = [await freePort(3), await freePort(), await freePort()]
    const flags = [`--data=${data()}`, `--redis-port=${redis}`, `--http-port=${http}`, `--etcd-port=${etcd}`]
    const env = { ...settingsFor(file, backups()), ORBIT_MONITORING_ENABLED: 'false' }
    server = startInProcess(['serve', ...flags, `--workers=${workers}`], { folder, env })
    await server.says(/info +ready/)
    endpoints[0] = { redis, http: `http://127.0.0.1:${http}`, etcd: `http://127.0.0.1:${etcd}` }
  }
  const restart = async (meanwhile: () => unknown) => {
    await stop()
    await meanwhile()
    await start()
  }
  const stop = async () => {
    server?.interrupt()
    await server?.finished
  }
  const restore = async () => {
    const from = backups()
    await backUp(endpoints[0])
    generation++
    await restart(() => orbitOk(['restore', '--from', from, '--data', data()]))
  }
  return { file, endpoints, start, stop, restart, events: { restore } }
}

export function threeNodes(t: TestContext): Deployment {
  const folder = temporaryFolder(t).path
  const file = join(folder, 'users.acl')
  const endpoints: Endpoints[] = []
  let generation = 0
  let cluster: TestCluster
  const backups = () => join(folder, `backups-${generation}`)
  const create = async (more: Record<string, string> = {}) => {
    const created = new TestCluster(t, { env: { ...settingsFor(file, backups()), ORBIT_CLUSTER_SHARDS: '2', ...more } })
    await created.startCoordinator()
    for (let index = 0; index < 3; index++) await created.addNode({ env: { ORBIT_ETCD_PORT: `${await freePort()}` } })
    return created
  }
  const open = (nodes = cluster.nodes) => {
    const all = nodes.map(({ ports, url, env }) => ({
      redis: ports.redis,
      http: url,
      etcd: `http://127.0.0.1:${env.ORBIT_ETCD_PORT}`,
    }))
    endpoints.splice(0, endpoints.length, ...all)
  }
  const startAll = (of: TestCluster) => Promise.all(of.nodes.map((node) => node.start()))
  const serve = async () => {
    await startAll(cluster)
    await cluster.untilHealthy()
    open()
  }
  const events = {
    async failover(meanwhile: () => Promise<void>) {
      const leader = await cluster.leaderOf(0)
      await leader.kill()
      open(cluster.nodes.filter((node) => node !== leader))
      await meanwhile()
      await leader.start()
      await cluster.untilHealthy()
      open()
    },
    async restore() {
      const from = backups()
      await backUp(endpoints[0])
      await cluster.close()
      generation++
      cluster = await create()
      const restoreOn = ({ id, data, ports, env }: TestCluster['nodes'][number]) => {
        const flags = [`--data=${data}`, `--node-id=${id}`, '--cluster-size=3', `--cluster-port=${ports.peer}`]
        return orbitOk(['restore', '--cluster', '--from', from, ...flags], { env })
      }
      await Promise.all(cluster.nodes.map(restoreOn))
      await serve()
    },
    async promotion(meanwhile: () => Promise<void>) {
      generation++
      const primary = cluster.nodes.map(({ ports }) => `127.0.0.1:${ports.peer}`).join()
      const standby = await create({ ORBIT_REGION_PRIMARY: primary })
      await startAll(standby)
      const admin = await standby.admin()
      await eventually(async () => (await regionStatus(admin)).shards.every(({ state }) => state === 'following'))
      await meanwhile()
      const users = await asAdmin(endpoints[0], 'ACL', 'LIST')
      for (const { ports } of standby.nodes)
        await eventually(async () => assert.deepEqual(await asAdmin(ports, 'ACL', 'LIST'), users) ?? true)
      await cluster.close()
      cluster = standby
      const { stdout } = await eventually(() => orbitOk(['region', 'promote'], { env: standby.nodes[0].env }))
      await cluster.untilHealthy()
      open()
      return /may have been lost/.test(stdout) && !/saw no loss/.test(stdout) ? 'may lose writes' : 'loses nothing'
    },
  }
  return {
    file,
    endpoints,
    events,
    async start() {
      cluster = await create()
      await serve()
    },
    stop: () => cluster.close(),
    async restart(edit) {
      await Promise.all(cluster.nodes.map((node) => node.kill()))
      edit()
      await serve()
    },
  }
}
