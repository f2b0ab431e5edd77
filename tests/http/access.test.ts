/** Each kind of user against each interface of a real server: rights, revocation, lockout, rate limits and the audit log. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { promisify } from 'node:util'
import { credentials, Metadata, makeClientConstructor, type ServiceDefinition } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'
import { connect } from '@orbitkv/client'
import { Redis } from 'ioredis'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, type Server, startServer } from '../support/orbit.ts'

type Login = readonly [user: string, password: string]

/** Every call rejects if it is refused. `follow` resolves once the stream is open. */
interface Interface {
  read(login: Login, key: string): Promise<unknown>
  write(login: Login, key: string): Promise<unknown>
  range(login: Login, prefix: string): Promise<unknown>
  follow(login: Login, prefix: string): Promise<{ ended: Promise<unknown> }>
}

const endOf = (prefix: string) => prefix.slice(0, -1) + String.fromCharCode(prefix.charCodeAt(prefix.length - 1) + 1)

/** Instruments and actors are the keys `orders:NAME` and `actor:TYPE:ID`. Their streams are about the key that ends in 0. */
const patternsOf = (glob: string) =>
  [glob, `orders:${glob.replace(':', '-')}`, `actor:counter:${glob}`].map((key) => `~${key}`)
const order = { type: 'COMMAND_TYPE_PLACE', clientOrderId: 'a', side: 'SIDE_BUY', price: '1', quantity: '1' }

async function checked(request: Promise<Response>): Promise<Response> {
  const reply = await request
  if (!reply.ok && reply.status !== 404) throw new Error(`${reply.status} ${await reply.text()}`)
  return reply
}

/** Reads until `isLast` holds for what has come, or to the end. */
async function readUntil(reader: ReadableStreamDefaultReader, isLast: RegExp): Promise<string> {
  let text = ''
  while (!isLast.test(text)) {
    const { value } = await reader.read().catch(() => ({ value: undefined }))
    if (value === undefined) break
    text += Buffer.from(value)
  }
  return text
}

function interfacesOf(t: TestContext, { port, listeners }: Server): Record<string, Interface> {
  async function redis([user, password]: Login): Promise<Redis> {
    const client = new Redis(port, '127.0.0.1', {
      retryStrategy: null,
      lazyConnect: true,
      username: user,
      password,
      protocol: 3,
      enableReadyCheck: false,
    })
    t.after(() => client.disconnect())
    await new Promise((resolve, reject) => client.on('error', reject).connect().then(resolve, reject))
    return client
  }
  const http = (login: Login, path: string, init = {}) =>
    checked(
      fetch(`${listeners.http.url}/v1/${path}`, {
        ...init,
        headers: { authorization: `Basic ${btoa(login.join(':'))}` },
      }),
    )
  async function socket([user, password]: Login) {
    const client = await connect(listeners.http.url, { username: user, password, timeout: 60_000 })
    t.after(() => client.close())
    return client
  }
  const gateway = (path: string, body: object, authorization = '') =>
    checked(
      fetch(`${listeners.etcd.url}/v3/${path}`, {
        method: 'POST',
        headers: { authorization },
        body: JSON.stringify(body),
      }),
    )
  const etcd = async ([name, password]: Login, path: string, body: object) =>
    gateway(path, body, JSON.parse(await (await gateway('auth/authenticate', { name, password })).text()).token)
  const span = (prefix: string) => ({ key: btoa(prefix), range_end: btoa(endOf(prefix)) })
  const service = loadSync(join(root, 'serve/orders/orders.proto'))['orbit.orders.v1.Orders'] as ServiceDefinition
  const Orders = makeClientConstructor(service, 'Orders')
  const grpc = new Orders(`127.0.0.1:${listeners.orders.port}`, credentials.createInsecure(), {
    'grpc.enable_http_proxy': 0,
  })
  t.after(() => grpc.close())
  const argumentsOf = (login: Login, key: string) => {
    const metadata = new Metadata()
    metadata.set('authorization', `Basic ${btoa(login.join(':'))}`)
    return [{ ...order, instrument: key.replace(':', '-') }, metadata]
  }
  const orders = (method: string, login: Login, key: string) =>
    promisify(grpc[method]).apply(grpc, argumentsOf(login, key))
  return {
    orders: {
      read: (login, key) => orders('getDepth', login, key),
      write: (login, key) => orders('submit', login, key),
      range: (login, prefix) => orders('listActive', login, `${prefix}0`),
      async follow(login, prefix) {
        const stream = grpc.watchDepth(...argumentsOf(login, `${prefix}0`))
        const ended = new Promise((resolve) => stream.on('error', resolve))
        await once(stream, 'data')
        return { ended }
      },
    },
    actors: {
      read: (login, key) => http(login, `actors/counter/${key}`),
      write: (login, key) => http(login, `actors/counter/${key}/increment`, { method: 'POST', body: '{"args":[]}' }),
      range: (login, prefix) => http(login, `actors/counter?prefix=${prefix}`),
      async follow(login, prefix) {
        const reply = await http(login, `actors/counter/${prefix}0/events`)
        return { ended: readUntil(reply.body!.getReader(), /event: error/) }
      },
    },
    redis: {
      read: async (login, key) => (await redis(login)).get(key),
      write: async (login, key) => (await redis(login)).set(key, 'x'),
      range: async (login, prefix) => (await redis(login)).call('ORBIT.RANGE', prefix, endOf(prefix)),
      async follow(login, prefix) {
        const client = await redis(login)
        await client.call('ORBIT.WATCH', 'PREFIX', prefix)
        return { ended: new Promise((resolve) => client.once('end', resolve)) }
      },
    },
    http: {
      read: (login, key) => http(login, `kv/${key}`),
      write: (login, key) => http(login, `kv/${key}`, { method: 'PUT', body: 'x' }),
      range: (login, prefix) => http(login, `kv?prefix=${prefix}`),
      async follow(login, prefix) {
        const reply = await http(login, `watch?prefix=${prefix}`)
        return { ended: readUntil(reply.body!.getReader(), /event: error/) }
      },
    },
    websocket: {
      read: async (login, key) => (await socket(login)).get(key),
      write: async (login, key) => (await socket(login)).put(key, 'x'),
      range: async (login, prefix) => (await socket(login)).page({ prefix }),
      async follow(login, prefix) {
        const watch = (await socket(login)).watch({ prefix })
        await watch.ready
        return { ended: watch.next().catch(() => {}) }
      },
    },
    etcd: {
      read: (login, key) => etcd(login, 'kv/range', { key: btoa(key) }),
      write: (login, key) => etcd(login, 'kv/put', { key: btoa(key), value: btoa('x') }),
      range: (login, prefix) => etcd(login, 'kv/range', span(prefix)),
      async follow(login, prefix) {
        const reader = (await etcd(login, 'watch', { create_request: span(prefix) })).body!.getReader()
        assert.doesNotMatch(await readUntil(reader, /\n/), /canceled|error/)
        return { ended: readUntil(reader, /canceled|error/) }
      },
    },
  }
}

async function serve(t: TestContext, env: Record<string, string>) {
  const folder = temporaryFolder(t).path
  const users = [
    `app on >pw ${patternsOf('app:*').join(' ')} +@read +@write +orbit.actor`,
    'viewer on >pw ~* +@read',
    'off off >pw ~* +@all',
  ]
  // An administrator could connect while over a limit, and the client would then wait instead of failing.
  users.push(
    ...['orders', 'actors', 'redis', 'http', 'websocket', 'etcd'].map((name) => `${name} on >pw ~* +@all -@admin`),
  )
  writeFileSync(join(folder, 'users.acl'), users.map((user) => `user ${user}\n`).join(''))
  writeFileSync(join(folder, 'orders.toml'), 'instruments."*" = { tick = "1", lot = "1" }\n')
  const args = ['--acl-file=users.acl', '--http-port=0', '--etcd-port=0', '--orders=orders.toml', '--orders-port=0']
  args.push('--actors', join(root, 'apps/node/src/cli/commands/demo/actors.ts'))
  const server = await startServer(args, { folder, env: { ORBIT_REDIS_REQUIREPASS: 'admin-password', ...env } })
  const admin = new Redis(server.port, '127.0.0.1', { password: 'admin-password', enableReadyCheck: false })
  t.after(() => admin.disconnect())
  t.after(() => server.stop())
  await once(admin, 'ready')
  return { folder, server, admin, interfaces: Object.entries(interfacesOf(t, server)) }
}

const isAllowed = (call: Promise<unknown>) =>
  call.then(
    () => true,
    () => false,
  )

test('one server, every interface', async (t) => {
  const { folder, server, admin, interfaces } = await serve(t, { ORBIT_ACCESS_AUDIT_FILE: 'audit.jsonl' })
  /** Reading, writing, ranging and following under `app:`, and then under `other:`. */
  const rights: [Login, string][] = [
    [['default', 'admin-password'], 'rwRf rwRf'],
    [['app', 'pw'], 'rwRf ----'],
    [['viewer', 'pw'], 'r-Rf r-Rf'],
    [['off', 'pw'], '---- ----'],
    [['nobody', 'pw'], '---- ----'],
    [['app', 'stale-password'], '---- ----'],
    // The ACL file does not list the default user, which keeps its password.
    [['default', ''], '---- ----'],
  ]
  const revocations = {
    deleted: ['DELUSER', 'temporary'],
    disabled: ['SETUSER', 'temporary', 'off'],
    'given other keys': ['SETUSER', 'temporary', 'resetkeys', ...patternsOf('app:1*')],
    'denied the command': ['SETUSER', 'temporary', '-@read'],
    'given a new password': ['SETUSER', 'temporary', 'resetpass', '>new-password'],
  }
  for (const [name, { read, write, range, follow }] of interfaces) {
    await t.test(`${name}: each user has its rights, and stale passwords lock nobody out`, async () => {
      for (const [login, expected] of [...rights, rights[1]]) {
        const found = []
        for (const prefix of ['app:', 'other:']) {
          const calls = [
            read(login, `${prefix}1`),
            write(login, `${prefix}1`),
            range(login, prefix),
            follow(login, prefix),
          ]
          found.push((await Promise.all(calls.map(isAllowed))).map((is, i) => (is ? 'rwRf'[i] : '-')).join(''))
        }
        assert.equal(found.join(' '), expected, login.join(':'))
      }
    })
    for (const [change, command] of Object.entries(revocations)) {
      await t.test(`${name}: an idle stream ends when its user is ${change}`, async () => {
        await admin.call('ACL', 'SETUSER', 'temporary', 'reset', 'on', '>pw', ...patternsOf('app:*'), '+@read')
        const { ended } = await follow(['temporary', 'pw'], 'app:')
        await admin.call('ACL', ...command)
        // As in Redis, a connection outlives its password.
        if (name === 'redis' && command.includes('resetpass')) await admin.call('CLIENT', 'KILL', 'USER', 'temporary')
        await ended
        assert.equal(await isAllowed(follow(['temporary', 'pw'], 'app:')), false)
      })
    }
  }

  await t.test('a user limited to a prefix can use orbit get', async () => {
    const url = `redis://app@127.0.0.1:${server.port}`
    assert.equal((await orbit(['get', 'app:1', '--url', url], { env: { ORBIT_REDIS_PASSWORD: 'pw' } })).stdout, 'x')
  })

  await t.test('ACL LOAD keeps the password of a default user that the file does not list', async () => {
    await admin.call('ACL', 'LOAD')
    assert.equal((await fetch(`${server.listeners.http.url}/v1/kv/app:1`)).status, 401)
  })

  await t.test('the audit log has logins, user changes and administration, and no secret', async () => {
    await assert.rejects(admin.call('CONFIG', 'SET', 'requirepass', 'admin-password', 'timeout', '0'), /declared by/)
    const headers = { authorization: `Basic ${btoa('viewer:pw')}` }
    await fetch(`${server.listeners.http.url}/v1/backups`, { method: 'POST', headers, body: '{}' })
    const text = readFileSync(join(folder, 'audit.jsonl'), 'utf8')
    const entries = text
      .trim()
      .split('\n')
      .map((line) => JSON.parse(line))
    const count = (fields: object) =>
      entries.filter((entry) => Object.entries(fields).every(([name, value]) => entry[name] === value)).length
    for (const protocol of ['redis', 'http', 'etcd', 'orders']) {
      for (const outcome of ['ok', 'failed'])
        assert.ok(count({ event: 'login', protocol, user: 'app', outcome }), protocol)
    }
    assert.equal(count({ event: 'user', user: 'default', action: 'deleted', target: 'temporary' }), interfaces.length)
    assert.equal(count({ action: 'config|set', target: 'requirepass timeout', address: '127.0.0.1' }), 1)
    assert.equal(count({ event: 'admin', user: 'viewer', target: '/v1/backups', outcome: 'denied' }), 1)
    assert.doesNotMatch(text, /(admin|stale|new)-password|[0-9a-f]{64}/)
  })
})

test('a rate limit binds every interface', async (t) => {
  const { interfaces } = await serve(t, { ORBIT_ACCESS_USER_BYTES_PER_SECOND_MAX: '10' })
  for (const [name, { read, write }] of interfaces) {
    const key = 'k'.repeat(30)
    let refusal: unknown
    for (let i = 0; i < 50 && refusal === undefined; i++) {
      await (i === 0 ? write : read)([name, 'pw'], key).catch((error) => (refusal = error))
    }
    assert.match(String(refusal), /limit|too many/i, name)
  }
})
