/** A server behind nginx and HAProxy, with the recipes of the manual, answers as it does directly. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { get, type RequestOptions } from 'node:http'
import { join } from 'node:path'
import { test } from 'node:test'
import { actorsOf, connect } from 'orbitkv/client'
import { onPath } from '../../tools/debian.mjs'
import { launch, noChromium, openPage } from '../console/browser.ts'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { eventually, waitMsMax } from '../support/wait.ts'
import { recipesOf, replaced, startProxy } from './recipes.ts'

const manual = 'operating/server.md'
const password = 'a-long-test-password'
const auth = `default:${password}`
const skip = !(onPath('nginx') && onPath('haproxy')) && 'nginx or haproxy is not installed'
const actorModule = `import { defineActor } from 'orbitkv/actors'
export const Door = defineActor({
  name: 'door',
  state: () => ({}),
  authenticate: ({ cookies, request }) => [cookies.session ?? null, request.headers.get('authorization')],
  methods: { id: (ctx) => ctx.id, who: (ctx) => ctx.caller },
})`

async function statusOf(url: string, options: RequestOptions = {}): Promise<number> {
  const request = get(url, { ...options, agent: false })
  const [response] = await Promise.race([once(request, 'response'), once(request, 'upgrade')])
  response.socket.destroy()
  return response.statusCode
}

function handshakeFrom(origin: string): Record<string, string> {
  return {
    origin,
    connection: 'Upgrade',
    upgrade: 'websocket',
    'sec-websocket-version': '13',
    'sec-websocket-key': Buffer.alloc(16).toString('base64'),
    'sec-websocket-protocol': 'orbitkv.v1',
  }
}

test('the recipes for reverse proxies', { skip }, async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orbit.toml'), replaced(recipesOf(manual, 'toml').at(-1)!, '7479', '0'))
  writeFileSync(join(folder, 'actors.mjs'), actorModule)
  const env = {
    ORBIT_SERVER_WORKERS: '1',
    ORBIT_REDIS_REQUIREPASS: password,
    ORBIT_ACCESS_AUDIT_FILE: 'audit.log',
    ORBIT_ACCESS_LOGIN_FAILURES_MAX: '2',
    ORBIT_ACCESS_LOGIN_DELAY_MS: '600000',
  }
  const server = await startServer(['--actors', './actors.mjs'], { folder, env })
  t.after(() => server.stop())
  const direct = server.listeners.http
  const browser = noChromium ? undefined : await launch()
  t.after(() => browser?.close())

  for (const [index, name] of (['nginx', 'haproxy'] as const).entries()) {
    const origin = await startProxy(t, name, manual, { 7479: direct.port })
    const url = `${origin}/db`
    await eventually(async () => (await statusOf(`${url}/readyz`)) === 200)

    for (const transport of ['websocket', 'http'] as const) {
      await t.test(`${name} passes calls and watches over ${transport}`, async (t) => {
        const client = await connect(url, { password, transport, timeout: waitMsMax })
        t.after(() => client.close())
        const watches = ['a', 'b'].map((key) => client.watch({ key }))
        await Promise.all([client.put('a', Buffer.alloc(900_000, 1)), client.put('b', 'small')])
        const changes = await Promise.all(watches.map((watch) => watch.next()))
        assert.deepEqual(
          changes.map(({ value }) => value?.value?.length),
          [900_000, 5],
        )
        for (const id of ['a//b', 'é %2F?#']) assert.equal(await actorsOf(client).call('door', id, 'id'), id)
      })
    }

    await t.test(`${name} passes the WebSocket and the cookies of its own pages only`, async () => {
      assert.equal(await statusOf(`${url}/v1/connect`, { auth, headers: handshakeFrom(origin) }), 101)
      assert.equal(await statusOf(`${url}/v1/connect`, { auth, headers: handshakeFrom('http://127.0.0.1:1') }), 403)
      const headers = { origin, authorization: `Bearer ${password}`, cookie: 'session=ann' }
      const reply = await fetch(`${url}/v1/actors/door/a/who`, { method: 'POST', headers, body: '{}' })
      assert.deepEqual(await reply.json(), { result: ['ann', null] })
    })

    await t.test(`behind ${name}, wrong passwords count for their sender alone`, async () => {
      const [careless, other] = [2, 3].map((last) => `127.0.${index}.${last}`)
      const asOther = { localAddress: careless, headers: { 'x-forwarded-for': other } }
      assert.equal(await statusOf(`${url}/v1/cluster`, { ...asOther, auth: 'default:one' }), 401)
      assert.equal(await statusOf(`${direct.url}/v1/cluster`, { ...asOther, auth: 'default:two' }), 401)
      assert.equal(await statusOf(`${url}/v1/cluster`, { ...asOther, auth }), 429)
      assert.equal(await statusOf(`${url}/v1/connect`, { ...asOther, auth, headers: handshakeFrom(origin) }), 429)
      assert.equal(await statusOf(`${url}/v1/cluster`, { localAddress: other, auth }), 200)
      const outcomesOf = (address: string): string[] =>
        readFileSync(join(folder, 'audit.log'), 'utf8')
          .split('\n')
          .flatMap((line) => (line.includes(`"${address}"`) ? JSON.parse(line).outcome : []))
      await eventually(() => outcomesOf(other).length > 0)
      assert.deepEqual([outcomesOf(careless)[0], outcomesOf(other)], ['failed', ['ok']])
    })

    await t.test(`${name} serves the console`, { skip: noChromium }, async () => {
      const { page, problems } = await openPage(browser!, `${url}#/keys?key=b`)
      await page.getByLabel('Password').fill(password)
      await page.keyboard.press('Enter')
      await page.getByRole('link', { name: /^b\b/ }).waitFor()
      await page.close()
      assert.deepEqual(problems, [])
    })
  }
})
