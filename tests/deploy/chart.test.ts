/** The Helm chart: bad values, the planner's values, a real API server, and real nodes started from what it stores. */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { connect } from '@orbitkv/client'
import { parse, parseAllDocuments } from 'yaml'
import { missingEtcd } from '../cluster/harness.ts'
import { noMinio, s3Env, startS3 } from '../objects/servers.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { Containers, type Env, image, notLinux } from './containers.ts'
import { chart, noHelm, noKubernetes, startKubernetes, tools } from './kubernetes.ts'

type Resource = ReturnType<typeof JSON.parse>

const everything = JSON.stringify({
  image: { pullSecrets: ['registry'] },
  workers: 2,
  autoscaling: { enabled: true },
  auth: { existingSecret: 'own' },
  envSecret: 'variables',
  filesSecret: 'certificates',
  etcd: { endpoints: ['https://etcd.example:32379'] },
  backup: { target: 's3://bucket/orbit' },
  config: { redis: { tls_port: 7380, tls_only: true }, etcd: { port: 2379 }, orders: { file: 'orders.toml' } },
  monitoring: { dashboard: true, labels: { release: 'prometheus' } },
  filesConfigMap: 'modules',
  extraVolumes: [{ name: 'warm', emptyDir: {} }],
  extraVolumeMounts: [{ name: 'warm', mountPath: '/warm' }],
  user: { runAsUser: 100_000_000, runAsGroup: null },
  commonLabels: { team: 'storage' },
  podLabels: { tier: '1' },
  restore: { from: 'gs://bucket/old', at: '2026-01-01T00:00:00Z' },
  tolerations: [{ key: 'storage', operator: 'Exists' }],
})

function expand(text: string, env: Env): string {
  return text.replace(/\$\((\w+)\)/g, (_, name) => env[name])
}

function resourcesOf(manifests: string): Resource[] {
  return parseAllDocuments(manifests).map((document) => document.toJS())
}

test('the chart names the version of the package', () => {
  const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'))
  assert.equal(parse(readFileSync(join(chart, 'Chart.yaml'), 'utf8')).appVersion, version)
})

test('bad values fail at render and name the field', { skip: noHelm }, async (t) => {
  const { helm } = tools(temporaryFolder(t).path)
  const cases = {
    'replicaCount: three': /replicaCount/,
    'replicas: 5': /replicas/,
    'persistence: { size: 50 GB }': /persistence.size/,
    'etcd: { members: 2 }': /etcd.members/,
    'backup: { schedule: nightly }': /backup.schedule/,
    'podLabels: { app.kubernetes.io/name: x }': /podLabels|app\.kubernetes\.io\/name/,
    'restore: { from: /backups }': /restore.from/,
    'config:': /missing property 'config'|config is required/,
    'persistence: { size: 0Gi }': /persistence.size/,
    'replicaCount: 2': /replicaCount must be at least replicationFactor/,
    'autoscaling: { enabled: true, minReplicas: 7 }': /autoscaling.maxReplicas must be at least/,
    'autoscaling: { enabled: true, maxReplicas: 50 }': /autoscaling.maxReplicas exceeds shards/,
    'config: { redis: { requirepass: x } }': /config.redis.requirepass is managed/,
  }
  for (const [values, message] of Object.entries(cases)) await assert.rejects(helm('template orbit', values), message)
})

test('ports, mounts, labels and the user reach the pods', { skip: noHelm }, async (t) => {
  const resources = resourcesOf(await tools(temporaryFolder(t).path).helm('template orbit', everything))
  for (const { kind, metadata } of resources) assert.equal(metadata.labels.team, 'storage', kind)
  const { metadata, spec } = resources.find(({ kind }) => kind === 'StatefulSet').spec.template
  const [{ ports, volumeMounts }] = spec.containers
  assert.equal(metadata.labels.tier, '1')
  const { runAsUser, runAsGroup, fsGroup } = spec.securityContext
  assert.deepEqual([runAsUser, runAsGroup, fsGroup], [100_000_000, undefined, 1000])
  assert.equal(ports.find(({ name }: Resource) => name === 'orders').containerPort, 7377)
  assert.deepEqual(
    volumeMounts.slice(-2).map(({ mountPath }: Resource) => mountPath),
    ['/etc/orbit/files', '/warm'],
  )
})

test('the policy admits the ports of the workers, and the nodes take variables and an affinity', {
  skip: noHelm,
}, async (t) => {
  const { helm } = tools(temporaryFolder(t).path)
  const extra = 'extraEnv: [{ name: TZ, value: UTC }], affinity: { nodeAffinity: {} }'
  const cases = {
    'workers: 1': { port: 7391 },
    'workers: 2': { port: 7700, endPort: 7701 },
  }
  for (const [values, ports] of Object.entries(cases)) {
    const resources = resourcesOf(await helm('template orbit', `{ ${values}, ${extra} }`))
    const [policy, nodes] = ['NetworkPolicy', 'StatefulSet'].map((name) =>
      resources.find(({ kind, metadata }) => kind === name && metadata.name === 'orbit'),
    )
    assert.deepEqual(policy.spec.ingress[0].ports.at(-1), ports)
    const { affinity, containers } = nodes.spec.template.spec
    assert.deepEqual(Object.keys(affinity), ['nodeAffinity', 'podAntiAffinity'])
    assert.deepEqual(containers[0].env.at(-1), { name: 'TZ', value: 'UTC' })
  }
})

test("a parent chart's condition, a fraction and empty annotations are accepted", { skip: noHelm }, async (t) => {
  const values = '{ enabled: true, podAnnotations: null, etcd: { resources: { limits: { memory: 0.5Gi } } } }'
  assert.match(await tools(temporaryFolder(t).path).helm('template orbit', values), /"memory":"0.5Gi"/)
})

test('a specific label replaces a common one, and no key is repeated', { skip: noHelm }, async (t) => {
  const monitoring = { serviceMonitor: true, rules: true, dashboard: true, labels: { team: 'ops' } }
  const values = JSON.stringify({ commonLabels: { team: 'all' }, podLabels: { team: 'pod' }, monitoring })
  const manifests = await tools(temporaryFolder(t).path).helm('template orbit', values)
  for (const { errors } of parseAllDocuments(manifests)) assert.deepEqual(errors.map(String), [])
  for (const { metadata, spec } of resourcesOf(manifests)) {
    const component = metadata.labels['app.kubernetes.io/component']
    assert.equal(metadata.labels.team, component === 'monitoring' ? 'ops' : 'all')
    if (spec?.template) assert.equal(spec.template.metadata.labels.team, component === 'node' ? 'pod' : 'all')
  }
})

test('the backup job logs in as backup.user', { skip: noHelm }, async (t) => {
  const values = JSON.stringify({ backup: { target: 's3://bucket/orbit', user: 'ops@shop' } })
  const manifests = await tools(temporaryFolder(t).path).helm('template orbit', values)
  assert.match(manifests, /--url, "redis:\/\/ops%40shop@orbit\./)
})

test("extraEnv replaces the default user's password, and the job keeps its own", { skip: noHelm }, async (t) => {
  const extraEnv = [{ name: 'ORBIT_REDIS_REQUIREPASS', value: '' }]
  const values = JSON.stringify({ backup: { target: 's3://bucket/orbit', user: 'ops' }, extraEnv })
  const manifests = await tools(temporaryFolder(t).path).helm('template orbit', values)
  assert.deepEqual(manifests.match(/\{.*REQUIREPASS.*/g), Array(2).fill(JSON.stringify(extraEnv[0])))
  assert.match(manifests, /ORBIT_REDIS_PASSWORD, valueFrom/)
})

test('only an explicit empty target says that backups are off on purpose', { skip: noHelm }, async (t) => {
  const { helm } = tools(temporaryFolder(t).path)
  assert.doesNotMatch(await helm('template orbit', '{}'), /target = /)
  assert.match(await helm('template orbit', JSON.stringify({ config: { backup: { target: '' } } })), /target = ""/)
  const both = { backup: { target: 's3://bucket/orbit' }, config: { backup: { target: '' } } }
  await assert.rejects(helm('template orbit', JSON.stringify(both)), /managed by the chart/)
})

test('the backup job mounts the volumes that hold its certificates', { skip: noHelm }, async (t) => {
  const files = { tls_cert_file: '/tls/crt', tls_key_file: '/tls/key', tls_ca_cert_file: '/etc/orbit/files/ca' }
  const values = JSON.stringify({
    backup: { target: 's3://bucket/orbit' },
    config: { redis: { tls_port: 7380, tls_only: true, ...files } },
    filesConfigMap: 'authority',
    extraVolumes: ['tls', 't'].map((name) => ({ name, secret: { secretName: name } })),
    extraVolumeMounts: ['tls', 't'].map((name) => ({ name, mountPath: `/${name}` })),
  })
  const resources = resourcesOf(await tools(temporaryFolder(t).path).helm('template orbit', values))
  const { containers, volumes } = resources.find(({ kind }) => kind === 'CronJob').spec.jobTemplate.spec.template.spec
  for (const list of [volumes, containers[0].volumeMounts])
    assert.deepEqual(
      list?.map(({ name }: Resource) => name),
      ['files', 'tls'],
    )
})

test('a setting that takes yes, no, on or off takes it without quotes', { skip: noHelm }, async (t) => {
  const { helm } = tools(temporaryFolder(t).path)
  for (const [answer, state] of [
    ['no', 'off'],
    ['yes', 'on'],
  ]) {
    const values = `auth: { existingSecret: own }
backup: { target: "s3://bucket/orbit" }
config:
  redis: { tls_port: 7380, tls_only: true, tls_cert_file: /crt, tls_key_file: /key, tls_auth_clients: "${answer}" }
  store: { direct_commits: "${state}" }
  cluster: { read_leases: "${state}" }`
    const quoted = await helm('template orbit', values)
    assert.equal(quoted.includes('ORBIT_CLIENT_CERT_FILE'), answer === 'yes')
    assert.equal(await helm('template orbit', values.replaceAll(/"(\w+)"/g, '$1')), quoted)
  }
})

test('the ServiceMonitor selects the metrics port, and the rules are those of alerts.yml', {
  skip: noHelm,
}, async (t) => {
  const values = 'monitoring: { serviceMonitor: true, rules: true, labels: { release: prometheus } }'
  const resources = resourcesOf(await tools(temporaryFolder(t).path).helm('template orbit', values))
  const [monitor, rule] = ['ServiceMonitor', 'PrometheusRule'].map((name) =>
    resources.find(({ kind }) => kind === name),
  )
  const selected = resources.filter(
    ({ kind, metadata }) =>
      kind === 'Service' &&
      Object.entries(monitor.spec.selector.matchLabels).every(([name, value]) => metadata.labels[name] === value),
  )
  assert.deepEqual(
    selected.map(({ spec }) => spec.ports.at(-1)),
    [{ name: monitor.spec.endpoints[0].port, port: 9090 }],
  )
  assert.equal(monitor.metadata.labels.release, 'prometheus')
  assert.deepEqual(rule.spec, parse(readFileSync(join(chart, 'files/alerts.yml'), 'utf8')))
})

test('orbit plan --helm-values sizes the chart', { skip: noHelm }, async (t) => {
  const folder = temporaryFolder(t).path
  const plan = ['plan', '--keys', '1G', '--value-bytes', '500', '--operations-per-day', '100000/s']
  const { figures } = JSON.parse((await orbitOk([...plan, '--json'])).stdout)
  const { stdout: values } = await orbitOk([...plan, '--helm-values'])
  const resources = resourcesOf(await tools(folder).helm('template orbit', values))
  const named = (name: string) => resources.find(({ kind, metadata }) => kind === name && metadata.name === 'orbit')
  const { replicas, volumeClaimTemplates } = named('StatefulSet').spec
  const diskBytes = replicas * Number.parseInt(volumeClaimTemplates[0].spec.resources.requests.storage, 10) * 2 ** 30
  const workers = Number(/^\s*workers = (\d+)$/m.exec(named('ConfigMap').data['orbit.toml'])?.[1])
  assert.equal(replicas, figures['nodes.chosen'].value)
  assert.ok(replicas * workers >= figures['cpu.cores_needed'].value)
  assert.equal((figures['storage.disk_bytes'].value / diskBytes).toFixed(2), '0.85')
  writeFileSync(join(folder, 'orbit.toml'), named('ConfigMap').data['orbit.toml'])
  const env = { ORBIT_CLUSTER_SECRET: 'a secret for tests only', ORBIT_CLUSTER_ADVERTISE: 'pod' }
  await orbitOk(['config', 'check'], { folder, env })
  assert.match((await orbit([...plan, '--replicas', '9', '--helm-values'])).stderr, /storage\.replicas.*at most 7/)
})

test('on a real API server', { skip: noKubernetes || missingEtcd || noMinio || notLinux }, async (t) => {
  const { helm, kubectl, port, caFile } = await startKubernetes(t)
  const get = async (name: string): Promise<Resource> => JSON.parse(await kubectl(`get ${name} -o json`))

  await t.test('the defaults and all options pass strict validation and the restricted policy', async () => {
    for (const values of ['{}', everything]) {
      await kubectl(
        'apply --dry-run=server --validate=strict --warnings-as-errors -f -',
        await helm('template orbit', values),
      )
    }
  })

  const s3 = await startS3()
  t.after(() => s3.close())
  const values = {
    envSecret: 's3',
    backup: { target: `s3://bucket/orbit?endpoint=${s3.endpoint}` },
    filesSecret: 'tls',
    config: {
      persistence: { s3: { region: 'us-east-1' } },
      redis: {
        tls_port: 7380,
        tls_only: true,
        tls_cert_file: '/etc/orbit/secrets/tls.crt',
        tls_key_file: '/etc/orbit/secrets/tls.key',
        tls_ca_cert_file: '/etc/orbit/secrets/ca.crt',
      },
      cluster: {
        tls_cert_file: '/etc/orbit/secrets/tls.crt',
        tls_key_file: '/etc/orbit/secrets/tls.key',
        tls_ca_cert_file: '/etc/orbit/secrets/ca.crt',
      },
    },
  }
  await kubectl(
    'create -f -',
    JSON.stringify({ apiVersion: 'v1', kind: 'Secret', metadata: { name: 's3' }, stringData: s3Env }),
  )
  await helm('install orbit', JSON.stringify(values))
  const secret = await get('secret/orbit')

  await t.test('scaling keeps the passwords and restarts no pod', async () => {
    const before = await get('statefulset/orbit')
    await helm('upgrade orbit', JSON.stringify({ ...values, replicaCount: 4 }))
    assert.deepEqual((await get('statefulset/orbit')).spec, { ...before.spec, replicas: 4 })
    assert.deepEqual((await get('secret/orbit')).data, secret.data)
  })

  await t.test('an upgrade cannot change the number of etcd members', async () => {
    const upgrade = helm('upgrade orbit --dry-run=server', JSON.stringify({ ...values, etcd: { members: 1 } }))
    await assert.rejects(upgrade, /etcd.members must stay 3/)
  })

  const { items } = await get('statefulsets,cronjobs,configmaps,secrets')
  const stored = (kind: string, name: string) =>
    items.find((item: Resource) => item.kind === kind && item.metadata.name === name)
  const pods = ['orbit-etcd', 'orbit'].flatMap((set) => {
    const { replicas, serviceName, template } = stored('StatefulSet', set).spec
    return Array.from({ length: replicas }, (_, i) => ({
      name: `${set}-${i}`,
      host: `${set}-${i}.${serviceName}.kv.svc`,
      machine: `machine-${i}`,
      spec: { ...template.spec, annotations: template.metadata.annotations },
    }))
  })
  const containers = new Containers(
    t,
    pods.map(({ host }) => host),
  )
  const tls = issueCertificate(temporaryFolder(t).path, containers.address(pods.at(-4)!.host))
  const secretFiles = { 'tls.crt': tls.cert, 'tls.key': tls.key, 'ca.crt': tls.ca }
  const token = (await kubectl('create token orbit')).trim()
  const machines = [0, 1, 2, 3].map((i) => ({
    apiVersion: 'v1',
    kind: 'Node',
    metadata: { name: `machine-${i}`, labels: i < 3 ? { 'topology.kubernetes.io/zone': 'abc'[i] } : {} },
  }))
  await kubectl('create -f -', JSON.stringify({ apiVersion: 'v1', kind: 'List', items: machines }))

  function environmentOf(container: Resource, fields: Env = {}): Env {
    const env: Env = { KUBERNETES_SERVICE_HOST: '127.0.0.1', KUBERNETES_SERVICE_PORT: String(port) }
    const secretOf = ({ name }: Resource): Env =>
      Object.fromEntries(Object.entries<string>(stored('Secret', name).data).map(([key, value]) => [key, atob(value)]))
    if (container.image.startsWith('orbitkv:')) Object.assign(env, image.env)
    for (const { configMapRef, secretRef } of container.envFrom ?? []) {
      Object.assign(env, secretRef ? secretOf(secretRef) : stored('ConfigMap', configMapRef.name).data)
    }
    for (const { name, value = '', valueFrom: { fieldRef, secretKeyRef } = {} as Resource } of container.env ?? []) {
      if (fieldRef) env[name] = fields[fieldRef.fieldPath]
      else env[name] = secretKeyRef ? secretOf(secretKeyRef)[secretKeyRef.key] : expand(value, env)
    }
    return env
  }

  function mount(host: string, spec: Resource, container: Resource): void {
    for (const { name, mountPath } of container.volumeMounts) {
      const { configMap, projected, secret } = spec.volumes.find((volume: Resource) => volume.name === name) ?? {}
      const files: Env = {
        ...(configMap && stored('ConfigMap', configMap.name).data),
        ...(name === 'account' && { token, 'ca.crt': readFileSync(caFile, 'utf8') }),
        ...(projected?.sources[1].downwardAPI && {
          'lifecycle.mjs': stored('ConfigMap', projected.sources[0].configMap.name).data['lifecycle.mjs'],
          'orbit.toml': spec.annotations['orbitkv/config'],
        }),
        ...(secret && secretFiles),
      }
      for (const [file, text] of Object.entries(files)) containers.write(host, `${mountPath}/${file}`, text)
    }
  }

  /** Does the kubelet's work: mounts volumes, runs the init containers, and waits for the probes. */
  async function startPod({ name, host, machine, spec }: (typeof pods)[number]) {
    const [container] = spec.containers
    const fields = { 'metadata.name': name, 'spec.nodeName': machine }
    const env = environmentOf(container, fields)
    for (const one of [...spec.initContainers, container]) mount(host, spec, one)
    const exec = (command: string[]) => containers.run(host, command, env)
    for (const init of spec.initContainers) await containers.run(host, init.command, environmentOf(init, fields))
    const daemon = containers.container(
      host,
      container.command.map((word: string) => expand(word, env)),
      env,
      /serves|ready to serve client/,
    )
    await daemon.start()
    for (const { httpGet } of [container.livenessProbe, container.readinessProbe].filter(Boolean)) {
      const { containerPort } = container.ports.find((one: Resource) => one.name === httpGet.port)
      await eventually(
        async () => (await fetch(`http://${containers.address(host)}:${containerPort}${httpGet.path}`)).ok,
      )
    }
    return { daemon, exec, preStop: () => exec(container.lifecycle.preStop.exec.command) }
  }

  let running = await Promise.all(pods.map(startPod))
  const [first, , , last] = running.slice(-4)
  const url = `https://${containers.address(pods.at(-4)!.host)}:8080`
  const password = atob(secret.data.password)
  const status = async (): Promise<Resource> =>
    JSON.parse(await first.exec(['orbit', 'cluster', 'status', '--json', '--wait', '2m']))
  const replicasOfLast = ({ shards }: Resource) =>
    shards.flatMap(({ replicas }: Resource) => replicas).filter(({ node }: Resource) => node === 'orbit-3').length
  const client = await connect(url, { password, tls, timeout: 60_000 })
  t.after(() => client.close())

  await t.test('the pods form a cluster across zones, and a restart does not drain', async () => {
    await assert.rejects(async () => (await connect(url, { tls })).get('greeting'), { code: 'http.unauthorized' })
    await client.put('greeting', 'hello')
    await last.preStop()
    const cluster = await status()
    assert.deepEqual(cluster.nodes.map(({ zone }: Resource) => zone).sort(), ['a', 'b', 'c', 'machine-3'])
    assert.ok(replicasOfLast(cluster) > 0)
  })

  await t.test('the CronJob backs up every shard', async () => {
    const { spec } = stored('CronJob', 'orbit-backup').spec.jobTemplate.spec.template
    const [job] = spec.containers
    mount('job', spec, job)
    const command = job.command.map((word: string) => word.replace('orbit.kv.svc', pods.at(-4)!.host))
    const { stores } = JSON.parse(await containers.run('job', [...command, '--json'], environmentOf(job)))
    assert.deepEqual(
      stores.map(({ kind }: Resource) => kind),
      Array(6).fill('full'),
    )
  })

  await t.test('scale-in drains the last pod, and it takes replicas again when it returns', async () => {
    await kubectl('scale statefulset/orbit --replicas=3')
    await last.preStop()
    assert.equal(await last.daemon.kill('SIGTERM'), 0)
    assert.equal(replicasOfLast(await status()), 0)
    running.push(await startPod(pods.at(-1)!))
    assert.ok(replicasOfLast(await status()) > 0)
    assert.equal(Buffer.from((await client.get('greeting'))!).toString(), 'hello')
  })

  await t.test('a pod that was scaled in before it joined can start later', async () => {
    const { spec, machine } = pods.at(-1)!
    const [init] = spec.initContainers
    const env = environmentOf(init, { 'metadata.name': 'orbit-3', 'spec.nodeName': machine })
    mount('late', spec, init)
    containers.write('late', '/data/drained', '')
    await containers.run('late', init.command, { ...env, ORBIT_NODE_ID: 'orbit-4' })
    assert.ok(!existsSync(containers.path('late', '/data/drained')))
  })

  await t.test('an etcd pod that has lost its volume joins again under a new id', async () => {
    const post = async (pod: number, path: string, body: object, headers = {}): Promise<Resource> => {
      const request = { method: 'POST', headers, body: JSON.stringify(body) }
      return (await fetch(`http://${containers.address(pods[pod].host)}:2379/v3/${path}`, request)).json()
    }
    const call = async (pod: number, path: string, body = {}): Promise<Resource> => {
      const login = { name: 'root', password: atob(secret.data['etcd-password']) }
      return post(pod, path, body, { authorization: (await post(pod, 'auth/authenticate', login)).token })
    }
    assert.match((await post(0, 'kv/range', { key: btoa('key') })).message, /user name is empty/)
    const before = (await call(2, 'maintenance/status')).header
    await running[2].daemon.wipe()
    running.push(await startPod(pods[2]))
    const { header, count } = await eventually(async () => {
      const range = await call(2, 'kv/range', { key: btoa('\0'), range_end: btoa('\0'), count_only: true })
      return range.header && range
    })
    assert.equal(header.cluster_id, before.cluster_id)
    assert.notEqual(header.member_id, before.member_id)
    assert.ok(count > 0)
    assert.equal((await call(0, 'cluster/member/list')).members.length, 3)
  })

  await t.test('a new installation restores the backup after every volume is lost', async () => {
    await Promise.all(running.map(({ daemon }) => daemon.kill()))
    await Promise.all(running.map(({ daemon }) => daemon.wipe()))
    await helm('upgrade orbit', JSON.stringify({ ...values, restore: { from: values.backup.target } }))
    items.splice(0, items.length, ...(await get('statefulsets,configmaps,secrets')).items)
    const specOf = (name: string) => stored('StatefulSet', name.replace(/-\d$/, '')).spec.template.spec
    running = await Promise.all(
      pods.slice(0, 6).map((pod) => startPod({ ...pod, spec: { ...pod.spec, ...specOf(pod.name) } })),
    )
    const restored = await connect(url, { password, tls, timeout: 60_000 })
    t.after(() => restored.close())
    assert.equal(Buffer.from((await restored.get('greeting'))!).toString(), 'hello')
  })
})

/** A certificate from a private CA, for servers and clients alike. It names every pod's address. */
function issueCertificate(folder: string, address: string): { cert: string; key: string; ca: string } {
  const subnet = address.replace(/\d+$/, '')
  const names = Array.from({ length: 8 }, (_, index) => `IP:${subnet}${index}`).join()
  const create = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes'
  const openssl = (args: string) =>
    execFileSync('openssl', `${create} ${args}`.split(' '), { cwd: folder, stdio: 'pipe' })
  openssl('-subj /CN=private -keyout ca.key -out ca')
  openssl(`-subj /CN=orbit -CA ca -CAkey ca.key -keyout key -out cert -addext subjectAltName=${names}`)
  const [cert, key, ca] = ['cert', 'key', 'ca'].map((name) => readFileSync(join(folder, name), 'utf8'))
  return { cert, key, ca }
}
