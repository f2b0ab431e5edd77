/** Helm, and a real Kubernetes API server on loopback. It has no controllers and runs no pods. */

import { execFile } from 'node:child_process'
import { generateKeyPairSync, randomUUID } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { promisify } from 'node:util'
import { condaProgram } from '../../tools/conda.mjs'
import { startEtcd } from '../cluster/harness.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { freePort } from '../support/ports.ts'
import { Daemon } from '../support/process.ts'
import { eventually } from '../support/wait.ts'

export const chart = join(root, 'deploy/helm/orbitkv')
export const noHelm = !condaProgram('helm') && 'helm is not installed (conda-forge: kubernetes-helm)'
export const noKubernetes =
  noHelm ||
  (!(condaProgram('kube-apiserver') && condaProgram('kubectl')) && 'kube-apiserver or kubectl is not installed')

/** Keeps helm and kubectl away from the user's own clusters and caches. */
export function tools(directory: string) {
  const env = { HOME: directory, KUBECONFIG: join(directory, 'kubeconfig') }
  const run = async (program: 'helm' | 'kubectl', args: string[], input = ''): Promise<string> => {
    const running = promisify(execFile)(condaProgram(program)!, args, { env })
    running.child.stdin!.on('error', () => {}).end(input)
    return (await running).stdout
  }
  return {
    helm: (args: string, values = '{}') => run('helm', [...args.split(' '), chart, '--values', '-'], values),
    kubectl: (args: string, input?: string) => run('kubectl', args.split(' '), input),
  }
}

/** Starts an etcd of its own unless it is given one. */
export async function startKubernetes(t: TestContext, etcdUrl?: string, moreFlags: object = {}) {
  const daemons: Daemon[] = []
  t.after(() => Promise.all(daemons.map((daemon) => daemon.kill())))
  const directory = temporaryFolder(t).path
  const [port, token] = [await freePort(), randomUUID()]
  const etcd = etcdUrl === undefined ? await startEtcd(directory) : { urls: [etcdUrl], members: [] }
  const server = `https://127.0.0.1:${port}`
  const caFile = join(directory, 'apiserver.crt')
  const file = (name: string, text: string | Buffer): string => {
    writeFileSync(join(directory, name), text, { mode: 0o600 })
    return join(directory, name)
  }
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' })
  const keyFile = file('accounts.key', privateKey.export({ type: 'sec1', format: 'pem' }))
  const kubeconfig = {
    'current-context': 'test',
    clusters: [{ name: 'test', cluster: { server, 'certificate-authority': caFile } }],
    users: [{ name: 'test', user: { token } }],
    contexts: [{ name: 'test', context: { cluster: 'test', user: 'test', namespace: 'kv' } }],
  }
  file('kubeconfig', JSON.stringify(kubeconfig))
  const flags = {
    'etcd-servers': etcd.urls[0],
    'bind-address': '127.0.0.1',
    'advertise-address': '127.0.0.1',
    'secure-port': port,
    'endpoint-reconciler-type': 'none',
    // It only numbers Service objects; nothing is sent there.
    'service-cluster-ip-range': '192.0.2.0/24',
    'cert-dir': directory,
    'token-auth-file': file('tokens.csv', `${token},admin,admin,system:masters\n`),
    'authorization-mode': 'RBAC',
    'service-account-issuer': server,
    'service-account-key-file': keyFile,
    'service-account-signing-key-file': keyFile,
    'watch-cache': false,
    ...moreFlags,
  }
  const command = [
    condaProgram('kube-apiserver')!,
    ...Object.entries(flags).map(([name, value]) => `--${name}=${value}`),
  ]
  const apiServer = new Daemon(command, { data: directory, ready: /Serving securely/ })
  daemons.push(apiServer, ...etcd.members)
  await apiServer.start()
  const { helm, kubectl } = tools(directory)
  // It takes requests before it can give a Service an address, or has its default roles.
  await eventually(() => kubectl('get --raw /readyz'))
  await kubectl('create namespace kv')
  await kubectl('label namespace kv pod-security.kubernetes.io/warn=restricted')
  return { helm, kubectl, port, caFile, apiServer, token }
}
