/**
 * Moves a kube-apiserver from etcd to OrbitKV and back with the commands of docs/etcd.md. Three starts of the API server
 * take too long for `test:system`. Run it with `node tools/run.mjs tests/etcd/kubernetes-move.ts`.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { noKubernetes, startKubernetes } from '../deploy/kubernetes.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { freePort } from '../support/ports.ts'
import { nodeFlags, TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { etcdctl, noEtcd } from './reference.ts'

/** The words of each command in a section's code block. */
function commandsOf(heading: string): string[][] {
  const section = readFileSync(join(root, 'docs/etcd.md'), 'utf8').split(`### ${heading}\n`)[1]
  const lines = section.split('```')[1].split('\n').slice(1, -1)
  return lines.map((line) => line.trim().split(' '))
}

test('a kube-apiserver keeps its objects through both moves', { skip: noEtcd || noKubernetes }, async (t) => {
  const folder = temporaryFolder(t).path
  const port = await freePort()
  const [url, peerUrl] = [`http://127.0.0.1:${port}`, `http://127.0.0.1:${await freePort()}`]
  const member = [`--initial-advertise-peer-urls=${peerUrl}`, `--initial-cluster=default=${peerUrl}`]
  const replacements: Record<string, string[]> = {
    orbit: [process.execPath, ...nodeFlags, join(root, 'apps/node/src/main.ts')],
    // Debian has etcd 3.4.
    etcdutl: ['etcdctl'],
    '"$ETCD"': [url],
    '"$ORBIT"': [url],
    2379: [String(port), '--redis-port=0', '--metrics-port=127.0.0.1:0'],
    restore: ['restore', ...member],
  }
  const start = (words: string[]) =>
    new TestProcess(
      words.flatMap((word) => replacements[word] ?? word),
      { folder },
    )
  async function run(words: string[]): Promise<void> {
    const { code, stderr } = await start(words).finished
    assert.equal(code, 0, stderr)
  }
  async function serve(words: string[]): Promise<TestProcess> {
    const server = start(words)
    t.after(() => server.kill())
    await eventually(() => etcdctl(url, 'endpoint', 'health'))
    return server
  }
  const urls = [`--listen-client-urls=${url}`, `--advertise-client-urls=${url}`, `--listen-peer-urls=${peerUrl}`]
  const serveEtcd = (directory: string) => serve(['etcd', `--data-dir=${directory}`, ...urls, ...member])

  let store = await serveEtcd('original')
  const { kubectl, apiServer } = await startKubernetes(t, url, { 'watch-cache': true })
  const objects = async (): Promise<object[]> =>
    JSON.parse(await kubectl('get namespaces,configmaps,secrets,deployments,clusterroles --output=json')).items

  /** `between` runs while the API server is stopped, and returns the new store. */
  async function move(name: string, between: () => Promise<TestProcess>): Promise<void> {
    await kubectl(`create secret generic ${name} --from-literal=a=b`)
    await kubectl(`create deployment ${name} --image=example`)
    await kubectl(`create configmap ${name}`)
    await kubectl(`delete configmap ${name}`)
    const before = await objects()
    await apiServer.kill()
    store = await between()
    await apiServer.start()
    await eventually(() => kubectl('get --raw /readyz'))
    assert.deepEqual(await objects(), before)
    await kubectl(`label secret ${name} moved=yes`)
    const { metadata } = JSON.parse(await kubectl(`get secret ${name} --output=json`))
    assert.ok(Number(metadata.resourceVersion) > 1e9, metadata.resourceVersion)
  }

  await eventually(() => kubectl('get --raw /readyz'))
  await move('there', async () => {
    const [save, load, serveOrbit] = commandsOf('From etcd to OrbitKV')
    await run(save)
    await store.kill('SIGTERM')
    await run(load)
    return serve(serveOrbit)
  })
  await move('back', async () => {
    const [save, convert, restore] = commandsOf('Back to etcd')
    await run(save)
    await store.kill('SIGTERM')
    await run(convert)
    await run(restore)
    return serveEtcd('etcd-data')
  })
})
