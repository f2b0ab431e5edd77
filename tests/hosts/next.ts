/**
 * `npm run test:next [-- TARBALL]`: builds the application of docs/mounted-actors.md on the packed package, and drives it in Chromium
 * behind nginx: through a login, ten live hooks, an edit, and a kill and an overlapping deploy during a run.
 */

import assert from 'node:assert/strict'
import { existsSync, mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import { test } from 'node:test'
import type { Page } from 'playwright-core'
import { tarballIn } from '../actors/example-project.ts'
import { launch, openPage } from '../console/browser.ts'
import { npmOutput } from '../packages/npm.ts'
import { temporaryFolder } from '../support/files.ts'
import { freePort } from '../support/ports.ts'
import { TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { listen } from './application.ts'
import { recipesOf, replaced, startProxy } from './recipes.ts'

const packages = [
  'next@16.5.3',
  'react@19.3.1',
  'react-dom@19.3.1',
  'typescript@5.9.3',
  '@types/react@19.3.4',
  '@types/node@24.19.2',
]

/** What the recipe leaves to its reader, and a page with ten hooks. */
const ownFiles = {
  'session.ts': `export function verifySession(session?: string): string {
    if (!session?.startsWith('signed-')) throw new Error('not signed in')
    return session.slice(7)
  }`,
  'app/layout.tsx': `export default function Layout({ children }: { children: React.ReactNode }) {
    return <html lang="en"><body>{children}</body></html>
  }`,
  'app/login/route.ts': `export function GET(request: Request) {
    const cookie = 'session=signed-' + new URL(request.url).searchParams.get('user') + '; HttpOnly'
    return new Response(null, { status: 303, headers: { 'set-cookie': cookie, location: '/ten' } })
  }`,
  'app/ten/page.tsx': `import { Count } from '../count'
  export default function Page() {
    return <main>{Array.from('abcdefghij', (id) => <Count key={id} id={id} initial={-1} />)}</main>
  }`,
}

/** Each step tells the provider its user, its release, and whose cookies it can read. */
const orderMethods = (release: number): string => `
    order: (ctx): void => ctx.start('order', { method: 'fulfil', args: [String(ctx.caller)] }),
    async fulfil(ctx, user: string) {
      const tell = (step: string) => ctx.step(step, async () => {
        const cookies = await import('next/headers').then((next) => next.cookies()).then(String, () => 'none')
        await fetch([process.env.PROVIDER_URL, step, user, ${release}, cookies].join('/'))
      })
      await tell('reserve')
      await ctx.step('pause', async () => void (await fetch(process.env.PROVIDER_URL + '/pause')))
      await tell('remind')
      await ctx.waitFor('approval')
      await tell('charge')
      await tell('ship')
    },`

/** A click adds the number of the release. */
function filesOf(release: number): Record<string, string> {
  const recipes = recipesOf('mounted-actors.md', 'js|tsx?')
  const ofNext = recipes.slice(recipes.findIndex((text) => text.startsWith('// next.config.mjs')))
  const files = Object.fromEntries(ofNext.map((text) => [/^\/\/ (.*)/.exec(text)![1], text]))
  const counting = replaced(files['orbit.ts'], '+= 1', `+= ${release}`)
  // The first build checks the recipe's types, which takes much of its time.
  if (release > 1)
    files['next.config.mjs'] = replaced(files['next.config.mjs'], '{', '{ typescript: { ignoreBuildErrors: true },')
  return { ...files, ...ownFiles, 'orbit.ts': replaced(counting, 'methods: {', `methods: {${orderMethods(release)}`) }
}

function write(folder: string, files: Record<string, string>): void {
  for (const [name, text] of Object.entries(files)) {
    mkdirSync(dirname(join(folder, name)), { recursive: true })
    writeFileSync(join(folder, name), text)
  }
}

const buttonsOf = (page: Page) => page.locator('main button')

async function clickAll(page: Page): Promise<void> {
  for (let index = 0; index < 10; index++) await buttonsOf(page).nth(index).click()
}

async function allShow(page: Page, count: number): Promise<void> {
  await eventually(
    async () => assert.deepEqual(await buttonsOf(page).allTextContents(), Array(10).fill(`${count}`)) ?? true,
  )
}

test('a Next.js application counts each effect once', async (t) => {
  const project = temporaryFolder(t).path
  write(project, { 'package.json': '{}' })
  await npmOutput(['install', '--no-audit', '--no-fund', await tarballIn(project), ...packages], project)
  const effects: string[] = []
  let pauses = 0
  const charged = Promise.withResolvers<void>()
  const provider = await listen(t, async ({ url = '' }, response) => {
    // The first pause lasts until its process is killed.
    if (url === '/pause') return ++pauses > 1 && response.end()
    effects.push(url)
    if (url.startsWith('/charge')) await charged.promise
    response.end()
  })
  const ports = [await freePort(), await freePort()]
  const url = await startProxy(t, 'nginx', 'mounted-actors.md', { 3000: ports[0], 3001: ports[1] })
  const browser = await launch()
  t.after(() => browser.close())
  const data = join(project, 'data')

  function run(folder: string, [program, ...args]: string[], DATA_DIR = data): TestProcess {
    const NODE_OPTIONS = `--import=${import.meta.resolve('./loopback-fetch.mjs')}`
    const env = { NODE_OPTIONS, NEXT_TELEMETRY_DISABLED: '1', PROVIDER_URL: provider.url, DATA_DIR }
    const command = [process.execPath, join(project, 'node_modules/.bin', program), ...args]
    const child = new TestProcess(command, { folder: join(project, folder), env })
    t.after(async () => (await child.kill('SIGTERM')).stderr && t.diagnostic(`${program} ${args[0]}: ${child.stderr}`))
    return child
  }
  async function complete(folder: string, ...command: string[]): Promise<string> {
    const { code, stdout, stderr } = await run(folder, command).finished
    assert.equal(code, 0, stdout + stderr)
    return stdout
  }
  async function serve(folder: string, port: number, mode = 'start', directory = data): Promise<TestProcess> {
    const server = run(folder, ['next', mode, '-H', '127.0.0.1', '-p', String(port)], directory)
    await server.says(/Ready/)
    return server
  }
  const orbitActors = (...args: string[]) => complete('.', 'orbit', 'actors', ...args, '--data', data)

  await t.test('next dev reloads an edited actor', async (t) => {
    write(join(project, 'dev'), filesOf(1))
    const server = await serve('dev', ports[0], 'dev', './data')
    t.after(() => server.kill('SIGTERM'))
    const { page, problems } = await openPage(browser, `${url}/login?user=ann`)
    t.after(() => page.close())
    await clickAll(page)
    await allShow(page, 1)
    const edited = replaced(filesOf(5)['orbit.ts'], 'methods: {', 'methods: { isEdited: () => true,')
    write(join(project, 'dev'), { 'orbit.ts': edited })
    await eventually(async () =>
      (await page.request.post(`${url}/orbit/v1/actors/counter/a/isEdited`, { data: {} })).ok(),
    )
    await clickAll(page)
    await allShow(page, 6)
    assert.match(await (await page.request.get(url)).text(), /<button disabled="">6</)
    assert.deepEqual(problems, [])
  })

  for (const release of [1, 2]) {
    write(join(project, `release-${release}`), filesOf(release))
    await complete(`release-${release}`, 'next', 'build')
  }
  assert.ok(!existsSync(data), 'a build opens no store')
  let old = await serve('release-1', ports[0])
  const ann = await openPage(browser, `${url}/login?user=ann`)
  const call = (path: string, headers = {}) =>
    ann.page.request.post(`${url}/orbit/v1/actors/counter/${path}`, { data: {}, headers })

  await t.test('a login admits ten live hooks and server rendering', async () => {
    const bob = await openPage(browser, `${url}/login?user=bob`)
    await allShow(ann.page, 0)
    await clickAll(bob.page)
    await allShow(ann.page, 1)
    await bob.page.close()
    assert.match(await (await ann.page.request.get(url)).text(), /<button disabled="">1</)
    assert.equal((await fetch(`${url}/orbit/v1/actors/counter/a/add`, { method: 'POST', body: '{}' })).status, 403)
    assert.equal((await call('a/add', { origin: provider.url })).status(), 403)
  })

  await t.test('after a kill, the run resumes without a visitor', async () => {
    assert.ok((await call('shop/order')).ok())
    await eventually(() => pauses === 1)
    await old.kill()
    assert.deepEqual(effects, ['/reserve/ann/1/none'])
    const unpublished = await serve('release-1', await freePort())
    await eventually(() => effects.length === 2)
    await unpublished.kill('SIGTERM')
    old = await serve('release-1', ports[0])
    await clickAll(ann.page)
    await allShow(ann.page, 2)
  })

  await t.test('an overlapping deploy during a step fails and repeats nothing', async () => {
    await serve('release-2', ports[1])
    await clickAll(ann.page)
    await allShow(ann.page, 3)
    await orbitActors('signal', 'counter', 'shop', 'order', 'approval')
    await eventually(() => effects.length === 3)
    const ended = old.kill('SIGTERM')
    await clickAll(ann.page)
    await allShow(ann.page, 4)
    charged.resolve()
    // Server rendering has no client that would try again.
    while (old.child.exitCode === null) assert.equal((await ann.page.request.get(url)).status(), 200)
    assert.equal((await ended).code, 143)
    await clickAll(ann.page)
    await allShow(ann.page, 6)
    await eventually(async () => /order.*done/.test(await orbitActors('runs', '--status', 'done')))
    assert.deepEqual(effects, ['/reserve/ann/1/none', '/remind/ann/1/none', '/charge/ann/1/none', '/ship/ann/2/none'])
    assert.deepEqual(ann.problems, [])
  })

  await t.test('the console shows the run', async () => {
    const [address] = await run('.', ['orbit', 'actors', 'console', '--data', data]).says(/http\S+/)
    const { page, problems } = await openPage(browser, `${address}?id=shop&run=order`)
    await page.getByText('ship').first().waitFor()
    assert.deepEqual([await page.getByLabel('Pages').first().textContent(), problems], ['Actors', []])
  })
})
