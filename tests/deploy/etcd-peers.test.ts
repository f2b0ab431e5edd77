/** The peer port of the chart's etcd, with real members: after an installation, an upgrade and the loss of a volume. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { get } from 'node:https'
import { type TestContext, test } from 'node:test'
import { parseAllDocuments } from 'yaml'
import { missingEtcd } from '../cluster/harness.ts'
import { temporaryFolder } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { Containers, notLinux } from './containers.ts'
import { noHelm, tools } from './kubernetes.ts'

type Resource = ReturnType<typeof JSON.parse>
type Pod = Awaited<ReturnType<typeof etcdPods>>[number]

const skip = noHelm || missingEtcd || notLinux
const entry = { key: btoa('key'), value: btoa('value') }

/** The pods of `helm template`, on ports that the machine's own etcd leaves free. */
async function etcdPods(t: TestContext, members: number) {
  const values = JSON.stringify({ auth: { existingSecret: 'own' }, etcd: { members } })
  const manifests = await tools(temporaryFolder(t).path).helm('template orbit -s templates/etcd.yaml', values)
  const resources = parseAllDocuments(manifests.replace(/\b23(79|80|81)\b/g, '233$1')).map((one) => one.toJS())
  const scripts: Record<string, string> = resources.find(({ kind }) => kind === 'ConfigMap').data
  const { spec } = resources.find(({ kind }) => kind === 'StatefulSet').spec.template
  const [[init], [{ command, ports, readinessProbe }]] = [spec.initContainers, spec.containers]
  const probePort = ports.find(({ name }: Resource) => name === readinessProbe.httpGet.port).containerPort
  const hosts = Array.from({ length: members }, (_, index) => `orbit-etcd-${index}.orbit-etcd.default.svc`)
  const containers = new Containers(t, hosts)

  return hosts.map((host) => {
    const address = containers.address(host)
    const member: string = init.env.at(-1).value.replaceAll('$(POD)', host.split('.')[0])
    const { 'peer-transport-security': _, ...plain } = JSON.parse(member.replaceAll('https:', 'http:'))
    const daemon = containers.container(host, command, {}, /./)

    async function join(env: Record<string, string>, edit = (script: string) => script): Promise<string> {
      for (const [name, text] of Object.entries(scripts)) containers.write(host, `/etc/orbit/chart/${name}`, edit(text))
      return containers.run(host, init.command, env)
    }

    return {
      address,
      daemon,
      read: (path: string) => readFileSync(containers.path(host, path), 'utf8'),
      /** Resolves to the output of the init container. */
      async start(PASSWORD = 'secret', edit?: (script: string) => string): Promise<string> {
        await daemon.kill('SIGTERM')
        const output = await join({ MEMBER: member, PASSWORD }, edit)
        await daemon.start()
        return output
      },
      /** A pod of 0.10.0 that restarts during the upgrade runs the scripts of this chart. */
      async startAsReleased(): Promise<void> {
        containers.write(host, '/data/etcd.json', JSON.stringify(plain))
        await join({ MEMBER: JSON.stringify(plain) })
        await daemon.start()
      },
      isReady: () => isOk(`http://${address}:${probePort}${readinessProbe.httpGet.path}`),
      /** Repeats the call until etcd has a leader. */
      call: (path: string, body: object = {}): Promise<Resource> =>
        eventually(async () => {
          const request = { method: 'POST', body: JSON.stringify(body), signal: AbortSignal.timeout(3000) }
          const reply = await fetch(`http://${address}:23379/v3/${path}`, request)
          return reply.ok && reply.json()
        }),
    }
  })
}

async function isOk(url: string): Promise<boolean> {
  return (await fetch(url).catch(() => undefined))?.ok ?? false
}

/** Whether the peer port answers a caller who has the certificate of `owner`, or none. */
async function admits({ address }: Pod, owner?: Pod): Promise<boolean> {
  const identity = owner && { cert: owner.read('/data/peer.crt'), key: owner.read('/data/peer.key') }
  const request = get(`https://${address}:23380/members`, { ...identity, rejectUnauthorized: false, agent: false })
  const [response] = await once(request, 'response').catch(() => [])
  return response?.resume().statusCode === 200
}

async function assertSecured(pods: Pod[]): Promise<void> {
  for (const pod of pods) {
    await eventually(pod.isReady)
    assert.equal(await isOk(`http://${pod.address}:23380/members`), false)
    assert.equal(await admits(pod), false)
    assert.equal(await admits(pod, pods[0]), true)
    assert.equal((await pod.call('kv/range', { key: entry.key })).kvs[0].value, entry.value)
  }
}

async function memberIds(pod: Pod): Promise<string[]> {
  return (await pod.call('cluster/member/list')).members.map(({ ID }: Resource) => ID).sort()
}

async function releasedPods(t: TestContext, members: number): Promise<Pod[]> {
  const pods = await etcdPods(t, members)
  await Promise.all(pods.map((pod) => pod.startAsReleased()))
  for (const pod of pods) await pod.call('kv/put', entry)
  return pods
}

test('only a certificate from the same password is admitted', { skip }, async (t) => {
  const [pods, [stranger]] = await Promise.all([etcdPods(t, 3), etcdPods(t, 1)])
  await Promise.all([...pods.map((pod) => pod.start()), stranger.start('another')])
  await pods[0].call('kv/put', entry)
  await assertSecured(pods)
  assert.equal(await admits(pods[0], stranger), false)
})

for (const members of [1, 3]) {
  test(`an etcd of ${members} from 0.10.0 moves to certificates member by member`, { skip }, async (t) => {
    const pods = await releasedPods(t, members)
    const before = await memberIds(pods[0])
    for (const pod of pods.toReversed()) {
      await pod.daemon.kill('SIGTERM')
      for (const other of pods) if (other !== pod) await other.call('kv/put', entry)
      await pod.start()
      await eventually(pod.isReady)
    }
    await assertSecured(pods)
    assert.deepEqual(await memberIds(pods[0]), before)

    await Promise.all(pods.map(({ daemon }) => daemon.kill()))
    await Promise.all(pods.map((pod) => pod.start()))
    await assertSecured(pods)
  })
}

test('a member that loses its volume joins again, during the upgrade and after it', { skip }, async (t) => {
  const pods = await releasedPods(t, 3)
  await pods[2].daemon.wipe()
  assert.match(await pods[2].start(), /delete this pod/)
  await pods[2].call('kv/put', entry)
  assert.equal(await pods[2].isReady(), false)
  for (const pod of pods.toReversed()) {
    await pod.start()
    await eventually(pod.isReady)
  }
  const before = await memberIds(pods[0])
  await pods[1].daemon.wipe()
  await pods[1].start()
  await assertSecured(pods)
  assert.equal((await memberIds(pods[0])).filter((id) => !before.includes(id)).length, 1)
})

test('members of 0.10.0 that all start at once serve, and are not ready until they move', { skip }, async (t) => {
  const pods = await releasedPods(t, 3)
  await Promise.all(pods.map(({ daemon }) => daemon.kill()))
  const impatient = (script: string) => script.replace(/retryMsMax = \w+/, 'retryMsMax = 0')
  for (const pod of pods.slice(1)) assert.match(await pod.start('secret', impatient), /delete this pod/)
  await pods[1].call('kv/put', entry)
  for (const pod of pods.slice(1)) assert.equal(await pod.isReady(), false)
  for (const pod of pods) {
    await pod.start()
    await eventually(pod.isReady)
  }
  await assertSecured(pods)
})
