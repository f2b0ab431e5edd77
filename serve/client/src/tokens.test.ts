/** Tests of access tokens, and of credentials that change while a connection is open. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { utf8 } from '@orbitkv/codecs'
import { collect, openShards, serve, textOf, until } from '@orbitkv/http/suite'
import { realClock } from '@orbitkv/runtime'
import { clientOf, testBoth } from './client-suite.ts'
import { Credentials } from './credentials.ts'
import { connect } from './index.ts'

const forbidden = { code: 'http.forbidden' }
const expired = { code: 'http.token_expired', status: 401 }

async function start(t: TestContext) {
  const server = await serve(t, await openShards(t, 2), { access: { password: 'secret' } })
  await server.access.update((users) => users.set('app', ['on', '>pw', '~app:*', '~keyspace:notes:*', '+@all']))
  return { ...server, backend: await clientOf(t, server.url, { username: 'app', password: 'pw' }) }
}

testBoth('a token allows only what both its rules and its user allow', async (t) => {
  const { url, backend, access } = await start(t)
  const token = await backend.tokens.issue(['~app:7:*', '%R~app:news', '~other', '~keyspace:notes:7*', '+@all', '-del'])
  const db = await clientOf(t, url, { token })
  const notesIn = (name: string) => db.keyspace(name, { key: utf8, value: utf8 })
  const lease = await backend.leases.grant(600_000)
  await backend.keyspace('notes', { key: utf8, value: utf8 }).put('8', '', { lease })
  await Promise.all([
    db.put('app:7:a', ''),
    db.get('app:news'),
    db.page({ prefix: 'app:7:' }),
    notesIn('notes').put('7a', ''),
  ])
  for (const call of [
    () => db.put('app:8:a', ''),
    () => db.put('app:news', ''),
    () => db.get('other'),
    () => db.delete('app:7:a'),
    () => db.page({ prefix: 'app:' }),
    () => db.watch({ prefix: 'app:' }).next(),
    () => db.batch().put('app:7:b', '').put('app:8:b', '').commit(),
    () => db.leases.keepAlive(lease),
    () => notesIn('notes').get('8'),
    () => notesIn('notes:7').put('a', ''),
    () => collect(notesIn('notes').range()),
    () => db.tokens.issue(['~*', '+@all']),
  ]) {
    await assert.rejects(call, forbidden, String(call))
  }
  await access.update((users) => users.set('app', ['-set']))
  await assert.rejects(db.put('app:7:a', ''), forbidden)
  await access.update((users) => users.set('app', ['+set']))
  for (const rule of ['>password', 'on', '+nothing', '~a b']) {
    await assert.rejects(backend.tokens.issue([rule]), { code: 'http.bad_request', message: /rules\.0/ })
  }
})

testBoth('a token ends when it is revoked, or its user changes its password or goes', async (t) => {
  const { url, backend, access } = await start(t)
  const [first, second] = await Promise.all([0, 1].map(() => backend.tokens.issue(['~*', '+@all'])))
  const [revoked, other] = [await clientOf(t, url, { token: first! }), await clientOf(t, url, { token: second! })]
  const watch = revoked.watch({ prefix: 'app:' })
  await watch.ready
  await backend.tokens.revoke(first!)
  await assert.rejects(connect(url, { token: first! }), expired)
  // The server rechecks the token of an open connection every five seconds.
  const { monotonic } = realClock
  t.mock.method(realClock, 'monotonic', () => monotonic() + 5000)
  await other.put('app:1', 'private')
  await assert.rejects(watch.next(), expired)
  await assert.rejects(revoked.get('app:1'), expired)

  await access.update((users) => users.set('app', ['resetpass', '>new']))
  await assert.rejects(other.get('app:1'), expired)
  await assert.rejects(backend.get('app:1'), { code: 'http.unauthorized' })
  const token = await (await clientOf(t, url, { username: 'app', password: 'new' })).tokens.issue(['~*', '+get'])
  const last = await clientOf(t, url, { token })
  await access.update((users) => users.remove('app'))
  await assert.rejects(last.get('app:1'), expired)
})

testBoth('a function renews tokens without a failed call or a gap in a watch', async (t) => {
  const { url, backend } = await start(t)
  const tokens: string[] = []
  const token = async (): Promise<string> => {
    tokens.push(await backend.tokens.issue(['~*', '+@all'], { ttl: tokens.length === 0 ? 1500 : 600_000 }))
    return tokens.at(-1)!
  }
  const db = await clientOf(t, url, { token })
  const watch = db.watch({ key: 'app:1' })
  const values: string[] = []
  await until(async () => {
    await db.put('app:1', String(values.push(String(values.length + 1))))
    return tokens.length === 2
  })
  assert.deepEqual(
    (await collect(watch, values.length)).map(({ value }) => textOf(value)),
    values,
  )
  await assert.rejects(connect(url, { token: tokens[0]! }), expired)
  await assert.rejects(connect(url, { token: () => tokens[0]! }), expired)
})

test('a token function that never answers fails its callers, and is called again', async (t) => {
  const { url } = await start(t)
  const never = (): Promise<string> => new Promise(() => {})
  const timeout = { code: 'client.timeout', message: /token function/ }
  await assert.rejects(connect(url, { token: never, timeout: 10 }), timeout)
  const answers = [never, () => 'orbit-token-2']
  const credentials = new Credentials(new URL(url), { token: () => answers.shift()!() }, 10)
  await assert.rejects(async () => credentials.authorization(), timeout)
  assert.equal(await credentials.authorization(), 'Bearer orbit-token-2')
})

test('text that is not a token can neither log in nor be revoked', async (t) => {
  const { url, backend } = await start(t)
  await assert.rejects(connect(url, { token: 'secret' }), { code: 'client.bad_argument' })
  const token = await backend.tokens.issue(['~*', '+get'])
  for (const text of [`Bearer ${token}`, `${token}\n`, token.slice(0, -1)]) {
    await assert.rejects(backend.tokens.revoke(text), { code: 'http.bad_request', message: /body\.token/ })
  }
})
