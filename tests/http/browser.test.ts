/** `orbitkv/client` as a browser bundle: its size, and its tests in Chromium on a page of another origin. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { basename } from 'node:path'
import { type TestContext, test } from 'node:test'
import { gzipSync } from 'node:zlib'
import { connect } from '@orbitkv/client'
import { scenarios } from '@orbitkv/client/suite'
import { openShards, serve } from '@orbitkv/http/suite'
import { type BuildOptions, build } from 'esbuild'
import { launch, noChromium } from '../console/browser.ts'
import { root } from '../support/files.ts'

const bundling = {
  bundle: true,
  minify: true,
  write: false,
  platform: 'browser',
  // esbuild sets `module` unless it is given conditions.
  conditions: ['orbit-source', 'module'],
} satisfies BuildOptions

/** Fails if anything imports Node. */
async function bundle(contents: string): Promise<string> {
  const { outputFiles } = await build({
    stdin: { contents, resolveDir: root },
    ...bundling,
    format: 'iife',
    globalName: 'orbit',
  })
  return outputFiles[0].text
}

/** The compressed bytes that a page loads at once, and those that it loads at the first use of a range or index. */
async function chunkBytes(contents: string): Promise<{ first: number; later: number }> {
  const { outputFiles } = await build({
    ...bundling,
    stdin: { contents, resolveDir: root },
    format: 'esm',
    splitting: true,
    outdir: 'out',
  })
  const bytesOf = (isLater: boolean): number =>
    gzipSync(
      outputFiles
        .filter(({ path }) => basename(path).startsWith('queries') === isLater)
        .map(({ text }) => text)
        .join(''),
    ).length
  return { first: bytesOf(false), later: bytesOf(true) }
}

async function servePage(t: TestContext, script: string): Promise<string> {
  const server = createServer((request, response) => {
    const isScript = request.url === '/app.js'
    response.setHeader('content-type', `${isScript ? 'text/javascript' : 'text/html'}; charset=utf-8`)
    response.end(isScript ? script : '<script src="/app.js"></script>')
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => void server.close())
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`
}

const codecs = 'bytes, float64, i32, json, jsonOf, msgpack, structured, tuple, u32, u64, u64Big, utf8'
// docs/decisions/packaging.md has the reasons for these budgets.
for (const [what, names, firstBytesMax, bytesMax] of [
  ['all codecs', `{ connect, ${codecs} }`, 30_700, 51_250],
  ['actors', '{ connect, actorsOf }', 32_400, 53_950],
  ['everything', '*', 35_250, 56_300],
] as const) {
  test(`with ${what}, the bundle has under ${bytesMax} bytes compressed in all its chunks`, async (t) => {
    const { first, later } = await chunkBytes(`export ${names} from 'orbitkv/client'`)
    t.diagnostic(`${first} bytes, and ${later} later`)
    assert.ok(first < firstBytesMax, `${first} bytes at once`)
    assert.ok(first + later < bytesMax, `${first + later} bytes`)
  })
}

test('in Chromium', { skip: noChromium }, async (t) => {
  const script = await bundle(`export * from 'orbitkv/client'; export * from '@orbitkv/client/suite'`)
  const [origin, foreignOrigin] = [await servePage(t, script), await servePage(t, script)]
  const browser = await launch()
  t.after(() => browser.close())
  const page = await browser.newPage()
  await page.goto(origin)

  async function start(t: TestContext) {
    const server = await serve(t, await openShards(t, 2), {
      access: { password: 'secret' },
      limits: { allowedOrigins: origin },
    })
    const backend = await connect(server.url, { password: 'secret', transport: 'http' })
    t.after(() => backend.close())
    const connectWith = (options: object): string => `orbit.connect('${server.url}', ${JSON.stringify(options)})`
    return { server, backend, connectWith, token: await backend.tokens.issue(['~*', '+@all']) }
  }

  for (const transport of ['websocket', 'http']) {
    for (const name of Object.keys(scenarios)) {
      await t.test(`${name} (${transport})`, async (t) => {
        const { server, connectWith, token } = await start(t)
        await page.evaluate(`${connectWith({ token, transport })}.then((db) => void (window.db = db))`)
        assert.equal(server.api.webSockets, transport === 'websocket' ? 1 : 0)
        await page.evaluate(`orbit.scenarios[${JSON.stringify(name)}](db).finally(() => db.close())`)
      })
    }
  }

  await t.test('connectDatabase stores a record with the default codecs, and finds it through an index', async (t) => {
    const { server, token } = await start(t)
    const found =
      await page.evaluate(`orbit.connectDatabase('${server.url}', { token: '${token}' }).then(async (db) => {
      const users = db.keyspace('users', { indexes: { byCity: { by: (user) => user.city } } })
      await users.put('ada', { city: 'Oslo', joined: new Date(7) })
      return users.index('byCity').get('Oslo').finally(() => db.close())
    }).then(({ key, value }) => [key, value.joined.getTime()])`)
    assert.deepEqual(found, ['ada', 7])
  })

  await t.test('a password, a revoked token and a foreign origin are refused', async (t) => {
    const { server, backend, connectWith, token } = await start(t)
    const codeOf = (options: object) => page.evaluate(`${connectWith(options)}.catch((error) => error.code)`)
    const revoked = await backend.tokens.issue(['~*', '+@all'])
    await backend.tokens.revoke(revoked)
    assert.equal(await codeOf({ password: 'secret' }), 'http.token_required')
    assert.equal(await codeOf({ token: revoked }), 'http.token_expired')
    await page.goto(foreignOrigin)
    assert.equal(await codeOf({ token }), 'client.unreachable')
    const protocols = ['orbitkv.v1', `orbitkv.authorization.${Buffer.from(`Bearer ${token}`).toString('base64url')}`]
    const socket = `new WebSocket('ws://127.0.0.1:${server.port}/v1/connect', ${JSON.stringify(protocols)})`
    const opening = `new Promise((done) => { const s = ${socket}; s.onopen = s.onerror = ({ type }) => done(type) })`
    assert.equal(await page.evaluate(opening), 'error')
  })
})
