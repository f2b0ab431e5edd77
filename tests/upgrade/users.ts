/** Part of `npm run test:upgrade`: the users that are in force on release 0.10.0 survive the upgrade, or the start names them. */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { TestCluster, type TestNode } from '../cluster/harness.ts'
import { RawClient } from '../redis/resp.ts'
import { root } from '../support/files.ts'
import { freePort } from '../support/ports.ts'
import { Daemon, nodeFlags } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { checkoutOf } from './checkouts.ts'
import { Installation } from './installation.ts'

const released = checkoutOf('9d09244f')
const rights = ['~*', '&*', '+@all']

/** A login is `name:password`. Resolves to the reply as JSON. */
async function call(port: number, login: string, ...command: string[]): Promise<string> {
  const client = await RawClient.connect(port)
  const reply = await client.call('AUTH', ...login.split(':'))
  return JSON.stringify('error' in reply ? reply : await client.call(...command).finally(() => client.close()))
}

async function admitted(port: number, logins: readonly string[]): Promise<string[]> {
  const replies = await Promise.all(logins.map((login) => call(port, login, 'PING')))
  return logins.filter((_, index) => replies[index].includes('PONG'))
}

function installed(t: TestContext): Installation {
  const installation = new Installation(released)
  t.after(() => installation.remove())
  return installation
}

async function serverOf(t: TestContext) {
  const installation = installed(t)
  const { launcher, data } = installation
  const port = await freePort()
  const env: Record<string, string> = { ORBIT_MONITORING_ENABLED: 'false' }
  const command = [process.execPath, ...nodeFlags, launcher, 'serve', `--data=${data}`, `--redis-port=${port}`]
  const server = new Daemon(command, { data, env, ready: /info +ready/ })
  t.after(() => server.kill())
  async function restartWith(checkout: string): Promise<void> {
    await server.kill('SIGTERM')
    installation.install(checkout)
    await server.start()
  }
  return { env, port, restartWith, file: join(installation.path, 'users.acl') }
}

test('a server keeps its saved users, and names those whose revocation its file lacks', async (t) => {
  const { env, port, restartWith, file } = await serverOf(t)
  env.ORBIT_REDIS_ACL_FILE = file
  writeFileSync(file, `user default off\nuser admin on >admin ${rights.join(' ')}\n`)
  await restartWith(released)
  for (const name of ['ada', 'bob', 'cem'])
    await call(port, 'admin:admin', 'ACL', 'SETUSER', name, 'on', '>old', '+ping')
  await call(port, 'admin:admin', 'ACL', 'SAVE')
  await call(port, 'admin:admin', 'ACL', 'DELUSER', 'bob')
  await call(port, 'admin:admin', 'ACL', 'SETUSER', 'cem', 'resetpass', '>new')
  await assert.rejects(restartWith(root), /from these users: bob cem;/)

  writeFileSync(file, `${readFileSync(file, 'utf8').replace(/^user (bob|cem) .*\n/gm, '')}user cem on >new +ping\n`)
  await restartWith(root)
  assert.deepEqual(await admitted(port, ['ada:old', 'bob:old', 'cem:old', 'cem:new']), ['ada:old', 'cem:new'])
})

test('a server whose password only a command has set does not start open', async (t) => {
  const { env, port, restartWith } = await serverOf(t)
  await restartWith(released)
  await call(port, 'default:any', 'CONFIG', 'SET', 'requirepass', 'word')
  await assert.rejects(restartWith(root), /from these users: default;/)

  env.ORBIT_REDIS_REQUIREPASS = 'word'
  await restartWith(root)
  assert.deepEqual(await admitted(port, ['default:any', 'default:word']), ['default:word'])
})

test("a cluster's users and tokens hold on every node after an upgrade with all nodes stopped", async (t) => {
  const cluster = new TestCluster(t, { env: { ORBIT_REDIS_REQUIREPASS: 'old', ORBIT_ACCESS_LOGIN_FAILURES_MAX: '0' } })
  const installations = [0, 1, 2].map(() => installed(t))
  await cluster.start((index) => ({ launcher: installations[index].launcher }))
  const [first, second, third] = cluster.nodes
  const asDefault = ({ ports }: TestNode, ...command: string[]) => call(ports.redis, 'default:new', ...command)
  await call(first.ports.redis, 'default:old', 'CONFIG', 'SET', 'requirepass', 'new')
  const names = ['ada', 'bob', 'cem']
  const tokens = new Map<string, string>()
  for (const name of names) {
    await asDefault(first, 'ACL', 'SETUSER', name, 'on', `>${name}`, ...rights)
    const headers = { authorization: `Basic ${btoa(`${name}:${name}`)}`, 'content-type': 'application/json' }
    const reply = await fetch(`${first.url}/v1/tokens`, { method: 'POST', headers, body: '{"rules":["~*","+get"]}' })
    tokens.set(name, ((await reply.json()) as { token: string }).token)
  }
  const loginsOf = (users: string[]) => ['default:new', ...users.map((name) => `${name}:${name}`)]
  async function assertOnly(...users: string[]): Promise<void> {
    for (const { ports, url } of cluster.nodes) {
      assert.deepEqual(await admitted(ports.redis, ['default:old', ...loginsOf(names)]), loginsOf(users))
      for (const [name, token] of tokens) {
        const { status } = await fetch(`${url}/v1/kv/key`, { headers: { authorization: `Bearer ${token}` } })
        assert.equal(status, users.includes(name) ? 404 : 401, `the token of ${name}`)
      }
    }
  }
  await asDefault(third, 'ACL', 'DELUSER', 'cem')
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')))
  for (const installation of installations) installation.install(root)
  await assert.rejects(first.start(), /otherwise than the cluster has them: default;/)
  for (const { env } of cluster.nodes) env.ORBIT_REDIS_REQUIREPASS = 'new'
  await Promise.all(cluster.nodes.map((node) => node.start()))
  await cluster.untilHealthy()
  await assertOnly('ada', 'bob')

  const { metadata } = await cluster.admin()
  await eventually(() => metadata.refresh().then(() => !metadata.get('shared', 'users')!.text.includes('ada')))
  await eventually(async () => (await asDefault(second, 'ACL', 'DELUSER', 'bob')).includes('"1"'))
  await Promise.all(cluster.nodes.map((node) => node.kill()))
  await Promise.all(cluster.nodes.map((node) => node.start()))
  await cluster.untilHealthy()
  await eventually(async () => assertOnly('ada').then(() => true))
})
