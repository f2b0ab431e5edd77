/** Finds out by connecting which ports are open in this network namespace, and who gets in on each. */

import { readFileSync } from 'node:fs'
import http2 from 'node:http2'
import net from 'node:net'
import tls from 'node:tls'
import { ordersMethods } from '@orbitkv/orders-api'
import type { Certificates } from './setups.ts'

/** An address of the namespace that is not loopback. A connection to it also comes from it. */
export const remoteHost = '192.0.2.1'

export interface Door {
  readonly listener: string
  readonly host: string
  readonly port: number
  readonly tls: boolean
  readonly needsCertificate: boolean
  readonly withoutLogin: string
}

/** Undefined if the port does not answer in its protocol, and otherwise whether it admits a client without a password. */
type Answer = boolean | undefined

export function listeningPorts(): number[] {
  const table = ['tcp', 'tcp6'].map((name) => readFileSync(`/proc/net/${name}`, 'utf8')).join('')
  const ports = Array.from(table.matchAll(/^ *\d+: \w+:(\w+) \S+ 0A /gm), ([, port]) => Number.parseInt(port, 16))
  return [...new Set(ports)].sort((a, b) => a - b)
}

/** Tries clear text, TLS, and TLS with a certificate, and then the first that answers from another address. */
export async function tryDoor(
  { listener, host, port }: Door,
  { authority, client }: Certificates,
): Promise<Door | undefined> {
  const secure = {
    ca: authority.certificate,
    servername: 'localhost',
    ...(listener === 'orders' && { ALPNProtocols: ['h2'] }),
  }
  for (const options of [undefined, secure, { ...secure, cert: client.certificate, key: client.key }]) {
    const knock = (at: string): Promise<Answer> => {
      const socket = options ? tls.connect({ host: at, port, ...options }) : net.connect(port, at)
      const answer = listener === 'orders' ? callOrders(socket) : ask(socket, listener, at)
      return answer.finally(() => socket.destroy())
    }
    const isLocalAdmitted = await knock(host === '0.0.0.0' ? '127.0.0.1' : host)
    if (isLocalAdmitted === undefined) continue
    const withoutLogin = (await knock(remoteHost)) ? 'anybody' : isLocalAdmitted ? 'this machine' : 'nobody'
    return {
      listener,
      host,
      port,
      tls: options !== undefined,
      needsCertificate: 'cert' in (options ?? {}),
      withoutLogin,
    }
  }
  return undefined
}

function ask(socket: net.Socket, listener: string, host: string): Promise<Answer> {
  const rest = `HTTP/1.1\r\nhost: ${host}\r\n`
  const requests: Record<string, string> = {
    http: `GET /v1/kv/absent ${rest}\r\n`,
    metrics: `GET /livez ${rest}\r\n`,
    etcd: `POST /v3/kv/range ${rest}content-length: 14\r\n\r\n{"key":"YQ=="}`,
  }
  return new Promise((resolve) => {
    socket.on('error', () => {}).on('close', () => resolve(undefined))
    socket.once('data', (bytes) => {
      const reply = bytes.toString('latin1')
      resolve(/^(HTTP|[-+][A-Z])/.test(reply) ? /^(\+PONG|HTTP\/1\.1 (200|404))/.test(reply) : undefined)
    })
    socket.write(requests[listener] ?? 'PING\r\nPING\r\n')
  })
}

function callOrders(socket: net.Socket): Promise<Answer> {
  const refusals = ['7', '16']
  return new Promise((resolve) => {
    const session = http2.connect('http://localhost', { createConnection: () => socket })
    session.on('error', () => resolve(undefined)).on('close', () => resolve(undefined))
    const call = session.request({
      ':method': 'POST',
      ':path': ordersMethods.execute.path,
      'content-type': 'application/grpc',
    })
    const onHeaders = ({ 'grpc-status': status }: http2.IncomingHttpHeaders): void => {
      if (status === undefined) return
      resolve(!refusals.includes(String(status)))
      session.destroy()
    }
    call.on('response', onHeaders).on('trailers', onHeaders)
    call.on('error', () => resolve(undefined))
    call.resume().end(Buffer.alloc(5))
  })
}
