/**
 * Sockets that are read in one batch, where handling one connection's data can affect a later one. network-suite.ts
 * covers the rest.
 */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import net from 'node:net'
import { describe, test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { Worker } from 'node:worker_threads'
import { afterDelivery, type NativeConnection, openNativeSockets } from './native-connections.ts'
import type { Connection } from './network.ts'
import { createRealNetwork } from './real-network.ts'

const skip = !openNativeSockets() && 'needs the native addon, on Linux'
const network = createRealNetwork({ path: 'native' })
const module = JSON.stringify(fileURLToPath(new URL('./real-network.ts', import.meta.url)))
const host = '127.0.0.1'
const turns = 20

describe('connections that are read together', { skip, timeout: 120_000 }, () => {
  /** Opens two connections that both have unread data. `first` is called on the first delivery, with the other one. */
  async function twoAtOnce(first: (other: Connection) => void): Promise<{ texts: string[]; other: Connection }> {
    const accepted: Connection[] = []
    const texts: string[] = []
    let other: Connection | undefined
    const listener = await network.listen({ host, port: 0 }, (connection) => {
      accepted.push(connection)
      connection.onData = (bytes, start, end) => {
        texts.push(Buffer.from(bytes.slice(start, end)).toString('latin1'))
        if (other !== undefined) return
        other = accepted.find((one) => one !== connection) as Connection
        first(other)
      }
    })
    const clients = [await network.connect(listener.address), await network.connect(listener.address)]
    while (accepted.length < 2) await nextTurn()
    for (const client of clients) client.send(Buffer.from('abc'), 0, 3)
    for (let turn = 0; turn < turns || other === undefined; turn++) await nextTurn()
    for (const client of clients) client.onClose = () => {}
    await listener.close()
    setImmediate(() => setTimeout(() => clients.forEach((client) => void client.destroy()), 100))
    return { texts, other }
  }

  test('a connection paused by the handler of another receives its data once, after resuming', async () => {
    const { texts, other } = await twoAtOnce((behind) => behind.pause())
    assert.deepEqual(texts, ['abc'])
    other.resume()
    other.pause()
    other.resume()
    for (let turn = 0; turn < turns; turn++) await nextTurn()
    assert.deepEqual(texts, ['abc', 'abc'])
  })

  test('a connection destroyed by the handler of another receives only its close event', async () => {
    let closes = 0
    const { texts } = await twoAtOnce((behind) => {
      behind.onClose = () => closes++
      behind.destroy()
      assert.equal(closes, 0)
    })
    assert.deepEqual([texts, closes], [['abc'], 1])
  })

  test('a client that sends a request and half-closes receives the reply', async () => {
    const listener = await network.listen({ host, port: 0 }, (connection) => {
      connection.onData = () => afterDelivery(() => void connection.send(Buffer.from('reply'), 0, 5))
    })
    const client = net.connect({ port: listener.address.port, host, allowHalfOpen: true })
    client.end('request')
    const [reply] = await once(client, 'data')
    assert.equal(String(reply), 'reply')
    client.destroy()
    await listener.close()
  })

  test('a connection gets the lowest free descriptor, from which the accept gate infers how many are in use', async () => {
    let numbers: [number, number] | undefined
    const listener = await network.listen({ host, port: 0 }, (connection) => {
      const next = fs.openSync('/dev/null', 'r')
      fs.closeSync(next)
      numbers = [(connection as NativeConnection).fd, next]
    })
    const client = await network.connect(listener.address)
    while (numbers === undefined) await nextTurn()
    const [own, next] = numbers
    assert.ok(own < next, `${own} is taken, ${next} is free`)
    client.destroy()
    await listener.close()
  })

  test('an exception in one handler is thrown after the other deliveries, and an idle process exits', () => {
    const script = `
      import { createRealNetwork } from ${module}
      const network = createRealNetwork({ path: 'native' })
      process.on('uncaughtException', ({ message }) => console.log(message))
      let count = 0
      const listener = await network.listen({ host: '${host}', port: 0 }, (connection) => {
        connection.onData = () => {
          setImmediate(() => connection.destroy())
          if (++count === 2) listener.close()
          throw new Error('mistake ' + count)
        }
      })
      for (let i = 0; i < 2; i++) (await network.connect(listener.address)).send(Buffer.from('x'), 0, 1)`
    const options = ['--conditions=orbit-source', '--disable-warning=ExperimentalWarning', '--input-type=module']
    const child = spawnSync(process.execPath, [...options, '-e', script], { encoding: 'utf8', timeout: 100_000 })
    assert.deepEqual([child.stdout, child.stderr, child.status], ['mistake 1\nmistake 2\n', '', 0])
  })

  test('a thread that is terminated closes its connections', async () => {
    const script = `
      const { parentPort } = require('node:worker_threads')
      import(${module}).then(async ({ createRealNetwork }) => {
        const listener = await createRealNetwork({ path: 'native' }).listen({ host: '${host}', port: 0 }, (connection) => {
          connection.onData = (bytes, start, end) => void connection.send(bytes, start, end)
        })
        parentPort.postMessage(listener.address.port)
      })`
    for (let round = 0; round < 3; round++) {
      const worker = new Worker(script, { eval: true, execArgv: ['--conditions=orbit-source'] })
      const [port] = await once(worker, 'message')
      const client = net.connect(port, host, () => client.write('x'))
      await once(client, 'data')
      const closed = once(client, 'close')
      await worker.terminate()
      client.on('error', () => {})
      await closed
    }
  })
})
