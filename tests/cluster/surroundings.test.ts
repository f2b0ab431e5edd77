/**
 * Changes each thing that running nodes depend on.
 *
 * Either the nodes adapt, or the status and an alert name the cause, and the test runs the remedy. Once the status is
 * healthy, the test kills a leader, writes without it, restarts it, and reads all that was ever written.
 */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import fs from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import type { ClusterStatus } from '@orbitkv/cluster'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { Redis } from 'ioredis'
import { assertFires, highest, noPromtool, scrape } from '../monitoring/prometheus.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbit, preferThisProcess } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'
import { missingEtcd, secret, TestCluster, type TestNode } from './harness.ts'

interface Row {
  readonly what: string
  /** If the nodes adapt, it waits until they have. */
  change(): unknown
  readonly problem?: { readonly kind?: string; readonly texts: readonly RegExp[]; remedy(): unknown }
}

preferThisProcess()
const skip = missingEtcd || missingOpenssl() || noPromtool
/** Root would ignore the modes of files. */
const wrapper = process.getuid?.() === 0 ? ['setpriv', '--bounding-set=-dac_override'] : []

test('the surroundings of a cluster change', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  const at = (name: string): string => join(folder, name)
  const [authority, foreign] = [makeAuthority(folder, 'own'), makeAuthority(folder, 'foreign')]
  const admin = authority.issue('root')
  const issue = (use: string, by = authority): void => {
    const { certificateFile, keyFile } = by.issue(use)
    fs.renameSync(keyFile, at(`${use}.key`))
    fs.renameSync(certificateFile, at(`${use}.pem`))
  }
  const tlsEnv = (prefix: string, stem: string) => ({
    [`ORBIT_CLUSTER_${prefix}_CERT_FILE`]: at(`${stem}.pem`),
    [`ORBIT_CLUSTER_${prefix}_KEY_FILE`]: at(`${stem}.key`),
    [`ORBIT_CLUSTER_${prefix}_CA_CERT_FILE`]: authority.certificateFile,
  })
  const writeFiles = (): void => {
    fs.writeFileSync(at('users.acl'), 'user default on nopass ~* &* +@all\n')
    fs.writeFileSync(at('orbit.toml'), '[cluster]\nreplicas = 3\nshards = 3\nreplace_after = "1h"\n')
    for (const use of ['peer', 'client']) issue(use)
  }
  writeFiles()
  const [plainUrl, secureUrl] = [`http://localhost:${await freePort()}`, `https://localhost:${await freePort()}`]
  const etcdTls = [
    `--listen-client-urls=${plainUrl},${secureUrl}`,
    `--cert-file=${admin.certificateFile}`,
    `--key-file=${admin.keyFile}`,
    `--trusted-ca-file=${authority.certificateFile}`,
  ]
  const cluster = new TestCluster(t, {
    size: 1,
    etcd: { args: [...etcdTls, '--client-cert-auth', '--bcrypt-cost=4'] },
    args: ['--config', at('orbit.toml')],
    env: {
      ...tlsEnv('TLS', 'peer'),
      ORBIT_CLUSTER_COORDINATOR: plainUrl,
      ORBIT_CLUSTER_COORDINATOR_USER: 'former',
      ORBIT_CLUSTER_COORDINATOR_PASSWORD: 'old',
      ORBIT_REDIS_ACL_FILE: at('users.acl'),
    },
  })
  await cluster.startCoordinator()
  const { nodes } = cluster
  for (let count = 0; count < 3; count++) await cluster.addNode({ wrapper })
  await Promise.all(nodes.map((node) => node.start()))

  const env = { ...tlsEnv('TLS', 'own-root'), ...tlsEnv('COORDINATOR', 'own-root'), ORBIT_CLUSTER_SECRET: secret }
  const command = (...args: string[]) => orbit(['cluster', ...args, '--coordinator', secureUrl], { env })
  const etcdctl = (line: string, input = ''): void => {
    const flags = `--endpoints=${secureUrl} --cacert=${authority.certificateFile} --cert=${admin.certificateFile} --key=${admin.keyFile}`
    execFileSync('etcdctl', `${flags} --command-timeout=60s ${line}`.split(' '), { input, stdio: 'pipe' })
  }
  const restart = async (node: TestNode, variables = {}): Promise<void> => {
    Object.assign(node.env, variables)
    await node.kill('SIGTERM')
    await node.start()
  }
  const remove = (pattern: string): string[] => {
    const files = nodes.flatMap(({ data }) => fs.globSync(`${data}/${pattern}`))
    for (const file of files) fs.rmSync(file)
    return files
  }
  const untilHealthy = async (): Promise<ClusterStatus> => {
    const { code, stdout } = await command('status', '--wait', '2m', '--json')
    assert.equal(code, 0, [stdout, ...nodes.map(({ output }) => output.slice(-3000))].join('\n'))
    return JSON.parse(stdout)
  }

  const written: string[] = []
  let kills = 0
  async function assertSurvives(): Promise<void> {
    const { leader } = (await untilHealthy()).shards[kills++ % 3]
    const [victim, survivor] = nodes.toSorted((a, b) => Number(b.id === leader) - Number(a.id === leader))
    await victim.kill()
    // These tags belong to the three shards.
    for (const key of ['a', 'b', 'c'].map((tag) => `{${tag}}${kills}`)) {
      await eventually(async () => (await fetch(`${survivor.url}/v1/kv/${key}`, { method: 'PUT', body: key })).ok)
      written.push(key)
    }
    await victim.start()
    await untilHealthy()
    for (const key of written)
      await eventually(async () => (await (await fetch(`${victim.url}/v1/kv/${key}`)).text()) === key)
  }

  // Starting a node costs the most, so changes that cannot hide each other share a round and its kill.
  const rounds: Row[][] = [
    [
      {
        what: 'a cluster of one node has grown to three',
        change: untilHealthy,
        problem: {
          texts: [/keeps only 1 of each shard.*run orbit cluster rebalance --replicas 3/],
          async remedy() {
            assert.match((await command('rebalance', '--replicas', '4')).stderr, /the cluster has 3/)
            assert.equal((await command('rebalance', '--replicas', '3')).code, 0)
            assert.match((await command('rebalance', '--replicas', '2')).stderr, /cannot fall/)
          },
        },
      },
      {
        what: 'etcd starts to ask for passwords',
        change() {
          for (const line of ['user add root:top', 'user add former:old', 'role add orbit']) etcdctl(line)
          etcdctl('role grant-permission orbit readwrite --prefix /orbit/')
          for (const line of ['user grant-role former orbit', 'auth enable']) etcdctl(line)
        },
      },
    ],
    [
      {
        what: 'the nodes move to https and to a second user one at a time, and all certificates are renewed',
        async change() {
          for (const line of ['user add orbit:first', 'user grant-role orbit orbit']) etcdctl(line)
          for (const node of nodes) {
            await restart(node, {
              ...tlsEnv('COORDINATOR', 'client'),
              ORBIT_CLUSTER_COORDINATOR: secureUrl,
              ORBIT_CLUSTER_COORDINATOR_USER: 'orbit',
              ORBIT_CLUSTER_COORDINATOR_PASSWORD: 'first',
            })
          }
          etcdctl('user delete former')
          writeFiles()
          for (const key of ['tls', 'coordinator'])
            await eventually(() =>
              nodes.every(({ output }) => output.includes(`reloaded the certificates in cluster.${key}`)),
            )
        },
      },
      {
        what: 'a clean-up job removes logs and small files on every node',
        async change() {
          await untilHealthy()
          const files = remove('**/{*.log,*.json,committed}')
          // Each node has node.json and counter.json, and each replica has four files.
          assert.equal(files.length, 3 * 2 + 9 * 4)
          await eventually(() => files.every((file) => fs.existsSync(file)))
        },
      },
    ],
    [
      {
        what: 'etcd does not trust the new client certificate',
        change: () => issue('client', foreign),
        problem: {
          kind: 'no-coordinator',
          texts: [/is degraded/, /cannot hold an election.*certificates/],
          remedy: () => issue('client'),
        },
      },
      {
        what: 'the files that a start reads are replaced by wrong ones',
        change() {
          fs.writeFileSync(at('users.acl'), 'user ada +nonsense\n')
          fs.writeFileSync(at('orbit.toml'), '[cluster]\nreplikas = 3\n')
          issue('peer', foreign)
        },
        problem: {
          kind: 'cannot-restart',
          texts: [
            /is degraded/,
            /line 1: Unknown command.*users\.acl/,
            /orbit\.toml:2/,
            /no authority in cluster\.tls_ca_cert_file/,
          ],
          remedy: writeFiles,
        },
      },
    ],
    [
      {
        what: "etcd's password changes",
        change: () => etcdctl('user passwd orbit --interactive=false', 'second\n'),
        problem: {
          kind: 'no-coordinator',
          texts: [/is degraded/, /check cluster\.coordinator_user and its password, and restart/],
          async remedy() {
            for (const node of nodes) await restart(node, { ORBIT_CLUSTER_COORDINATOR_PASSWORD: 'second' })
          },
        },
      },
    ],
    [
      {
        what: 'the data directory of a node is moved away',
        async change() {
          const { data } = nodes[1]
          fs.renameSync(data, `${data}.moved`)
          await eventually(() => fs.globSync(`${data}/**/{node,replica}.json`).length === 4)
          await untilHealthy()
        },
      },
      {
        what: 'the files that a start reads are removed, and a data directory is closed to its user',
        change() {
          for (const name of ['users.acl', 'orbit.toml', 'peer.key', 'client.pem']) fs.rmSync(at(name))
          fs.chmodSync(nodes[0].data, 0o500)
        },
        problem: {
          kind: 'cannot-restart',
          texts: [
            /is degraded/,
            /restore redis\.acl_file/,
            /restore the configuration/,
            /peer\.key/,
            /client\.pem/,
            /its owner and its mode/,
          ],
          remedy() {
            writeFiles()
            fs.chmodSync(nodes[0].data, 0o700)
          },
        },
      },
    ],
    [
      {
        what: 'a node returns under another id, and then advertises a wrong address',
        async change() {
          await nodes[2].kill('SIGTERM')
          const renamed = await orbit(['serve', '--data', nodes[2].data, '--redis-port', '0', '--metrics-port', '0'], {
            env: { ...nodes[2].env, ORBIT_NODE_ID: 'other' },
          })
          assert.match(renamed.stderr, /unset node\.id, or set it to n3/)
          await restart(nodes[2], { ORBIT_CLUSTER_ADVERTISE: '127.0.0.2' })
        },
        problem: {
          kind: 'link',
          texts: [/node n3: .*does not answer at 127\.0\.0\.2.*cluster\.advertise/],
          remedy: () => restart(nodes[2], { ORBIT_CLUSTER_ADVERTISE: '127.0.0.1' }),
        },
      },
    ],
  ]

  const metricsUrls = Object.fromEntries(
    nodes.map(({ id, ports }) => [id, `http://127.0.0.1:${ports.metrics}/metrics`]),
  )
  for (const rows of rounds) {
    let hasPassed = false
    await t.test(rows.map(({ what }) => what).join('; '), async () => {
      for (const { change } of rows) await change()
      const problems = rows.flatMap(({ problem }) => problem ?? [])
      for (const { kind, texts } of problems) {
        await eventually(async () => {
          await sleep(500)
          const { stdout } = await command('status')
          for (const text of texts) assert.match(stdout, text)
          if (kind === undefined) return true
          const series = await scrape(metricsUrls)
          assert.equal(highest(series, new RegExp(`^orbit_node_problem.*"${kind}"`)), 1)
          assertFires([`OrbitNodeProblem/${kind}`], series)
          return true
        })
      }
      for (const { remedy } of problems) await remedy()
      await assertSurvives()
      hasPassed = true
    })
    if (!hasPassed) return
  }
})

test('a node starts with an expired certificate and with too many users', { skip }, async (t) => {
  const cluster = new TestCluster(t, { size: 1, etcd: { args: ['--max-request-bytes=200000'] } })
  const file = join(cluster.directory, 'users.acl')
  const tenants = Array.from({ length: 2000 }, (_, index) => `user t${index} on >secret ~t${index}:* +@read +@write\n`)
  fs.writeFileSync(file, `user default on nopass ~* +@all\n${tenants.join('')}`)
  const authority = makeAuthority(cluster.directory, 'own')
  const { certificate, certificateFile, keyFile } = authority.issue('peer')
  const signer = ['-CA', authority.certificateFile, '-CAkey', authority.keyFile]
  const input = execFileSync('openssl', ['req', '-new', '-key', keyFile, '-subj', '/CN=peer'])
  execFileSync('openssl', ['x509', '-req', ...signer, '-days', '0', '-out', certificateFile], { input, stdio: 'pipe' })
  const env = {
    ORBIT_REDIS_ACL_FILE: file,
    ORBIT_CLUSTER_SHARDS: '1',
    ORBIT_CLUSTER_TLS_CERT_FILE: certificateFile,
    ORBIT_CLUSTER_TLS_KEY_FILE: keyFile,
    ORBIT_CLUSTER_TLS_CA_CERT_FILE: authority.certificateFile,
  }
  await cluster.startCoordinator()
  const node = await cluster.addNode({ env })
  // The first election would interrupt a change of the users.
  const start = async (): Promise<void> => {
    await node.start()
    await eventually(async () => (await fetch(`${node.url}/v1/kv/key`, { method: 'PUT', body: 'value' })).ok)
  }
  await start()
  const connect = (): Redis => new Redis(node.ports.redis, '127.0.0.1', { retryStrategy: null }).on('error', () => {})

  await t.test('the certificate is a problem until it is renewed', async () => {
    await eventually(() => /renew the certificates in cluster\.tls_cert_file, which have expired/.test(node.output))
    assertFires(
      ['OrbitNodeProblem/cannot-restart'],
      await scrape({ one: `http://127.0.0.1:${node.ports.metrics}/metrics` }),
    )
    fs.writeFileSync(certificateFile, certificate)
    await eventually(() => /a problem has ended.*cannot-restart/.test(node.output))
  })

  await t.test("users that exceed etcd's requests can be changed, since the coordinator holds none", async () => {
    const redis = connect()
    assert.equal(await redis.acl('SETUSER', 'newcomer', 'on', '>secret'), 'OK')
    fs.writeFileSync(file, `user default on nopass ~* +@all\n${tenants.slice(1).join('')}`)
    assert.equal(await redis.acl('LOAD'), 'OK')
    await assert.rejects(redis.auth('t0', 'secret'), /WRONGPASS/)
    assert.equal(await redis.auth('newcomer', 'secret'), 'OK')
  })
})
