/** The browser examples in Chromium against three nodes, through the kill of their node and a reload of their code. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import type { Server } from 'node:http'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { actorsOf, connect } from 'orbitkv/client'
import type { Browser, Page } from 'playwright-core'
import { mockModel } from '../../examples/actors/web/model.ts'
import { webServer } from '../../examples/actors/web/server.ts'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { launch, noChromium } from '../console/browser.ts'
import { root } from '../support/files.ts'
import { orbitOk } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually, waitMsMax } from '../support/wait.ts'

const pageErrors: string[] = []

async function listen(t: TestContext, server: Server, port: number): Promise<void> {
  await once(server.listen(port, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
}

/** Inside the repository, where its imports resolve. */
function copyOfExample(t: TestContext): string {
  mkdirSync(join(root, '.cache'), { recursive: true })
  const folder = mkdtempSync(join(root, '.cache', 'web-example-'))
  t.after(() => rmSync(folder, { recursive: true, force: true }))
  cpSync(join(root, 'examples/actors/web'), folder, { recursive: true })
  return folder
}

function edit(path: string, before: string, after: string): void {
  const text = readFileSync(path, 'utf8')
  assert.ok(text.includes(before), before)
  writeFileSync(path, text.replace(before, after))
}

async function logIn(browser: Browser, url: string, name: string, password = `${name}'s password`): Promise<Page> {
  const page = await browser.newPage({ viewport: { width: 800, height: 600 } })
  page.setDefaultTimeout(waitMsMax)
  page.on('pageerror', (error) => pageErrors.push(error.message))
  await page.goto(url)
  await page.getByLabel('Name').fill(name)
  await page.getByLabel('Password').fill(password)
  await page.keyboard.press('Enter')
  return page
}

async function write(page: Page, text: string): Promise<void> {
  await page.locator('#compose input').fill(text)
  await page.keyboard.press('Enter')
}

async function shows(page: Page, selector: string, expected: string[]): Promise<void> {
  await eventually(async () => {
    assert.deepEqual(
      await page.locator(selector).allTextContents(),
      expected,
      String(await page.textContent('#problem')),
    )
    return true
  })
}

test('the chat and the assistant go on through a kill and a reload', { skip: missingEtcd || noChromium }, async (t) => {
  const [webPort, modelPort] = [await freePort(), await freePort()]
  const web = `http://127.0.0.1:${webPort}`
  const example = copyOfExample(t)
  const cluster = new TestCluster(t, {
    args: ['--actors', join(example, 'actors.ts')],
    env: {
      // One shard, so that the node that is killed runs all the actors and holds all the connections.
      ORBIT_CLUSTER_SHARDS: '1',
      ORBIT_HTTP_ALLOWED_ORIGINS: web,
      SESSION_SECRET: 'a secret for tests only',
      MODEL_URL: `http://127.0.0.1:${modelPort}`,
    },
  })
  const [browser] = await Promise.all([launch(), cluster.start()])
  t.after(() => browser.close())
  const urls = cluster.nodes.map(({ url }) => url)
  const db = await connect(urls, { timeout: 60_000 })
  t.after(() => db.close())
  await listen(t, webServer(db, urls), webPort)
  /** The model stops after two words until this is called. */
  let resumeModel = () => {}
  let modelPause = Promise.resolve()
  const pauseModel = () => (modelPause = new Promise((resolve) => (resumeModel = resolve)))
  await listen(
    t,
    mockModel(async (index) => index === 2 && modelPause),
    modelPort,
  )
  const answerTo = (question: string, earlier: string) =>
    `assistant You asked "${question}" and before that ${earlier}. I am a mock, so that is all I know.`

  const ann = await logIn(browser, web, 'ann')
  await shows(ann, '#online', ['ann'])
  await write(ann, 'Is anybody <b>here</b>?')
  const posts = ['ann Is anybody <b>here</b>?']
  await shows(ann, '#lines p', posts)
  const bob = await logIn(browser, web, 'bob')
  await shows(bob, '#lines p', posts)
  await shows(ann, '#online', ['ann, bob'])
  const assistant = await logIn(browser, `${web}/assistant`, 'ann', 'a wrong password')
  await shows(assistant, '#problem', ['wrong password'])
  await assistant.getByLabel('Name').fill('ann')
  await assistant.getByLabel('Password').fill("ann's password")
  await assistant.keyboard.press('Enter')
  pauseModel()
  await write(assistant, 'Tea?')
  await shows(assistant, '#lines p', ['ann Tea?', 'assistant You asked'])

  const victim = await cluster.leaderOf(0)
  await victim.kill()
  resumeModel()
  await write(bob, 'A node has died.')
  posts.push('bob A node has died.')
  for (const page of [ann, bob]) await shows(page, '#lines p', posts)
  const exchanges = ['ann Tea?', answerTo('Tea?', 'nothing')]
  await shows(assistant, '#lines p:not(.aside)', exchanges)

  await victim.start()
  await cluster.untilHealthy()
  pauseModel()
  await write(assistant, 'Jam?')
  await shows(assistant, '#lines p', [...exchanges, 'ann Jam?', 'assistant You asked'])
  edit(join(example, 'room.ts'), 'ctx.caller!.name, text }', 'ctx.caller!.name, text: text.toUpperCase() }')
  const { stdout } = await orbitOk(['actors', 'reload', '--url', urls[0]])
  assert.equal(stdout.match(/^n\d: reloaded/gm)?.length, 3, stdout)
  resumeModel()
  exchanges.push('ann Jam?', answerTo('Jam?', '"Tea?"'))
  await shows(assistant, '#lines p:not(.aside)', exchanges)
  await assistant.reload()
  await shows(assistant, '#lines p', exchanges)

  await write(ann, '@ann a note to myself')
  await shows(ann, '#lines .aside', ['ann to ann a note to myself'])
  await write(ann, 'New code.')
  await shows(bob, '#lines p', [...posts, 'ann NEW CODE.'])
  await shows(bob, '#online', ['ann, bob'])
  await bob.close()
  await shows(ann, '#online', ['ann'])

  const actors = actorsOf(db)
  assert.deepEqual((await actors.inspect('room', 'lobby')).state, { posts: 3 })
  assert.deepEqual((await actors.inspect('assistant', 'ann')).state, { exchanges: 2 })
  assert.deepEqual(pageErrors, [])
})
