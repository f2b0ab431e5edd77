/** Without a WebSocket, a client's subscriptions share one request, and each still gets every event once. */

import assert from 'node:assert/strict'
import { type TestContext, test } from 'node:test'
import { defineActor, openActors } from 'orbitkv/actors'
import { actorHandler, mountActors } from 'orbitkv/actors/http'
import { actorsOf } from 'orbitkv/client'
import { eventually } from '../support/wait.ts'
import { clientOf, listen } from './application.ts'

async function serve(t: TestContext, { isMounted = true, refusal = 0, body = '' } = {}) {
  const seen = { streams: 0, sharedRequests: 0, connects: 0, token: 'first', isSignedOut: false }
  const Row = defineActor({
    name: 'row',
    state: () => ({}),
    authenticate: ({ credentials = 'guest' }) => credentials,
    authorize: ({ caller }) => caller === 'guest' || caller === seen.token,
    onConnect: () => void seen.connects++,
    methods: {
      say(ctx, data: number | string) {
        if (typeof data === 'number') ctx.stream(data)
        ctx.emit('said', data)
      },
    },
  })
  const embedded = await (isMounted ? mountActors : openActors)('streams', {
    actors: [Row],
    store: { backend: 'memory' },
  })
  const handler = actorHandler(embedded, { types: [Row] })
  const { url: origin } = await listen(t, (request, response) => {
    const isShared = request.url === '/orbit/v1/actors/row/streams'
    if (seen.isSignedOut) return response.writeHead(401).end()
    if (isShared) seen.sharedRequests++
    if (isShared && refusal > 0) return response.writeHead(refusal).end(body)
    if (isShared || request.method === 'PUT') {
      seen.streams++
      response.on('close', () => seen.streams--)
    }
    return handler.node(request, response)
  })
  const url = `${origin}/orbit`
  const remote = actorsOf(clientOf(t, url, { transport: 'http' }))
  t.after(() => embedded.close())
  const say = (id: string, data: number | string) => embedded.get(Row, id).say(data)
  return { seen, remote, say, url }
}

test('subscriptions that come and go share one stream, and disturb no other', async (t) => {
  const { seen, remote, say } = await serve(t)
  const [events, output, statuses]: unknown[][] = [[], [], []]
  const first = remote.connect('row', 'a', {
    onOutput: (data) => output.push(data),
    onStatus: (status) => statuses.push(status),
  })
  await first.ready
  const reading = (async () => {
    for await (const { data } of first) events.push(data)
  })()
  const said: number[] = []
  for (let index = 0; index < 10; index++) {
    const other = remote.connect('row', `other ${index}`)
    await assert.rejects(remote.connect('row', 'a', { credentials: 'wrong' }).ready, { code: 'actors.forbidden' })
    await other.ready
    if (index % 3 === 0) other.close()
    await eventually(async () => {
      await say('a', said.push(said.length + 1))
      return seen.streams === 1
    })
  }
  await eventually(() => events.length >= said.length)
  assert.deepEqual([events, output, statuses, seen.connects], [said, said, ['connected'], 11])
  first.close()
  await reading
})

test('a subscription that is not read delays no other, and loses nothing', async (t) => {
  const { seen, remote, say } = await serve(t)
  const [idle, busy] = ['idle', 'busy'].map((id) => remote.connect('row', id))
  await Promise.all([idle.ready, busy.ready])
  const texts = [...'abcdefg'].map((letter) => letter.repeat(900_000))
  for (const text of texts) await say('idle', text)
  await eventually(() => seen.streams === 2)
  await say('busy', 'now')
  assert.equal((await busy.next()).value?.data, 'now')
  for (const text of texts) assert.ok((await idle.next()).value?.data === text)
  for (const subscription of [idle, busy]) subscription.close()
  await eventually(() => seen.streams === 0)
})

for (const refusal of [0, 404]) {
  test(`a subscription gets new credentials when it ${refusal ? 'fails to move' : 'moves'}`, async (t) => {
    const { seen, remote, say } = await serve(t, { refusal })
    let asked = ''
    const renewed = remote.connect('row', 'a', { credentials: () => (asked = seen.token) })
    await renewed.ready
    const next = renewed.next()
    seen.token = 'second'
    await remote.connect('row', 'b').ready
    await eventually(() => asked === 'second')
    await say('a', 'still here')
    assert.equal((await next).value?.data, 'still here')
  })
}

for (const [who, options] of Object.entries({
  'openActors, whose middleware may guard single actors': { isMounted: false },
  'a login that refuses other paths': { refusal: 401 },
  'a login that redirects': { refusal: 302 },
  'a login with its own error codes': { refusal: 403, body: '{"error":{"code":"DENIED"}}' },
  'a page that answers other paths': { refusal: 200, body: '<html>' },
})) {
  test(`each subscription gets its own request with ${who}`, async (t) => {
    const { seen, remote, say } = await serve(t, options)
    const subscriptions = [1, 2, 3].map(() => remote.connect('row', 'a'))
    await Promise.all(subscriptions.map(({ ready }) => ready))
    await say('a', 'hello')
    for (const subscription of subscriptions) assert.equal((await subscription.next()).value?.data, 'hello')
    assert.deepEqual([seen.streams, seen.sharedRequests], [3, 1])
  })
}

test('subscriptions share a stream again after a login has refused them all', async (t) => {
  const { seen, remote } = await serve(t)
  const connectAll = () => ['a', 'b', 'c'].map((id) => remote.connect('row', id).ready)
  await remote.call('row', 'a', 'say', ['hello'])
  seen.isSignedOut = true
  await Promise.all(connectAll().map((ready) => assert.rejects(ready)))
  seen.isSignedOut = false
  await Promise.all(connectAll())
  assert.equal(seen.streams, 1)
})

test('a shared stream carries only subscriptions to the type in its path', async (t) => {
  const { url } = await serve(t)
  const send = (requests: unknown[]) =>
    fetch(`${url}/v1/actors/row/streams`, { method: 'POST', body: JSON.stringify({ requests }) })
  const head = (line: string) => [...line.split(' '), {}]
  assert.match(await (await send([head('POST /v1/actors/row/a/say')])).text(), /no_such_route/)
  const outside = ['POST /v1/streams', 'GET /v1/webhooks/row/a', 'GET /v1/actors/x/a/events'].map((line) => [
    head(line),
  ])
  for (const wrong of [...outside, [], [['GET']], Array(101).fill(head('GET /v1/actors/row/a/events'))]) {
    assert.equal((await send(wrong)).status, 400)
  }
})
