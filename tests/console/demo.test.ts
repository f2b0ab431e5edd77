/** `orbit demo` in a browser: every page has data and passes axe, and a killed node shows as a failover. */

import assert from 'node:assert/strict'
import { readdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { Ajv2020 } from 'ajv/dist/2020.js'
import { temporaryFolder } from '../support/files.ts'
import { Run } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { assertAccessible, launch, noChromium, openPage } from './browser.ts'

test('orbit demo', { skip: noChromium }, async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'orbit.toml'), '[redis]\nrequirepass = "ignored"\n')
  const run = new Run(['demo', '--port', '0', '--json'], {
    folder,
    env: { TMPDIR: folder, ORBIT_REDIS_REQUIREPASS: 'ignored' },
  })
  t.after(() => run.child.kill('SIGKILL'))
  const browser = await launch()
  t.after(() => browser.close())
  const { nodes } = JSON.parse((await run.says(/^.*\n/))[0])
  const url = nodes[0].http
  const { page, problems } = await openPage(browser, url)
  const call = async (path: string, body?: string): Promise<ReturnType<typeof JSON.parse>> =>
    (await fetch(url + path, body === undefined ? {} : { method: 'POST', body })).json()
  const stat = (label: string, value: RegExp) =>
    page.locator(`dt:text-is("${label}") + dd`).filter({ hasText: value }).first().waitFor()

  await t.test('every page has data and is accessible', async () => {
    const pages = {
      Overview: () => Promise.all([stat('Requests per second', /^[1-9]/), stat('Write latency, p99', /\d/)]),
      Cluster: () =>
        page
          .getByRole('cell', { name: /leader.* ms/ })
          .first()
          .waitFor(),
      Data: async () => {
        await stat('Records in keyspaces', /^321$/)
        await page.getByRole('link', { name: 'issues' }).click()
        await page.getByRole('link', { name: '["acme",7]' }).click()
        await page.getByRole('table', { name: 'Versions' }).waitFor()
      },
      Keys: async () => {
        await page.getByRole('link', { name: /^catalog:best-sellers / }).click()
        await page.getByRole('cell', { name: 'product:0007' }).waitFor()
      },
      etcd: () => page.getByRole('link', { name: /^\/services\/checkout\/1 / }).waitFor(),
      Actors: async () => {
        await page.getByRole('link', { name: /^customer-1 / }).click()
        await page.getByRole('table', { name: 'Reminders' }).waitFor()
        // A checkout leaves the cart empty until its next item.
        await eventually(async () => /product:\d+/.test(await page.getByLabel('State').inputValue()))
        await page.getByRole('link', { name: 'shipment', exact: true }).click()
        await page.getByRole('table', { name: 'Runs' }).getByText('no address').waitFor()
      },
      Orders: () => stat('Spread', /^0\.\d\d$/),
      Clients: () => page.getByRole('table', { name: 'Busiest prefixes' }).waitFor(),
      Storage: async () => {
        await stat('Keys', /^[1-9]/)
        for (const name of ['catalog:', '/services/', /^actor:\w+:$/, /^orders:\w/]) {
          await page.getByRole('table', { name: 'Disk use' }).getByRole('cell', { name }).first().waitFor()
        }
      },
      Backups: async () => {
        await page.getByRole('button', { name: 'Full' }).click()
        await page.getByText('Done').waitFor()
        await page.getByRole('cell', { name: 'full' }).nth(5).waitFor()
      },
      Planner: () => stat('Machines', /^4 nodes/),
    }
    for (const [name, hasData] of Object.entries(pages)) {
      await page.getByRole('link', { name, exact: true }).press('Enter')
      await hasData()
      await assertAccessible(page)
    }
  })

  await t.test('the planner follows its inputs and names a bad one', async () => {
    await page.getByLabel(/^Keys/).fill('100 billion')
    await stat('Machines', /^\d{3} nodes/)
    await page.getByLabel(/^Keys/).fill('many')
    await page.getByRole('alert').getByText('Keys is not an amount').waitFor()
  })

  await t.test('replies match the OpenAPI document', async () => {
    const { paths } = await call('/v1/openapi.json')
    const plan = JSON.stringify({
      inputs: { 'data.keys': '1M', 'data.value_bytes': '1KB', 'workload.operations_per_day': '9/s' },
    })
    for (const [path, body] of [
      ['/v1/status'],
      ['/v1/activity'],
      ['/v1/slow'],
      ['/v1/backups'],
      ['/v1/keyspaces'],
      ['/v1/metrics?prefix=orbit_'],
      ['/v1/plan', plan],
      ['/v1/disk', '{}'],
    ]) {
      const { schema } = paths[path.split('?')[0]][body ? 'post' : 'get'].responses[200].content['application/json']
      const validate = new Ajv2020({ strict: false }).compile(schema)
      assert.ok(validate(await call(path, body)), JSON.stringify(validate.errors))
    }
  })

  await t.test('a new tab opens with the activity that the nodes remember', async () => {
    await eventually(async () =>
      (await call('/v1/activity')).nodes.every(({ samples }: { samples: [] }) => samples.length > 1),
    )
    const tab = await browser.newPage()
    let polls = 0
    await tab.route('**/v1/status', (route) => (polls++ === 0 ? route.continue() : undefined))
    await tab.goto(url)
    // With the first reply alone, a rate can only come from the past.
    await tab.locator('dt:text-is("Requests per second") + dd').waitFor()
    assert.match(await tab.locator('dt:text-is("Requests per second") + dd').innerText(), /^\d/)
    await tab.close()
  })

  await t.test('a killed node shows as down, and others take over its shards', async () => {
    await page.getByRole('link', { name: 'Cluster' }).click()
    await eventually(async () =>
      (await call('/v1/status')).shards.some(({ leader }: { leader: string }) => leader === 'node-2'),
    )
    await page
      .getByText(/node-2\s*leader/)
      .first()
      .waitFor()
    process.kill(nodes[1].pid, 'SIGKILL')
    await page.getByRole('log').getByText('node-2 is down').first().waitFor()
    await page
      .getByRole('log')
      .getByText(/node-[13] leads shard/)
      .first()
      .waitFor()
    await page.getByRole('status').getByText('under-replicated').waitFor()
    await assertAccessible(page)
  })

  await t.test('when its own node stops, the page offers the others, and no data is left', async () => {
    run.child.kill('SIGINT')
    assert.equal((await run.finished).code, 0)
    const other = page.getByRole('alert').getByRole('link', { name: 'node-3' })
    assert.equal(await other.getAttribute('href'), `${nodes[2].http}/#/cluster`)
    assert.deepEqual(readdirSync(folder), ['orbit.toml'])
    assert.deepEqual(problems, [])
  })
})
