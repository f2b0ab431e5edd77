/** What a developer sees of actors on a server: failures, inspection, refused deploys and a debugger. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, test } from 'node:test'
import type { Actors } from 'orbitkv/actors'
import { actorsOf, type Client, connect } from 'orbitkv/client'
import { assertAccessible, launch, noChromium, openPage } from '../console/browser.ts'
import { orbitOk, preferThisProcess, type Server, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

const folder = mkdtempSync(join(tmpdir(), 'orbit-actors-'))
const modulePath = join(folder, 'actors.mjs')
const write = (versioning: string) =>
  writeFileSync(
    modulePath,
    `import { defineActor } from 'orbitkv/actors'
const reported = []
let release
export const Shop = defineActor({
  name: 'shop', ${versioning}
  state: () => ({}),
  authenticate: ({ credentials = 'nobody' }) => credentials,
  onError: (error, { id, method }) => reported.push([id, method, error.code, error.cause.name, error.cause.cause.code]),
  methods: {
    fail() { throw new TypeError('fetch failed', { cause: Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }) }) },
    reported: () => reported,
    stock(ctx) { ctx.keys.set('tea', { price: 3 }); ctx.send(Shop, 'held').stock() },
    hold: () => new Promise((resolve) => (release = resolve)),
    release: () => release(),
  },
})
export const Quick = defineActor({ name: 'quick', state: () => 0, timeout: 100, methods: { pause() { debugger; return 'resumed' } } })`,
  )
let server: Server
let client: Client
let actors: Actors
let inspectPort: number
const reload = () => client.api.call({ method: 'POST', path: '/v1/actor-module/reload' })

before(async () => {
  write('version: 2,')
  inspectPort = await freePort()
  const env = { ORBIT_ACTORS_INSPECT_PORT: String(inspectPort), ORBIT_SERVER_WORKERS: '1' }
  server = await startServer(['--data', join(folder, 'data'), '--http-port', '0', '--actors', modulePath], { env })
  client = await connect(server.listeners.http.url, { timeout: 120_000 })
  actors = actorsOf(client)
})

after(async () => {
  await client?.close()
  await server?.stop()
  rmSync(folder, { recursive: true, force: true })
})

test('each failed call reaches onError and the log, with its causes', async () => {
  for (const id of ['a', 'b']) await assert.rejects(actors.call('shop', id, 'fail'), { code: 'actors.method_failed' })
  assert.deepEqual(
    await actors.call('shop', 'a', 'reported'),
    ['a', 'b'].map((id) => [id, 'fail', 'actors.method_failed', 'TypeError', 'ECONNREFUSED']),
  )
  await eventually(() =>
    /shop\/b.*TypeError: fetch failed; caused by Error: refused \(ECONNREFUSED\)/.test(server.run.stderr),
  )
})

test('inspect, its command and the console show calls, connections, keys and the outbox', async (t) => {
  const { url } = server.listeners.http
  const held = actors.call('shop', 'held', 'hold')
  const running = await eventually(async () => (await actors.inspect('shop', 'held')).details?.running[0])
  assert.equal(running.method, 'hold')
  const connection = actors.connect('shop', 'a', { credentials: 'ann' })
  await actors.call('shop', 'a', 'stock')
  const { stdout } = await orbitOk(['actors', 'inspect', 'shop', 'a', '--url', url])
  for (const line of [
    /^connection +"ann" since/m,
    /^key +tea: {"price":3}/m,
    /^message +to shop\/held: stock \[]/m,
    /^recent call .* stock: ok/m,
    /^recent call .* fail: actors.method_failed/m,
  ]) {
    assert.match(stdout, line)
  }
  await t.test('in Chromium', { skip: noChromium }, async (t) => {
    const browser = await launch()
    t.after(() => browser.close())
    const { page } = await openPage(browser, `${url}/#/actors?type=shop&id=a`)
    for (const text of ['"ann"', '{"price":3}', 'shop/held', 'actors.method_failed']) {
      await page.getByRole('cell', { name: text }).waitFor()
    }
    await assertAccessible(page)
  })
  connection.close()
  await actors.call('shop', 'a', 'release')
  await held
})

test('a reload that could not read the stored actors is refused', async () => {
  await actors.call('shop', 'a', 'stock')
  for (const [versioning, message] of [
    ['version: 3,', /stored in version 2; add migration 3/],
    ['', /stored in version 2; keep version 2/],
  ] as const) {
    write(versioning)
    await assert.rejects(reload(), { code: 'actors.bad_definition', message })
  }
  assert.equal((await actors.types()).find(({ name }) => name === 'shop')?.version, 2)
  write('version: 3, migrations: { 3: (old) => old },')
  await reload()
})

test('a debugger attaches after a reload, and a paused method has no deadline', async () => {
  const [target] = await eventually(async () => {
    assert.equal(server.run.stderr.match(/Debugger listening/g)?.length, 2)
    return (await (await fetch(`http://127.0.0.1:${inspectPort}/json`)).json()) as { webSocketDebuggerUrl: string }[]
  })
  const socket = new WebSocket(target.webSocketDebuggerUrl)
  const messages: string[] = []
  socket.onmessage = ({ data }) => messages.push(data)
  await once(socket, 'open')
  socket.send(JSON.stringify({ id: 1, method: 'Debugger.enable' }))
  await eventually(() => messages.some((message) => message.startsWith('{"id":1')))
  const paused = actors.call('quick', 'a', 'pause')
  await eventually(() => messages.some((message) => message.includes('"Debugger.paused"')))
  await eventually(async () => (await actors.inspect('quick', 'a')).details!.running[0].durationMs > 1500)
  socket.send(JSON.stringify({ id: 2, method: 'Debugger.resume' }))
  assert.equal(await paused, 'resumed')
  socket.close()
})
