/**
 * `npm run test:assistant`: installs examples/assistant from the packed package, and drives it in Chromium through a
 * page reload, two kills and a deploy, first embedded and then on three nodes.
 */

import assert from 'node:assert/strict'
import { EventEmitter, once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import type { Browser, Page } from 'playwright-core'
import { createProvider } from '../../examples/assistant/provider.ts'
import { TestCluster } from '../cluster/harness.ts'
import { launch } from '../console/browser.ts'
import { output } from '../packages/npm.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { TestProcess } from '../support/process.ts'
import { eventually, waitMsMax } from '../support/wait.ts'
import { installExample, withoutSourceFlags } from './example-project.ts'

/** Where the actors run. `deploy` loads the changed module. */
interface Host {
  kill(): Promise<void>
  deploy(): Promise<void>
}
type Environment = Record<string, string>

const offer = 'I found tea for 12 euros at a shop near you. Shall I order it?'

async function startApp(t: TestContext, folder: string, env: Environment): Promise<TestProcess> {
  const app = new TestProcess([process.execPath, 'server.ts'], { folder, env })
  t.after(() => app.kill())
  await app.says(/http:/)
  return app
}

async function shows(page: Page, role: 'note' | 'log', text: string): Promise<void> {
  await eventually(async () => assert.equal(await page.getByRole(role).textContent(), text) ?? true)
}

async function drive(t: TestContext, browser: Browser, project: string, start: (env: Environment) => Promise<Host>) {
  const requests: string[] = []
  const count = (path: string) => requests.filter((request) => request.startsWith(path)).length
  const control = new EventEmitter()
  // The first answer stops after three words and again after five, and the first charge gets no reply.
  const provider = createProvider(async (path, word) => {
    if (count(path) === 1 && (path === '/charges' || word === 3 || word === 5)) await once(control, 'go')
  })
  provider.prependListener('request', ({ url, headers }) => requests.push(`${url} ${headers['idempotency-key']}`))
  await once(provider.listen(0, '127.0.0.1'), 'listening')
  t.after(() => void provider.close().closeAllConnections())
  const PORT = String(await freePort())
  const host = await start({ PORT, PROVIDER_URL: `http://127.0.0.1:${(provider.address() as AddressInfo).port}` })
  const pageErrors: string[] = []
  async function openTab(): Promise<Page> {
    const page = await browser.newPage()
    t.after(() => page.close())
    page.setDefaultTimeout(waitMsMax)
    page.on('pageerror', (error) => pageErrors.push(error.message))
    await page.goto(`http://127.0.0.1:${PORT}/#ann`)
    return page
  }

  const page = await openTab()
  await page.getByLabel('Your wish').fill('tea')
  await page.keyboard.press('Enter')
  await shows(page, 'note', 'I found tea')
  await page.reload()
  await shows(page, 'note', 'I found tea')
  const tabs = [page, await openTab()]
  control.emit('go')
  for (const tab of tabs) await shows(tab, 'note', 'I found tea for 12')
  assert.equal(count('/answers'), 1)

  await host.kill()
  let log = `you: tea\nassistant: Let me see.\nassistant: ${offer}\n`
  for (const tab of tabs) await shows(tab, 'log', log)

  const module = join(project, 'assistant.ts')
  const source = readFileSync(module, 'utf8')
  t.after(() => writeFileSync(module, source))
  const migration = "version: 2, migrations: { 2: (old: Chat) => ({ ...old, title: 'Tea' }) }, errors:"
  writeFileSync(module, source.replace('errors:', migration).replace('shipped as', 'on its way as'))
  await host.deploy()

  await tabs[1].getByRole('button', { name: 'Approve' }).click()
  await eventually(async () => count('/charges') === 1)
  await host.kill()
  log += 'assistant: Paying…\nassistant: Paid with charge-1, and on its way as parcel-2.\n'
  for (const tab of tabs) await shows(tab, 'log', log)
  await shows(page, 'note', '')
  assert.deepEqual(['/answers', '/charges', '/parcels', '/refunds'].map(count), [2, 2, 1, 0])
  assert.equal(requests[2], requests[3], 'both requests for the charge have one key')
  assert.deepEqual(pageErrors, [])
}

test('the assistant finishes its order through a reload, kills and a deploy', async (t) => {
  const project = await installExample('assistant', temporaryFolder(t).path)
  const bin = (name: string) => join(project, 'node_modules/.bin', name)
  await output(process.execPath, [bin('tsc')], project, process.env)
  const browser = await launch()
  t.after(() => browser.close())

  await t.test('embedded in Hono', (t) =>
    drive(t, browser, project, async (env) => {
      let app = await startApp(t, project, env)
      const restart = async (signal: NodeJS.Signals): Promise<void> => {
        await app.kill(signal)
        app = await startApp(t, project, env)
      }
      return { kill: () => restart('SIGKILL'), deploy: () => restart('SIGTERM') }
    }),
  )

  await t.test('on three nodes', (t) =>
    drive(t, browser, project, async (env) => {
      const settings = { ...env, ORBIT_CLUSTER_SHARDS: '1', ORBIT_HTTP_ALLOWED_ORIGINS: `http://127.0.0.1:${env.PORT}` }
      const cluster = new TestCluster(t, { args: ['--actors', join(project, 'assistant.ts')], env: settings })
      await cluster.start(() => ({ launcher: bin('orbit'), wrapper: withoutSourceFlags }))
      const urls = cluster.nodes.map(({ url }) => url)
      await startApp(t, project, { ...env, ORBIT_URLS: urls.join() })
      return {
        async kill() {
          const leader = await cluster.leaderOf(0)
          await leader.kill()
          await leader.start()
          await cluster.untilHealthy()
        },
        deploy: async () => void (await orbitOk(['actors', 'reload', '--url', urls[0]])),
      }
    }),
  )
})
