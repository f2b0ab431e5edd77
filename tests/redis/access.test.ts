/** Access to a real server process: TLS with openssl and redis-cli, certificate rotation, and file descriptor exhaustion. */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { copyFileSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, describe, test } from 'node:test'
import tls from 'node:tls'
import { makeAuthority, missingOpenssl } from '@orbitkv/runtime/certificates'
import { type Server, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { RawClient } from './resp.ts'
import { missing } from './servers.ts'

const folder = mkdtempSync(join(tmpdir(), 'orbit-access-'))
after(() => rmSync(folder, { recursive: true, force: true }))

function serve(name: string, args: readonly string[], wrapper: readonly string[] = []): Promise<Server> {
  return startServer(['--data', join(folder, name), ...args], { env: { ORBIT_DEBUG: '1' }, wrapper })
}

interface Ran {
  readonly code: number | null
  readonly output: string
}

function run(command: string, args: readonly string[], input = ''): Promise<Ran> {
  return new Promise((resolve) => {
    const child = execFile(command, [...args], { timeout: 20_000 }, (_error, stdout, stderr) =>
      resolve({ code: child.exitCode, output: stdout + stderr }),
    )
    child.stdin?.end(input)
  })
}

const skip = missingOpenssl() || missing('redis-cli')

describe('TLS', { skip }, () => {
  test('redis-cli and openssl connect, invalid certificates are rejected, and new ones are loaded', async () => {
    const ours = makeAuthority(folder, 'ours')
    const others = makeAuthority(folder, 'others')
    const [first, second, client, stranger] = [
      ours.issue('first'),
      ours.issue('second'),
      ours.issue('client'),
      others.issue('stranger'),
    ]
    const [certFile, keyFile] = [join(folder, 'server.pem'), join(folder, 'server.key')]
    const install = ({ certificateFile, keyFile: from }: typeof first): void => {
      copyFileSync(certificateFile, certFile)
      copyFileSync(from, keyFile)
    }
    install(first)
    const files = ['--tls-cert', certFile, '--tls-key', keyFile, '--tls-ca', ours.certificateFile]
    const server = await serve('tls', ['--tls-port', String(await freePort()), ...files])
    try {
      const tlsPort = server.listeners.redis.tls_port!
      const cli = (own: typeof client | undefined, ...command: string[]): Promise<Ran> => {
        const shown = own === undefined ? [] : ['--cert', own.certificateFile, '--key', own.keyFile]
        const secure = ['--tls', '--cacert', ours.certificateFile, ...shown]
        return run('redis-cli', ['-h', '127.0.0.1', '-p', String(tlsPort), ...secure, ...command])
      }
      assert.equal((await cli(client, 'SET', 'a', '1')).output.trim(), 'OK')
      assert.equal((await cli(client, 'GET', 'a')).output.trim(), '1')
      assert.doesNotMatch((await cli(undefined, 'GET', 'a')).output, /^1/)
      assert.doesNotMatch((await cli(stranger, 'GET', 'a')).output, /^1/)
      await server.run.says(/a TLS handshake failed/, 'stderr')
      const args = [
        's_client',
        '-connect',
        `127.0.0.1:${tlsPort}`,
        '-CAfile',
        ours.certificateFile,
        '-verify_return_error',
      ]
      const shown = await run(
        'openssl',
        [...args, '-cert', client.certificateFile, '-key', client.keyFile, '-quiet'],
        'QUIT\r\n',
      )
      assert.match(shown.output, /\+OK/)
      const old = await run('openssl', [...args, '-tls1_1'], 'QUIT\r\n')
      assert.doesNotMatch(old.output, /\+OK/)

      // An open connection survives a certificate change.
      const open = tls.connect({
        host: '127.0.0.1',
        port: tlsPort,
        ca: ours.certificate,
        cert: client.certificate,
        key: client.key,
      })
      await once(open, 'secureConnect')
      assert.equal(open.getPeerCertificate().subject.CN, 'first')
      install(second)
      const plain = await RawClient.connect(server.port)
      const set = await plain.call('CONFIG', 'SET', 'tls-cert-file', certFile, 'tls-key-file', keyFile)
      assert.deepEqual(set, { status: 'OK' })
      assert.match(
        (await run('openssl', [...args, '-cert', client.certificateFile, '-key', client.keyFile], 'QUIT\r\n')).output,
        /CN ?= ?second/,
      )
      const pong = once(open, 'data')
      open.write('PING\r\n')
      assert.equal(String((await pong)[0]), '+PONG\r\n')
      open.destroy()

      // Invalid files are rejected with an error and change nothing.
      const wrong = await plain.call('CONFIG', 'SET', 'tls-key-file', first.keyFile)
      assert.ok('error' in wrong && /Unable to update TLS configuration/.test(wrong.error), JSON.stringify(wrong))
      const trusting = await plain.call('CONFIG', 'SET', 'tls-ca-cert-file', '')
      assert.ok(
        'error' in trusting && /Unable to update TLS configuration/.test(trusting.error),
        JSON.stringify(trusting),
      )
      assert.equal((await cli(client, 'GET', 'a')).output.trim(), '1')

      // The server also detects changed files without a command.
      install(first)
      await server.run.says(/reloaded the TLS certificates/, 'stderr')
      assert.match(
        (await run('openssl', [...args, '-cert', client.certificateFile, '-key', client.keyFile], 'QUIT\r\n')).output,
        /CN ?= ?first/,
      )
      plain.close()
    } finally {
      await server.stop('SIGKILL')
    }
  })
})

describe('users', () => {
  test('a lost ACL file removes no user and opens no server', async () => {
    const file = join(folder, 'lost.acl')
    const start = () => serve('lost', ['--acl-file', file])
    await assert.rejects(start(), /lost.acl \(it does not exist\)/)
    writeFileSync(file, 'user ada on >secret +@all\n')
    const server = await start()
    const client = await RawClient.connect(server.port)
    await client.call('AUTH', 'ada', 'secret')
    const users = await client.ok('ACL', 'LIST')
    renameSync(file, `${file}.old`)
    assert.match(JSON.stringify(await client.call('ACL', 'LOAD')), /lost.acl \(it does not exist\)/)
    writeFileSync(file, '# nobody\n')
    assert.match(JSON.stringify(await client.call('ACL', 'LOAD')), /it lists no user/)
    assert.deepEqual(await client.ok('ACL', 'LIST'), users)
    client.close()
    await server.stop()
    await assert.rejects(start(), /it lists no user/)
  })

  test('users are loaded from the configured file, and no password is shown anywhere', async () => {
    const file = join(folder, 'users.acl')
    writeFileSync(file, 'user default on >topsecret ~* &* +@all\nuser ada on >alsosecret ~ada:* +@all\n')
    const server = await serve('users', ['--acl-file', file, '--redis-host', '0.0.0.0'])
    try {
      const client = await RawClient.connect(server.port)
      assert.deepEqual(await client.call('PING'), { error: 'NOAUTH Authentication required.' })
      assert.deepEqual(await client.call('AUTH', 'default', 'topsecret'), { status: 'OK' })
      await client.call('CONFIG', 'SET', 'slowlog-log-slower-than', '0')
      await client.call('AUTH', 'ada', 'alsosecret')
      await client.call('HELLO', '2', 'AUTH', 'default', 'topsecret')
      await client.call('ACL', 'SETUSER', 'eve', 'on', '>thirdsecret')
      await client.call('CONFIG', 'SET', 'requirepass', 'fourthsecret')
      assert.deepEqual(await client.call('ACL', 'SAVE'), { status: 'OK' })
      const shown = JSON.stringify([
        await client.call('SLOWLOG', 'GET', '100'),
        await client.call('CONFIG', 'GET', '*'),
        await client.call('ACL', 'LIST'),
        await client.call('ACL', 'LOG'),
        await client.call('CLIENT', 'LIST'),
        await client.call('INFO', 'everything'),
        server.run.stderr,
      ])
      for (const secret of ['topsecret', 'alsosecret', 'thirdsecret', 'fourthsecret'])
        assert.ok(!shown.includes(secret), secret)
      assert.match(shown, /user eve on #[0-9a-f]{64}/)
      client.close()
    } finally {
      await server.stop('SIGKILL')
    }
  })
})

describe('too many open files', () => {
  test('new clients wait, connected clients continue, and waiting clients are served when others leave', async () => {
    const server = await serve('files', [], ['sh', '-c', 'ulimit -n 100; exec "$0" "$@"'])
    const newcomers: PendingPing[] = []
    try {
      const client = await RawClient.connect(server.port)
      assert.deepEqual(await client.call('SET', 'a', '1'), { status: 'OK' })
      for (let i = 0; i < 200; i++) newcomers.push(ping(server.port))
      await server.run.says(/ORBITKV_FEW_DESCRIPTORS/, 'stderr')
      assert.deepEqual(await client.call('SET', 'a', '2'), { status: 'OK' })
      assert.deepEqual(await client.call('GET', 'a'), { bulk: '2' })
      const served = newcomers.filter(({ answer }) => answer !== undefined).length
      assert.ok(served < 100, `${served} were served at a time`)
      // Each client disconnects once it is answered, which frees a descriptor.
      const answers = await Promise.all(
        newcomers.map(async ({ socket, answered }) => {
          const answer = await answered
          socket.destroy()
          return answer
        }),
      )
      assert.deepEqual(new Set(answers), new Set(['+PONG\r\n']))
      assert.equal(server.run.child.exitCode, null)
      client.close()
    } finally {
      for (const { socket } of newcomers) socket.destroy()
      await server.stop('SIGKILL')
    }
  })
})

interface PendingPing {
  readonly socket: net.Socket
  /** The reply to PING, or an empty string if the connection closes first. */
  readonly answered: Promise<string>
  answer?: string
}

function ping(port: number): PendingPing {
  const socket = net.connect(port, '127.0.0.1', () => socket.write('PING\r\n'))
  const answered = new Promise<string>((resolve) => {
    socket.once('data', (bytes) => resolve(String(bytes)))
    socket.once('error', () => resolve(''))
    socket.once('close', () => resolve(''))
  })
  const newcomer: PendingPing = { socket, answered }
  void answered.then((answer) => {
    newcomer.answer = answer
  })
  return newcomer
}
