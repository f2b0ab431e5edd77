/** `orbit serve` and its launcher: startup, logging, draining, signals, and leaving no orphan process. */

import assert from 'node:assert/strict'
import { spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { writeFileSync } from 'node:fs'
import { connect, type Socket } from 'node:net'
import { join } from 'node:path'
import { test } from 'node:test'
import { differences, schemas } from '@orbitkv/node'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, parseDocument, Run, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { cleanEnvironment } from '../support/process.ts'

test('serve prints its address and examples, drains on SIGTERM, and keeps acknowledged writes', async (context) => {
  const folder = temporaryFolder(context)
  const options = { folder: folder.path }
  const run = new Run(['serve', '--data', 'store', '--redis-port', '0', '--metrics-port', '0'], options)
  const [, url, port] = await run.says(
    /^OrbitKV \d\S+ serves store at (redis:\/\/127\.0\.0\.1:(\d+)) \(mmap, durability always\)\n/,
  )
  await run.says(new RegExp(`redis-cli -p ${port} set greeting hello`))
  await run.says(new RegExp(`import \\{ createClient \\} from 'redis'; .*${url}`))
  await orbitOk(['put', 'a', '1', '--url', url], options)
  run.child.kill('SIGTERM')
  const { code, stderr } = await run.finished
  assert.equal(code, 0)
  const lines = stderr.trimEnd().split('\n')
  assert.match(lines[0], /^\S+ \S+ info {2}ready url=redis:/)
  assert.match(lines[1], /stopping signal=SIGTERM/)
  assert.match(lines[2], /stopped$/)
  assert.equal((await orbitOk(['get', 'a', '--data', 'store'], options)).stdout, '1')
})

test('serve prints JSON, logs JSON lines, and takes settings from flags', async (context) => {
  const folder = temporaryFolder(context)
  const server = await startServer(['--data', 'store', '--durability', 'interval', '--log-format', 'json'], {
    folder: folder.path,
  })
  const { code, stdout, stderr } = await server.stop()
  assert.equal(code, 0)
  const document = parseDocument(stdout, schemas.serve.fields) as { durability: string; data: string; backend: string }
  assert.deepEqual([document.durability, document.data, document.backend], ['interval', 'store', 'mmap'])
  const lines = stderr
    .trimEnd()
    .split('\n')
    .map((line) => JSON.parse(line) as { message: string })
  for (const line of lines) assert.deepEqual(differences(line, schemas.log.fields, true), [])
  assert.deepEqual(
    lines.map(({ message }) => message),
    ['ready', 'stopping', 'stopped'],
  )
})

for (const workers of ['1', '2']) {
  test(`without a plaintext port, the printed address uses TLS and works, workers: ${workers}`, {
    skip: missingOpenssl(),
  }, async (context) => {
    const folder = temporaryFolder(context).path
    const authority = makeAuthority(folder, 'authority')
    const { certificateFile, keyFile } = authority.issue('server')
    const port = await freePort()
    const files = ['--tls-cert', certificateFile, '--tls-key', keyFile, '--tls-auth-clients', 'no']
    const args = [
      'serve',
      '--backend',
      'memory',
      '--workers',
      workers,
      '--metrics-port',
      '0',
      '--tls-port',
      String(port),
      ...files,
    ]
    const run = new Run(args, { folder, env: { ORBIT_REDIS_TLS_ONLY: 'true' } })
    const [, url] = await run.says(/^OrbitKV \d\S+ serves .* at (\S+) /)
    assert.equal(url, `rediss://127.0.0.1:${port}`)
    await run.says(new RegExp(`ready url=${url} `), 'stderr')
    const client = { folder, env: { NODE_EXTRA_CA_CERTS: authority.certificateFile } }
    await orbitOk(['put', 'a', '1', '--url', url], client)
    run.child.kill('SIGTERM')
    assert.equal((await run.finished).code, 0)
  })
}

test('with TLS and users, the suggested commands work once their placeholders are filled in', {
  skip: missingOpenssl() || (spawnSync('redis-cli', ['--version']).status !== 0 && 'redis-cli is not installed'),
}, async (context) => {
  const folder = temporaryFolder(context).path
  const authority = makeAuthority(folder, 'authority')
  const [own, client] = [authority.issue('server'), authority.issue('client')]
  writeFileSync(join(folder, 'users.acl'), 'user default off\nuser ada on >secret ~* +@all\n')
  const files = ['--tls-cert', own.certificateFile, '--tls-key', own.keyFile, '--tls-ca', authority.certificateFile]
  const ports = ['--metrics-port', '0', '--tls-port', String(await freePort())]
  const args = ['serve', '--backend', 'memory', '--acl-file', 'users.acl', ...ports, ...files]
  const run = new Run(args, { folder, env: { ORBIT_REDIS_TLS_ONLY: 'true' } })
  const [, redisCli, variables, get] = await run.says(/from a shell +redis-cli (.*)\nwith orbit +(.*) npx orbit (.*)\n/)
  const values: Record<string, string> = {
    'CA.pem': authority.certificateFile,
    'CLIENT.pem': client.certificateFile,
    'CLIENT.key': client.keyFile,
    HOST: '127.0.0.1',
    USER: 'ada',
    PASSWORD: 'secret',
  }
  const filled = (text: string) => text.replace(/\b[A-Z]+(\.\w+)?\b/g, (name) => values[name]).split(' ')

  assert.match(spawnSync('redis-cli', filled(redisCli), { input: 'secret\n', encoding: 'utf8' }).stdout, /OK\n$/)
  const env = Object.fromEntries(filled(variables).map((assignment) => assignment.split('=')))
  assert.equal((await orbitOk(filled(get), { folder, env })).stdout, 'hello')
  run.child.kill('SIGTERM')
  assert.equal((await run.finished).code, 0)
})

test('a client presents its certificate if the server requires one, and a missing one is reported', {
  skip: missingOpenssl(),
}, async (context) => {
  const folder = temporaryFolder(context).path
  const authority = makeAuthority(folder, 'authority')
  const [own, client] = [authority.issue('server'), authority.issue('client')]
  const port = await freePort()
  const files = ['--tls-cert', own.certificateFile, '--tls-key', own.keyFile, '--tls-ca', authority.certificateFile]
  const server = await startServer(['--backend', 'memory', '--tls-port', String(port), ...files])
  const put = (env: Record<string, string>) =>
    orbit(['put', 'a', '1', '--url', `rediss://127.0.0.1:${port}`], { folder, env })

  const trusting = { NODE_EXTRA_CA_CERTS: authority.certificateFile }
  const known = { ...trusting, ORBIT_CLIENT_CERT_FILE: client.certificateFile, ORBIT_CLIENT_KEY_FILE: client.keyFile }
  const ends = [await put(known), await put(trusting), await put({ NODE_EXTRA_CA_CERTS: '' })]
  const unreadable = [
    await put({ ...known, ORBIT_CLIENT_KEY_FILE: 'none' }),
    await put({ ...known, ORBIT_CLIENT_KEY_FILE: own.keyFile }),
  ]
  await server.stop()
  assert.deepEqual(
    [...ends, ...unreadable].map(({ code, stderr }) => [code, /\((cli\.\w+)\)$/m.exec(stderr)?.[1]]),
    [
      [0, undefined],
      [6, 'cli.certificate_wanted'],
      [6, 'cli.not_trusted'],
      [3, 'cli.tls_file'],
      [3, 'cli.tls_file'],
    ],
  )
})

test('the memory backend persists nothing', async (context) => {
  const folder = temporaryFolder(context)
  const options = { folder: folder.path }
  const first = await startServer(['--backend', 'memory'], options)
  await orbitOk(['put', 'a', '1', '--url', first.url], options)
  await first.stop()
  const second = await startServer(['--backend', 'memory'], options)
  assert.equal((await orbit(['get', 'a', '--url', second.url], options)).code, 1)
  await second.stop()
})

test('Ctrl-C exits with 0, and a second signal exits immediately', async () => {
  const server = await startServer(['--backend', 'memory'])
  server.run.child.kill('SIGINT')
  assert.equal((await server.run.finished).code, 0)

  const slow = await startServer(['--backend', 'memory', '--drain-timeout', '10m'])
  const client = await clientThatDoesNotRead(slow.port)
  slow.run.child.kill('SIGTERM')
  await slow.run.says(/stopping signal=SIGTERM connections=\d /, 'stderr')
  slow.run.child.kill('SIGTERM')
  assert.equal((await slow.run.finished).code, 143)
  client.destroy()
})

for (const workers of [1, 2]) {
  test(`SHUTDOWN stops the server like SIGTERM, workers: ${workers}`, async () => {
    const server = await startServer(['--backend', 'memory', '--workers', String(workers)])
    const client = connect(server.port, '127.0.0.1')
    client.write('SET a 1\r\nSHUTDOWN\r\nSHUTDOWN NOSAVE\r\n')
    let said = ''
    client.on('data', (bytes) => {
      said += bytes
    })
    await once(client, 'close')
    assert.equal(said, '+OK\r\n')
    const { code, stderr } = await server.run.finished
    assert.equal(code, 0)
    assert.match(stderr, /stopping signal=SIGTERM/)
  })
}

test('the drain has a deadline', async () => {
  const server = await startServer(['--backend', 'memory', '--drain-timeout', '50ms'])
  const client = await clientThatDoesNotRead(server.port)
  const { code, stderr } = await server.stop()
  assert.equal(code, 0)
  assert.match(stderr, /stopping signal=SIGTERM connections=\d+ within="50 ms"/)
  client.destroy()
})

/** Requests far more than the socket buffers hold and reads only the first reply, so that the server has unsent replies. */
async function clientThatDoesNotRead(port: number): Promise<Socket> {
  const client = connect(port, '127.0.0.1')
  client.on('error', () => undefined)
  await once(client, 'connect')
  const value = 'v'.repeat(1_000_000)
  client.write(`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$${value.length}\r\n${value}\r\n`)
  await once(client, 'data')
  client.pause()
  client.write('GET k\r\n'.repeat(64))
  // A reply to a later request of another client shows that the server has read these.
  const other = connect(port, '127.0.0.1')
  await once(other, 'connect')
  other.write('PING\r\n')
  await once(other, 'data')
  other.destroy()
  await once(other, 'close')
  return client
}

// Older Node versions lack process.execve, so the launcher spawns a child. Deleting the function simulates that.
const asOlderNode = { nodeFlags: ['--import', 'data:text/javascript,process.execve=undefined'] }

for (const [name, nodeFlags] of [
  ['the launcher becomes the command', []],
  ['the launcher starts a child', asOlderNode.nodeFlags],
] as const) {
  test(`${name}: exit codes, input, output and signals pass through unchanged`, async (context) => {
    const folder = temporaryFolder(context)
    const options = { folder: folder.path, nodeFlags }
    await orbitOk(['put', 'k', '-', '--data', 'store'], { ...options, input: Buffer.from([0, 1, 255]) })
    assert.deepEqual((await orbitOk(['get', 'k', '--data', 'store'], options)).bytes, Buffer.from([0, 1, 255]))
    assert.equal((await orbit(['get', 'none', '--data', 'store'], options)).code, 1)
    const variables = { ...options, env: { ORBIT_DATA_DIR: 'store' } }
    assert.deepEqual((await orbitOk(['get', 'k'], variables)).bytes, Buffer.from([0, 1, 255]), 'variables pass')
    assert.equal((await orbit(['gett'], options)).code, 2)
    const server = await startServer(['--backend', 'memory'], options)
    assert.equal(server.pid === server.run.child.pid, nodeFlags.length === 0, 'one process, or two')
    assert.equal((await server.stop()).code, 0)
    const killed = await startServer(['--backend', 'memory'], options)
    process.kill(killed.pid, 'SIGKILL')
    assert.deepEqual([(await killed.run.finished).code, (await killed.run.finished).signal], [null, 'SIGKILL'])
  })
}

test('a launcher that is killed leaves no server behind', async (context) => {
  const folder = temporaryFolder(context)
  const server = await startServer(['--data', join(folder.path, 'store')], asOlderNode)
  assert.notEqual(server.pid, server.run.child.pid)
  server.run.child.kill('SIGKILL')
  // The server inherits the launcher's pipes, so they close only when it has exited.
  const { stderr } = await server.run.finished
  assert.match(stderr, /stopping signal=SIGTERM/)
  assert.match(stderr, /stopped\n$/)
})

for (const [name, nodeOptions] of [
  ['that becomes the command', ''],
  ['that starts a child', asOlderNode.nodeFlags.join(' ')],
] as const) {
  test(`npx that is stopped leaves no server behind, with a launcher ${name}`, async () => {
    const args = ['--no', 'orbit', 'serve', '--backend', 'memory', '--redis-port', '0', '--metrics-port', '0']
    const npx = spawn('npx', args, {
      cwd: root,
      env: { ...cleanEnvironment(), NODE_OPTIONS: nodeOptions },
      stdio: ['ignore', 'ignore', 'pipe'],
    })
    let stderr = ''
    for await (const bytes of npx.stderr) {
      stderr += bytes
      // The server also holds the pipe, so the loop ends once both processes have exited.
      if (npx.exitCode === null && !npx.killed && stderr.includes(' ready ')) npx.kill('SIGTERM')
    }
    assert.match(stderr, /stopping signal=SIGTERM.*\n.* stopped\n$/)
  })
}

test('Ctrl-C reaches both the launcher and the child, and counts once', async () => {
  const server = await startServer(['--backend', 'memory'], asOlderNode)
  server.run.child.kill('SIGINT')
  process.kill(server.pid, 'SIGINT')
  const { code, stderr } = await server.run.finished
  assert.equal(code, 0, stderr)
  assert.match(stderr, /stopped\n$/)
})
