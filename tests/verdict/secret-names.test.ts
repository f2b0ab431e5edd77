/** A user with key patterns learns the names of other users' keys through no command and no route. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { connect } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { slotOf } from '@orbitkv/routing'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

const secret = 'payroll:grace'
const secretBytes = Buffer.from(secret)
const spellings = ['payroll', secretBytes.toString('base64').slice(0, 8), secretBytes.toString('hex')]
const showsSecret = (text: string): boolean => spellings.some((spelling) => text.includes(spelling))

const ordinary = '~shop:* +@all -@admin -@dangerous +info'

const argumentLists = [
  [],
  ['*'],
  ['0'],
  ['100'],
  ['all'],
  ['', ''],
  ['p', 'q'],
  ['-', '+'],
  ['__key*__:*'],
  ['__keyevent@0__:set'],
  ['0', 'MATCH', '*'],
  [String(slotOf(secretBytes, 0, secretBytes.length)), '100'],
  ['shop:list'],
  ['shop:list', 'BY', 'nosort', 'GET', '*'],
  ['ON', 'BCAST'],
  ...["'keys', '*'", "'scan', '0'", "'randomkey'"].map((words) => [`return redis.call(${words})`, '0']),
]
const queries = ['', '?prefix=', '?prefix=pay', '?start=p&end=q', '?from=1', '?prefix=shop:&start=a&end=z&reverse=true']
const bodies = [{}, { prefix: '' }, { start: 'p', end: 'q' }, { operations: [{ op: 'range', prefix: '' }] }]

function encode(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`
}

/** The commands and routes through which a user with these rules sees the name. */
async function leaksOf(t: TestContext, rules: string, flags: readonly string[]): Promise<string[]> {
  const folder = temporaryFolder(t).path
  writeFileSync(
    join(folder, 'users.acl'),
    `user default off\nuser admin on >secret ~* &* +@all\nuser shop on >other ${rules}\n`,
  )
  const server = await startServer(['--acl-file=users.acl', '--data=data', '--http-port=0', ...flags], { folder })
  const admin = new Redis(server.url, { username: 'admin', password: 'secret' })
  const stop = new AbortController()
  t.after(() => Promise.all([stop.abort(), admin.disconnect(), server.stop('SIGKILL')]))
  await admin.config('SET', 'notify-keyspace-events', 'KEA', 'slowlog-log-slower-than', '0')
  await admin.set(secret, 'v'.repeat(10_000))
  await admin.rpush('shop:list', 'a')
  const received = new Map<string, string>()
  const record = (name: string, text: string): void => void received.set(name, (received.get(name) ?? '') + text)

  const untilAnswered: ((mark: string) => Promise<unknown>)[] = []
  const names = (await admin.command('LIST')) as string[]
  assert.ok(names.length > 250)
  for (const name of names) {
    const socket = connect({ port: server.port, host: '127.0.0.1', signal: stop.signal })
    socket.setEncoding('latin1').on('error', () => {})
    socket.on('data', (text: string) => record(name, text))
    socket.write(encode(['HELLO', '3', 'AUTH', 'shop', 'other']))
    for (const list of argumentLists) socket.write(encode([...name.split('|'), ...list]))
    // An unknown command is answered in every state of a connection.
    const ask = (mark: string): Promise<unknown> => {
      socket.write(encode([mark]))
      return eventually(() => socket.destroyed || received.get(name)?.includes(mark))
    }
    await ask('first-mark')
    untilAnswered.push(ask)
  }

  const { url } = server.listeners.http
  const headers = { authorization: `Basic ${btoa('shop:other')}` }
  const { paths } = JSON.parse(await (await fetch(`${url}/v1/openapi.json`, { headers })).text())
  assert.ok(Object.keys(paths).length > 20)
  for (const [path, methods] of Object.entries<object>(paths)) {
    for (const method of Object.keys(methods)) {
      for (const [query, body] of [...queries.map((one) => [one, {}]), ...bodies.map((one) => ['', one])]) {
        const init = { method: method.toUpperCase(), headers, signal: stop.signal }
        const target = url + path.replace(/\{.*?\}/g, 'shop:a') + query
        const reply = await fetch(target, { ...init, ...(method !== 'get' && { body: JSON.stringify(body) }) })
        const read = async (): Promise<void> => {
          for await (const bytes of reply.body ?? []) record(`${method} ${path}`, Buffer.from(bytes).toString('latin1'))
        }
        if (reply.headers.get('content-type')?.includes('event-stream')) read().catch(() => {})
        else await read()
      }
    }
  }

  await admin.set(secret, 'changed')
  await Promise.all(untilAnswered.map((ask) => ask('second-mark')))
  return [...received].flatMap(([name, text]) => (showsSecret(text) ? [name] : [])).sort()
}

for (const flags of [[], ['--shards=2']]) {
  test(`key patterns keep the names secret ${flags}`, async (t) => {
    assert.deepEqual(await leaksOf(t, ordinary, flags), [])
  })
}

test('the search finds the names that a user with all keys sees', async (t) => {
  const leaks = await leaksOf(t, `${ordinary} ~*`, [])
  for (const name of ['scan', 'cluster|getkeysinslot']) assert.ok(leaks.includes(name), leaks.join())
})
