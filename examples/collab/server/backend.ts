/** The backend: it logs users in, and gives their pages tokens for rooms and for the list of users. */

import { randomUUID, scrypt } from 'node:crypto'
import type { IncomingMessage, RequestListener } from 'node:http'
import { promisify } from 'node:util'
import { connectDatabase, utf8 } from 'orbitkv/client'
import { sessionOf, userOf } from './session.ts'

const pageRules = ['~actor:room:*', '~keyspace:users:*', '+orbit.actor', '+orbit.watch', '+orbit.range']

export async function backend(urls: string): Promise<RequestListener> {
  const db = await connectDatabase(urls.split(','), { password: process.env.ORBIT_REDIS_REQUIREPASS })
  const passwords = db.keyspace<{ salt: string; hash: string }>('passwords')
  const users = db.keyspace('users', { value: utf8 })

  /** The first login sets a name's password. */
  async function logIn(authorization: string): Promise<string | undefined> {
    const form = new URLSearchParams(authorization)
    const [name, password] = [form.get('name') ?? '', form.get('password') ?? '']
    if (!/^\w{1,20}$/.test(name) || password === '') return undefined
    const salt = (await passwords.get(name))?.salt ?? randomUUID()
    const hash = ((await promisify(scrypt)(password, salt, 32)) as Buffer).toString('hex')
    if ((await passwords.merge(name, (known) => known ?? { salt, hash }))?.hash !== hash) return undefined
    await users.put(name, '')
    return sessionOf(name)
  }

  async function answer({ url, headers: { authorization = '' } }: IncomingMessage): Promise<string | undefined> {
    if (url === '/login') return logIn(authorization)
    return url === '/token' && userOf(authorization) !== undefined ? db.client.tokens.issue(pageRules) : undefined
  }

  return (request, response) =>
    answer(request).then(
      (text) => response.writeHead(text === undefined ? 403 : 200, { 'cache-control': 'no-store' }).end(text),
      (error) => {
        console.error(error)
        response.writeHead(503).end()
      },
    )
}
