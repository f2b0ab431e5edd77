/** Tests of the manual in the installed package: its links, the steps of the README, the tutorials and two guides. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { checkLinks } from '../../tools/tidy/links.ts'
import { missingEtcd } from '../cluster/harness.ts'
import { launch, noChromium } from '../console/browser.ts'
import { temporaryFolder } from '../support/files.ts'
import { eventually, waitMsMax } from '../support/wait.ts'
import { checkSampleTypes } from './sample-types.ts'
import { moveShopUp } from './shop-journey.ts'
import { type Installation, Walkthrough } from './walkthrough.ts'

/** For pages that leave these ports at their defaults. */
export const defaultPorts = 'export ORBIT_REDIS_PORT=7379 ORBIT_MONITORING_METRICS_ENDPOINT=127.0.0.1:9090'
export const checkTypes = `"$CHECKOUT/node_modules/.bin/tsc" --strict --noEmit --skipLibCheck --module nodenext \
  --allowImportingTsExtensions --types node --typeRoots "$CHECKOUT/node_modules/@types" *.ts`

/** The reason to skip a test, if one of its commands is missing. */
function needs(...commands: string[]): string | false {
  const missing = commands.filter((name) => spawnSync('bash', ['-c', `command -v ${name}`]).status !== 0)
  return missing.length > 0 && `needs ${missing.join(', ')}`
}

/** The text under a heading, up to the next heading. */
export function section(page: string, heading: string): string {
  const text = page.split(/^##+ /m).find((part) => part.startsWith(`${heading}\n`))
  assert.ok(text, `the page has no heading "${heading}"`)
  return text
}

/** `isThorough` adds the slower checks: the types of the tutorials' code, and a restart under open pages. */
export function manualSuite(installation: Installation, { isThorough }: { isThorough: boolean }): void {
  const installed = join(installation.folder, 'node_modules/orbitkv')
  const read = (path: string): string => readFileSync(join(installed, path), 'utf8')

  test('no link in the Markdown files of the package is dead', () => {
    const paths = readdirSync(installed, { recursive: true, encoding: 'utf8' }).filter((path) => path.endsWith('.md'))
    assert.ok(paths.includes('docs/README.md'))
    const pages = paths.map((path) => ({ path, text: read(path) }))
    const isInPackage = (path: string): boolean => !path.startsWith('..') && existsSync(join(installed, path))
    assert.deepEqual(checkLinks(pages, isInPackage), [])
  })

  test('the samples of the key-value pages compile under the settings of tsc --init', (t) =>
    checkSampleTypes(installed, temporaryFolder(t).path, read))

  test("the README's steps work in their order", { skip: needs('curl', 'redis-cli', 'etcdctl') }, async (t) => {
    const reader = await Walkthrough.begin(t, installation)
    await reader.run(reader.localize(defaultPorts))
    // tests/packages cannot run `npm test`, and the cluster has a test of its own.
    const readme = read('README.md').replace(/^```sh\n(npm start|npx orbit cluster dev)[\s\S]*?^```$/gm, '')
    await reader.follow(readme)
    assert.equal(await reader.run('node served.mts'), 'ada 2026\n')
    assert.equal(await reader.run(reader.localize('redis-cli -p 7379 get greeting')), 'hello\n')
  })

  test('the tutorial of an embedded store prints what it says', { skip: needs('bash') }, async (t) => {
    const reader = await Walkthrough.begin(t, installation)
    await reader.follow(read('docs/tutorials/embedded.md'))
    if (isThorough) await reader.run(checkTypes)
    await t.test('its shop moves up to a cluster by changing one string', { skip: missingEtcd }, (t) =>
      moveShopUp(t, reader),
    )
  })

  test('the poll of the web tutorial counts votes in two tabs', { skip: noChromium }, async (t) => {
    const reader = await Walkthrough.begin(t, installation)
    await reader.run(reader.localize(defaultPorts))
    await reader.follow(read('docs/tutorials/web-app.md'))
    if (isThorough) await reader.run(checkTypes)

    const browser = await launch()
    t.after(() => browser.close())
    const context = await browser.newContext()
    context.setDefaultTimeout(waitMsMax)
    const tabs = [await context.newPage(), await context.newPage()]
    const allShow = (text: string) => Promise.all(tabs.map((tab) => tab.getByText(text).waitFor()))
    for (const tab of tabs) await tab.goto(reader.localize('http://127.0.0.1:3000'))
    await allShow('sushi: 0')
    await tabs[0].getByText('sushi').click()
    await allShow('sushi: 1')
    await tabs[0].getByText('tacos').click()
    await tabs[0].getByText('You have already voted.').waitFor()

    if (isThorough) {
      await reader.interrupt()
      await reader.start('npx orbit serve')
    }
    await tabs[1].getByText('sushi').click()
    await allShow('sushi: 2')
    await allShow('tacos: 0')
  })

  test("the server guide's user lasts until it is revoked", {
    skip: needs('curl', 'openssl', 'redis-cli'),
  }, async (t) => {
    const reader = await Walkthrough.begin(t, installation)
    const run = (commands: string): Promise<string> => reader.run(reader.localize(commands))
    const page = read('docs/operating/server.md')
    const readAsShop = 'curl -sS -u "shop:$(cat shop.password)" http://127.0.0.1:8080/v1/kv/shop:name'
    const loadUsers = 'REDISCLI_AUTH=$(cat admin.password) redis-cli -p 7379 --user admin acl load'
    await run(defaultPorts)
    await reader.follow(section(page, 'Example: a server for a shop'))
    assert.equal(await run(`${loadUsers}; ${readAsShop}`), 'OK\nCorner Tea')

    await reader.follow(section(read('docs/operating/users.md'), 'Revoking access'))
    assert.match(await run(`${loadUsers}; ${readAsShop}`), /^OK\n.*"status":401/)
  })

  test("the cluster guide's program works after a node is killed", { skip: needs('redis-cli') }, async (t) => {
    const reader = await Walkthrough.begin(t, installation)
    await reader.follow(section(read('docs/cluster.md'), 'On one machine'))
    if (isThorough) await reader.run(checkTypes)
    await reader.interrupt()
  })

  const skip = needs('curl', 'openssl', 'prometheus', 'promtool', 'redis-cli', 'sha256sum')
  test('the server of the production tutorial refuses strangers, and reloads its users', { skip }, async (t) => {
    const reader = await Walkthrough.begin(t, installation)
    await reader.follow(read('docs/tutorials/server.md'))
    const run = (commands: string): Promise<string> => reader.run(reader.localize(commands))
    const redis = 'redis-cli --tls --cacert server.pem -h localhost -p 7380'

    assert.match(await run(`env -u REDISCLI_AUTH ${redis} get app:greeting`), /^NOAUTH/)
    assert.match(await run(`${redis} --user app flushall`), /^NOPERM/)
    await assert.rejects(run('curl -sS http://127.0.0.1:8443/livez'), /curl: \((52|56)\)/)
    assert.match(await run('curl -sS http://127.0.0.1:9090/api/v1/rules'), /OrbitBackupStale/)

    await run(`sed -i 's/~app:/~payroll &/' users.acl; systemctl reload orbitkv`)
    await eventually(async () => (await run(`${redis} --user app exists payroll`)) === '0\n')
  })
}
