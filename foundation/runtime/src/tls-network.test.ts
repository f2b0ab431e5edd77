/** The TLS network: the contract suite, and certificate handling. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { mkdtempSync, rmSync } from 'node:fs'
import net from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, describe, test } from 'node:test'
import tls from 'node:tls'
import { hasCode, Random } from '@orbitkv/base'
import { type Issued, makeAuthority, missingOpenssl } from './certificates.ts'
import type { Connection } from './network.ts'
import { networkSuite } from './network-suite.ts'
import { createTlsNetwork, type TlsOptions } from './tls-network.ts'

const skip = missingOpenssl()
const folder = mkdtempSync(join(tmpdir(), 'orbit-tls-'))
after(() => rmSync(folder, { recursive: true, force: true }))

if (skip !== false) test('TLS', { skip }, () => {})
else {
  const ours = makeAuthority(folder, 'ours')
  const others = makeAuthority(folder, 'others')
  const [server, client, stranger] = [ours.issue('server'), ours.issue('client'), others.issue('stranger')]
  const optionsOf = (issued: Issued, more: Partial<TlsOptions> = {}): TlsOptions => ({
    certificate: issued.certificate,
    key: issued.key,
    authorities: ours.certificate,
    clients: 'none',
    ...more,
  })

  const halfOpen = { ca: ours.certificate, allowHalfOpen: true }
  networkSuite('TLS', () => ({
    network: createTlsNetwork(optionsOf(server)),
    host: '127.0.0.1',
    sendsLater: true,
    halfOpen: (address) => tls.connect({ ...halfOpen, ...address }),
    pass: (promise) => promise,
  }))
  describe('certificates', certificates)
  describe('records', records)

  function certificates(): void {
    /** Whether a client with this certificate is accepted. Only then does it receive a greeting. */
    async function isLetIn(clients: TlsOptions['clients'], shown: Issued | undefined): Promise<boolean> {
      const failures: string[] = []
      const network = createTlsNetwork(optionsOf(server, { clients }), (_, reason) => failures.push(reason))
      const listener = await network.listen({ host: '127.0.0.1', port: 0 }, greet)
      try {
        const own = shown === undefined ? {} : { cert: shown.certificate, key: shown.key }
        const isIn = await greeting({ port: listener.address.port, ca: ours.certificate, ...own })
        assert.equal(failures.length, isIn ? 0 : 1)
        return isIn
      } finally {
        await listener.close()
      }
    }

    test('client certificates: none accepts all, required needs one from the CA, optional accepts none or a valid one', async () => {
      assert.equal(await isLetIn('none', undefined), true)
      assert.equal(await isLetIn('required', client), true)
      assert.equal(await isLetIn('required', undefined), false)
      assert.equal(await isLetIn('required', stranger), false)
      assert.equal(await isLetIn('optional', undefined), true)
      assert.equal(await isLetIn('optional', client), true)
      assert.equal(await isLetIn('optional', stranger), false)
    })

    test('clients are told which certificate authorities are accepted', async () => {
      const network = createTlsNetwork(optionsOf(server, { clients: 'optional' }))
      const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (connection) => connection.end())
      const child = spawn('openssl', ['s_client', '-connect', `127.0.0.1:${listener.address.port}`])
      let output = ''
      child.stdout.on('data', (bytes: Buffer) => {
        output += bytes
      })
      await new Promise((resolve) => child.once('close', resolve))
      await listener.close()
      assert.match(output, /Acceptable client certificate CA names\n.*CN ?= ?ours/)
    })

    test('new certificates apply to new connections only, and invalid ones change nothing', async () => {
      const network = createTlsNetwork(optionsOf(stranger))
      const accepted: Connection[] = []
      const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (connection) => {
        accepted.push(connection)
        greet(connection)
      })
      const { port } = listener.address
      const before = tls.connect({ port, host: '127.0.0.1', ca: others.certificate })
      await new Promise((resolve) => before.once('data', resolve))
      await assert.rejects(greeting({ port, ca: ours.certificate }), /unable to verify|self-signed/)
      network.use(optionsOf(server))
      assert.equal(await greeting({ port, ca: ours.certificate }), true)
      assert.throws(
        () => network.use(optionsOf({ ...server, key: client.key })),
        (error) => hasCode(error, 'network.tls_unusable'),
      )
      const rsa = ours.issue('rsa', ['-newkey', 'rsa:2048'])
      assert.throws(
        () => network.use(optionsOf({ ...rsa, key: server.key })),
        (error) => hasCode(error, 'network.tls_unusable'),
      )
      assert.equal(await greeting({ port, ca: ours.certificate }), true)
      network.use(optionsOf(rsa))
      assert.equal(await greeting({ port, ca: ours.certificate }), true)
      const echoed = new Promise((resolve) => before.once('data', resolve))
      accepted[0]?.send(Buffer.from('still here'), 0, 10)
      assert.equal(String(await echoed), 'still here')
      before.destroy()
      await listener.close()
    })

    test('a non-TLS client is rejected, and a silent one is not passed to the server', async () => {
      const failures: string[] = []
      const network = createTlsNetwork(optionsOf(server), (_, reason) => failures.push(reason))
      let handedOut = 0
      const listener = await network.listen({ host: '127.0.0.1', port: 0 }, () => void handedOut++)
      const plain = net.connect(listener.address.port, '127.0.0.1', () => plain.write('PING\r\n'))
      plain.resume()
      await new Promise((resolve) => plain.once('close', resolve))
      assert.equal(failures.length, 1)
      const silent = net.connect(listener.address.port, '127.0.0.1')
      await new Promise((resolve) => silent.once('connect', resolve))
      const closed = new Promise((resolve) => silent.once('close', resolve))
      silent.resume()
      await listener.close()
      await closed
      assert.equal(handedOut, 0)
    })

    test('a client that disconnects during the handshake is dropped immediately', async () => {
      const failures: string[] = []
      const network = createTlsNetwork(optionsOf(server), (_, reason) => failures.push(reason))
      const listener = await network.listen({ host: '127.0.0.1', port: 0 }, greet)
      // Send nothing, or the start of a record.
      for (const said of [[], [22, 3, 1, 2, 0, 1]]) {
        const socket = net.connect(listener.address.port, '127.0.0.1')
        socket.resume()
        socket.end(Uint8Array.from(said))
        await new Promise((resolve) => socket.once('close', resolve))
      }
      await listener.close()
      assert.equal(failures.length, 2)
      assert.ok(!failures.includes('ERR_TLS_HANDSHAKE_TIMEOUT'))
    })

    test('TLS versions disabled in Node are refused', async () => {
      const { DEFAULT_MIN_VERSION: min, DEFAULT_MAX_VERSION: max } = tls
      for (const only of ['TLSv1.2', 'TLSv1.3'] as const) {
        tls.DEFAULT_MIN_VERSION = tls.DEFAULT_MAX_VERSION = only
        const network = createTlsNetwork(optionsOf(server))
        const listener = await network.listen({ host: '127.0.0.1', port: 0 }, greet)
        tls.DEFAULT_MIN_VERSION = min
        tls.DEFAULT_MAX_VERSION = max
        for (const asked of ['TLSv1.2', 'TLSv1.3'] as const) {
          const options = { port: listener.address.port, ca: ours.certificate, minVersion: asked, maxVersion: asked }
          assert.equal(await greeting(options), asked === only, `${asked} where there is only ${only}`)
        }
        await listener.close()
      }
    })

    test('session tickets resume a session, also when client certificates are requested', async () => {
      const network = createTlsNetwork(optionsOf(server, { clients: 'required' }))
      const listener = await network.listen({ host: '127.0.0.1', port: 0 }, greet)
      const own = { port: listener.address.port, ca: ours.certificate, cert: client.certificate, key: client.key }
      const first = tls.connect({ host: '127.0.0.1', ...own })
      const session = new Promise<Buffer>((resolve) => first.once('session', resolve))
      first.resume()
      const again = tls.connect({ host: '127.0.0.1', ...own, session: await session })
      await new Promise((resolve) => again.once('data', resolve))
      assert.equal(again.isSessionReused(), true)
      first.destroy()
      again.destroy()
      await listener.close()
    })
  }

  function records(): void {
    for (const version of ['-tls1_2', '-tls1_3']) {
      test(`${version}: a client may ask for records of 512 bytes`, async () => {
        const network = createTlsNetwork(optionsOf(server))
        const sent = Buffer.alloc(200_000, 'a')
        const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (connection) => {
          connection.send(sent, 0, sent.length)
        })
        const args = [
          's_client',
          '-connect',
          `127.0.0.1:${listener.address.port}`,
          version,
          '-maxfraglen',
          '512',
          '-quiet',
        ]
        const child = spawn('openssl', args, { stdio: ['pipe', 'pipe', 'ignore'] })
        const ended = new Promise((resolve) => child.once('close', resolve))
        let receivedBytes = 0
        child.stdout.on('data', (bytes: Buffer) => {
          receivedBytes += bytes.length
          if (receivedBytes >= sent.length) child.kill()
        })
        await ended
        assert.equal(receivedBytes, sent.length)
        await listener.close()
      })
    }

    for (const maxVersion of ['TLSv1.2', 'TLSv1.3'] as const) {
      test(`${maxVersion}: fragmented input is reassembled, and large output is split into records`, async () => {
        const network = createTlsNetwork(optionsOf(server))
        const listener = await network.listen({ host: '127.0.0.1', port: 0 }, (connection) => {
          connection.onData = (bytes, start, end) => void connection.send(bytes.slice(start, end), 0, end - start)
        })
        // A proxy that splits the stream into 997-byte fragments, a size that does not line up with TLS records.
        const between = net.createServer({ noDelay: true }, (near) => {
          const far = net.connect({ port: listener.address.port, host: '127.0.0.1', noDelay: true })
          near.on('data', (bytes: Buffer) => {
            for (let at = 0; at < bytes.length; at += 997) far.write(bytes.subarray(at, at + 997))
          })
          far.pipe(near)
          near.on('close', () => far.destroy())
        })
        await new Promise<void>((resolve) => between.listen(0, '127.0.0.1', resolve))
        const { port } = between.address() as net.AddressInfo
        const socket = tls.connect({ port, host: '127.0.0.1', ca: ours.certificate, maxVersion })
        const sent = Buffer.from(new Random(3).bytes(300_000))
        const parts: Buffer[] = []
        let receivedBytes = 0
        const isBack = new Promise<void>((resolve) => {
          socket.on('data', (bytes: Buffer) => {
            parts.push(bytes)
            receivedBytes += bytes.length
            if (receivedBytes >= sent.length) resolve()
          })
        })
        socket.write(sent)
        await isBack
        assert.ok(Buffer.concat(parts).equals(sent))
        assert.equal(socket.getProtocol(), maxVersion)
        socket.destroy()
        between.close()
        await listener.close()
      })
    }
  }
}

function greet(connection: Connection): void {
  connection.send(Buffer.from('hello'), 0, 5)
}

/** True if the server sends its greeting, false if it closes first. Rejects if the client refuses the server. */
function greeting(options: tls.ConnectionOptions): Promise<boolean> {
  return new Promise((resolve, reject) => {
    const socket = tls.connect({ host: '127.0.0.1', ...options })
    let isSecure = false
    socket.once('secureConnect', () => {
      isSecure = true
    })
    socket.once('data', () => {
      resolve(true)
      socket.destroy()
    })
    // In TLS 1.3 the client finishes before the server checks its certificate, so a rejection arrives later as an
    // alert.
    socket.once('error', (error: NodeJS.ErrnoException) => {
      const isOurs = isSecure || /ALERT|ECONNRESET|SSL/.test(error.code ?? '')
      if (isOurs) resolve(false)
      else reject(error)
    })
    socket.once('close', () => resolve(false))
  })
}
