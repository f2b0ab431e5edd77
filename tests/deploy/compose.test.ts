/** The compose file's services as real processes: the cluster forms, and Prometheus answers every dashboard query. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { condaProgram } from '../../tools/conda.mjs'
import { onPath } from '../../tools/debian.mjs'
import { missingEtcd } from '../cluster/harness.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { Containers, type Env, image, notLinux } from './containers.ts'

interface Service {
  entrypoint: string[] | null
  environment?: Env
  volumes: { type: string; source: string; target: string }[]
  healthcheck: { test: string[] }
}

const compose = condaProgram('docker-compose')
const skip =
  notLinux ||
  missingEtcd ||
  (!compose && 'docker-compose is not installed (conda-forge)') ||
  (!onPath('prometheus') && 'prometheus is not installed (Debian: prometheus)')
const dashboard = JSON.parse(readFileSync(join(root, 'deploy/helm/orbitkv/files/dashboard.json'), 'utf8'))

function composeServices(env: Env, ...flags: string[]): Record<string, Service> {
  const args = ['--file', join(root, 'deploy/compose/compose.yaml'), ...flags, 'config', '--format', 'json']
  return JSON.parse(execFileSync(compose!, args, { env, encoding: 'utf8', stdio: 'pipe' })).services
}

test('compose refuses to start without a password', { skip }, () => {
  assert.throws(() => composeServices({ CLUSTER_SECRET: 'x', ETCD_PASSWORD: 'x' }), /set PASSWORD/)
})

test('one service builds the image', { skip }, () => {
  const services = Object.values(composeServices({ PASSWORD: 'x', CLUSTER_SECRET: 'x', ETCD_PASSWORD: 'x' }))
  assert.equal(services.filter((service) => 'build' in service).length, 1)
})

test("the backup's keys come from the shell, unless an operator's env_file has them", { skip }, (t) => {
  const env = { PASSWORD: 'x', CLUSTER_SECRET: 'x', ETCD_PASSWORD: 'x' }
  const keysOf = ({ 'node-1': { environment } }: Record<string, Service>) => [
    environment?.ORBIT_BACKUP_KEY,
    environment?.AWS_ACCESS_KEY_ID,
  ]
  const services = composeServices({ ...env, BACKUP_KEY: 'a $b #"', AWS_ACCESS_KEY_ID: 'c' })
  // `config` prints each dollar sign twice.
  assert.deepEqual(keysOf(services), ['a $$b #"', 'c'])
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'own.env'), 'ORBIT_BACKUP_KEY=d\nAWS_ACCESS_KEY_ID=e\n')
  writeFileSync(join(folder, 'own.yaml'), `services: { node-1: { env_file: "${folder}/own.env" } }`)
  assert.deepEqual(keysOf(composeServices(env, '--file', join(folder, 'own.yaml'))), ['d', 'e'])
})

test('compose forms a cluster, and every dashboard query has data', { skip }, async (t) => {
  const password = 'for tests'
  const folder = temporaryFolder(t).path
  const orders = `instruments.A = { tick = "1", lot = "1" }\narchive.parquet = "${folder}/archive"\n`
  writeFileSync(join(folder, 'orders.toml'), orders)
  const features = {
    ORBIT_ORDERS_FILE: join(folder, 'orders.toml'),
    ORBIT_ACTORS_MODULE: join(root, 'apps/node/src/cli/commands/demo/actors.ts'),
  }
  const services = composeServices({
    BACKUP_TARGET: join(folder, 'backups'),
    PASSWORD: password,
    CLUSTER_SECRET: 'a secret for tests only',
    ETCD_PASSWORD: 'for the coordinator',
  })
  const containers = new Containers(t, Object.keys(services))
  const starting = Object.entries(services).map(([name, { entrypoint, environment, volumes }]) => {
    for (const { source, target } of volumes.filter(({ type }) => type === 'bind')) {
      containers.write(name, target, readFileSync(source, 'utf8').replaceAll('_interval: 15s', '_interval: 250ms'))
    }
    if (name === 'secure-etcd') return undefined
    const env = entrypoint ? {} : { ...image.env, ...environment, ...features }
    return containers.container(name, entrypoint ?? image.command, env, /serves|ready to (serve|receive)/).start()
  })
  await Promise.all(starting)
  // The nodes run already, as they do when a cluster whose etcd was open is upgraded.
  const { entrypoint, environment } = services['secure-etcd']
  for (let run = 0; run < 2; run++) await containers.run('secure-etcd', entrypoint!, environment!)
  const range = { method: 'POST', body: JSON.stringify({ key: btoa('key') }) }
  const refusal = await fetch(`http://${containers.address('etcd')}:2379/v3/kv/range`, range)
  assert.match(await refusal.text(), /user name is empty/)
  const host = containers.address('node-1')
  const [, ...healthCheck] = services['node-1'].healthcheck.test.map((word) => word.replace('127.0.0.1', host))
  await eventually(() => containers.run('node-1', healthCheck, {}).then(() => true))

  const redis = new Redis({ host, port: 7379, password })
  t.after(() => redis.disconnect())
  const post = async (path: string, body: object) => {
    const init = { method: 'POST', headers: { authorization: `Bearer ${password}` }, body: JSON.stringify(body) }
    const reply = await fetch(`http://${host}:8080/v1/${path}`, init)
    assert.equal(reply.status, 200, await reply.text())
  }
  const query = async (expr: string): Promise<number[]> => {
    const search = new URLSearchParams({
      query: expr.replaceAll('$namespace', '').replaceAll('$job', 'orbitkv').replaceAll('$__rate_interval', '1m'),
    })
    const reply = await fetch(`http://${containers.address('prometheus')}:9090/api/v1/query?${search}`)
    const { data } = (await reply.json()) as { data: { result: { value: string[] }[] } }
    return data.result.map(({ value }) => Number(value[1])).filter(Number.isFinite)
  }
  await eventually(async () => {
    for (const key of 'abcdef') await Promise.all([redis.set(key, 'x'), redis.get(key)])
    await post('orders', { instrument: 'A', clientOrderId: 'a', side: 'buy', price: '1', quantity: '1' })
    await post('actors/counter/a/increment', { args: [] })
    for (const { title, targets } of dashboard.panels) {
      for (const { expr } of targets) assert.notDeepEqual(await query(expr), [], `${title}: ${expr}`)
    }
    return (await query('sum(up)'))[0] === 3
  })
  // A scrape that outlasts the short interval fails, and hides its node's series until the next.
  await eventually(async () => (await query('min(orbit_storage_used_bytes)'))[0] > 0)

  const env = { ...image.env, ...services['node-1'].environment }
  const output = await containers.run('node-1', ['orbit', 'actors', 'reload'], env)
  assert.equal(output.match(/: reloaded /g)?.length, 3)
})
