/**
 * `npm run test:collab`: installs examples/collab from the packed package, and drives it in two Chromium pages on three
 * nodes. An argument names a tarball to use instead of packing one.
 */

import assert from 'node:assert/strict'
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { actorsOf, connect } from 'orbitkv/client'
import type { Page } from 'playwright-core'
import { TestCluster } from '../cluster/harness.ts'
import { launch } from '../console/browser.ts'
import { output } from '../packages/npm.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { TestProcess } from '../support/process.ts'
import { eventually, waitMsMax } from '../support/wait.ts'
import { installExample, withoutSourceFlags } from './example-project.ts'

const outageMs = 30_000
const browserProgram = `
import { actorsOf, connect } from 'orbitkv/client'
import { useActor } from 'orbitkv/react'
const db = await connect('https://db.example')
export const uses = [useActor, actorsOf(db), new Blob([(await db.get('a'))!]), new Response((await db.getEntry('a'))?.value)]`

const documentOf = (page: Page) => page.getByLabel('Document')

async function type(page: Page, text: string, place: 'Home' | 'End' = 'End'): Promise<void> {
  await documentOf(page).press(`Control+${place}`)
  await page.keyboard.type(text)
}

async function shows(page: Page, role: 'status' | 'alert', text: string): Promise<void> {
  await eventually(async () => assert.equal(await page.getByRole(role).textContent(), text) ?? true)
}

test('shared notes go on through a kill, an outage, a deploy and the removal of a member', async (t) => {
  const project = await installExample('collab', temporaryFolder(t).path)
  const bin = (name: string) => join(project, 'node_modules/.bin', name)
  const port = await freePort()
  const web = `http://127.0.0.1:${port}`
  const env = { ORBIT_CLUSTER_SHARDS: '1', ORBIT_HTTP_ALLOWED_ORIGINS: web, SESSION_SECRET: 'a secret for tests only' }
  const cluster = new TestCluster(t, { args: ['--actors', join(project, 'server/room.ts')], env })
  await cluster.start(() => ({ launcher: bin('orbit'), wrapper: withoutSourceFlags }))
  const urls = cluster.nodes.map(({ url }) => url)
  const viteEnv = { ...env, VITE_ORBIT_URLS: urls.join(',') }
  const run = (name: string, ...args: string[]) =>
    output(process.execPath, [bin(name), ...args], project, { ...process.env, ...viteEnv })
  writeFileSync(join(project, 'browser.ts'), browserProgram)
  await run(
    'tsc',
    '--ignoreConfig',
    '--noEmit',
    '--strict',
    '--target',
    'es2022',
    '--module',
    'preserve',
    '--types',
    '',
    'browser.ts',
  )
  await run('tsc')
  await run('vite', 'build')
  const vite = new TestProcess([process.execPath, bin('vite'), 'preview', '--port', String(port)], {
    folder: project,
    env: viteEnv,
  })
  t.after(() => vite.kill())
  await vite.says(/Local/)
  const browser = await launch()
  t.after(() => browser.close())
  const pageErrors: string[] = []

  async function logIn(name: string): Promise<Page> {
    const page = await browser.newPage()
    page.setDefaultTimeout(waitMsMax)
    page.on('pageerror', (error) => pageErrors.push(error.message))
    await page.goto(`${web}/?room=plans`)
    await page.getByLabel('Name').fill(name)
    await page.getByLabel('Password').fill(`${name}'s password`)
    await page.keyboard.press('Enter')
    return page
  }
  async function bothShow(text: string): Promise<void> {
    for (const page of [ann, bob]) {
      await eventually(async () => assert.equal(await documentOf(page).inputValue(), text) ?? true)
      await shows(page, 'status', 'connected')
      await shows(page, 'alert', '')
    }
    t.diagnostic(text)
  }

  const refusal = 'You are not a member of this room.'
  const ann = await logIn('ann')
  await type(ann, 'Tea 🍵.')
  const bob = await logIn('bob')
  await shows(bob, 'alert', refusal)
  await ann.getByLabel('bob').click()
  await ann.getByRole('checkbox', { name: 'bob', checked: true }).waitFor()
  await bob.reload()
  let text = 'Tea 🍵.'
  await bothShow(text)

  const leader = await cluster.leaderOf(0)
  await leader.kill()
  await type(bob, ' A leader died.')
  text += ' A leader died.'
  await bothShow(text)

  await Promise.all(cluster.nodes.map((node) => node.kill()))
  for (const page of [ann, bob]) await shows(page, 'status', 'reconnecting')
  // With these, the room has had enough edits to merge them.
  const [first, last] = [
    'Ann wrote this while all three nodes were down. ',
    ' And Bob wrote this at the other end meanwhile.',
  ]
  await Promise.all([type(ann, first, 'Home'), type(bob, last), sleep(outageMs)])
  await Promise.all(cluster.nodes.map((node) => node.start()))
  text = first + text + last
  await bothShow(text)
  await cluster.untilHealthy()

  const room = join(project, 'server/room.ts')
  writeFileSync(room, readFileSync(room, 'utf8').replace(refusal, 'Ask the owner.'))
  const { stdout } = await orbitOk(['actors', 'reload', '--url', urls[0]])
  assert.equal(stdout.match(/^n\d: reloaded/gm)?.length, 3, stdout)
  await type(ann, ' Deployed.')
  text += ' Deployed.'
  await bothShow(text)
  await bob.reload()
  await bothShow(text)

  await ann.getByLabel('bob').click()
  await shows(bob, 'alert', 'Ask the owner.')
  await shows(bob, 'status', 'closed')
  assert.equal(await documentOf(bob).count(), 0)
  await bob.reload()
  await shows(bob, 'alert', 'Ask the owner.')
  const db = await connect(urls, { timeout: waitMsMax })
  t.after(() => db.close())
  const callers = async () =>
    (await actorsOf(db).inspect('room', 'plans')).details?.connections.map(({ caller }) => caller)
  await eventually(async () => String(await callers()) === 'ann')
  assert.deepEqual(pageErrors, [])
})
