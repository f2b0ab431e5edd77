/** The console's records and keys under a slow machine, a cut network and limited rights. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { connect, tuple } from 'orbitkv/client'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'
import { assertAccessible, launch, noChromium, openPage } from './browser.ts'

const reading = ['+@read', '+orbit.range', '+orbit.at']

test('records in the console', { skip: noChromium }, async (t) => {
  const launching = launch()
  t.after(async () => (await launching).close())
  const server = await startServer(['--http-port', '0', '--etcd-port', '0'], { folder: temporaryFolder(t).path })
  t.after(() => server.stop())
  const { url } = server.listeners.http
  const client = await connect(url)
  t.after(() => client.close())
  const redis = new Redis({ host: '127.0.0.1', port: server.port, retryStrategy: () => null })
  await redis.call('ACL', 'SETUSER', 'viewer', 'on', '>secret', '~*', ...reading, '+info')
  await redis.call('ACL', 'SETUSER', 'tenant', 'on', '>secret', '~keyspace:issues:{@2024?}*', ...reading, '+set')
  redis.disconnect()
  const indexes = { byZip: { fields: ['zip'] }, bySeen: { fields: ['seen'] } }
  const users = client.keyspace('users', { indexes })
  const ada = { zip: '10115', seen: new Date('2026-03-05T23:30:00Z'), bio: 'A text that is far longer than a cell.' }
  await users.put('ada', { ...ada, plan: 'free' })
  await users.put('ada', { ...ada, plan: 'paid' })
  await users.put('bob', { zip: '20095', seen: new Date('2025-01-01') })
  const byState = { byState: { fields: ['state'] }, bySlug: { fields: ['slug'], global: true } }
  const issues = client.keyspace('issues', { key: tuple(), partitioned: true, indexes: byState })
  for (const tenant of ['2024', 'acme']) await issues.put([tenant, 1], { state: 'open' })

  const { page, problems } = await openPage(await launching, url)
  page.setDefaultTimeout(30_000)
  const devTools = await page.context().newCDPSession(page)
  await devTools.send('Emulation.setTimezoneOverride', { timezoneId: 'Asia/Tokyo' })
  page.on('dialog', (dialog) => dialog.accept())
  const value = page.getByLabel(/^Value/)
  const button = (name: string) => page.getByRole('button', { name, exact: true })
  const click = (name: string) => button(name).first().click()
  const shows = (text: string | RegExp) => page.getByText(text).first().waitFor()
  const go = (hash: string) => page.goto(`${url}/#/${hash}`)
  const listed = (...keys: string[]) =>
    eventually(
      async () =>
        `${await page.getByRole('table', { name: 'Records' }).getByRole('link').allTextContents()}` === `${keys}`,
    )
  const save = async () => {
    await click('Save')
    await button('Discard').waitFor({ state: 'detached' })
  }
  const signIn = async (user: string) => {
    await click('Sign in')
    await page.getByLabel('User', { exact: true }).fill(user)
    await page.getByLabel('Password').fill('secret')
    await page.keyboard.press('Enter')
    await button(`Sign out ${user}`).waitFor()
  }
  /** Opens each page that is offered, and resolves to their names. */
  async function visitAll(): Promise<string[]> {
    const links = page.getByRole('navigation', { name: 'Pages' }).getByRole('link')
    await links.first().waitFor()
    const names = await links.allTextContents()
    for (const name of names) {
      await links.getByText(name, { exact: true }).click()
      await page.getByRole('heading', { name, level: 1 }).waitFor()
      await eventually(async () => (await page.getByText('Loading…').count()) === 0)
      assert.deepEqual(await page.getByRole('alert').allTextContents(), [], name)
    }
    return names
  }

  await t.test('a filter keeps each letter and its caret, although the address follows late', async () => {
    await go('data?keyspace=users')
    await listed('ada', 'bob')
    // On a busy machine, the reply to one letter is rendered between the next letter and its hashchange.
    await page.evaluate(`addEventListener('hashchange', (window.late = (event) => {
      if (!event.isTrusted) return
      event.stopImmediatePropagation()
      setTimeout(() => dispatchEvent(new Event('hashchange')), 100)
    }), true)`)
    await page.route('**/v1/kv?*', (route) => setTimeout(() => route.continue().catch(() => {}), 70))
    const prefix = page.getByLabel('Prefix')
    await prefix.pressSequentially('user.com', { delay: 150 })
    for (const _ of '.com') await prefix.press('ArrowLeft')
    await page.keyboard.type('147@example', { delay: 150 })
    assert.equal(await prefix.inputValue(), 'user147@example.com')
    await page.evaluate("removeEventListener('hashchange', late, true)")
    await page.unrouteAll()
  })

  await t.test('a search reads its text as the type of the index', async () => {
    await go('data?keyspace=users&index=byZip&prefix=10115')
    await listed('ada')
    await go('data?keyspace=users&index=bySeen&from=2026')
    await shows('is not a date such as')
    await page.getByLabel('From').fill('2026-01-01')
    await listed('ada')
    assert.equal(await page.getByRole('alert').count(), 0)
  })

  await t.test('the table and the editor show one time, with its zone', async () => {
    await go('data?keyspace=users&key=%22ada%22')
    await page.getByRole('cell', { name: '2026-03-05T23:30:00.000Z', exact: true }).waitFor()
    assert.match(await value.inputValue(), /"2026-03-05T23:30:00.000Z"/)
    assert.match((await page.locator('time').first().textContent())!, / UTC$/)
  })

  await t.test('a time to live that was never set does not outlive its key', async () => {
    await client.put('kept', 'text')
    await go('keys?key=kept')
    await page.getByLabel('Time to live').fill('1h')
    await click('Delete')
    await shows('This key does not exist')
    await click('Load')
    await save()
    assert.ok(!(await client.getEntry('kept'))!.expiresAt)
  })

  await t.test('a restored record asks about the expiry that it had', async () => {
    const hour = 3_600_000
    for (const [key, choice, hours] of [
      ['same', 'Expire at that time', 5],
      ['new', 'Expire after…', 2],
      ['never', 'Never expire', 0],
    ] as const) {
      const sessions = client.keyspace('sessions')
      await sessions.put(key, { n: 1 }, { ttl: 5 * hour })
      await sessions.delete(key)
      await go(`data?keyspace=sessions&key=%22${key}%22`)
      await page.getByRole('heading', { name: key, exact: true }).waitFor()
      await click('Load')
      await click('Save')
      await shows('Choose when the restored one expires')
      assert.equal(await sessions.get(key), undefined)
      await page.getByLabel('This version had an expiry').selectOption({ label: choice })
      if (key === 'new') await page.getByLabel('New time to live').fill('2h')
      await save()
      const { expiresAt } = (await sessions.getEntry(key))!
      assert.equal(expiresAt ? Math.round((expiresAt - Date.now()) / hour) : 0, hours)
    }
  })

  await t.test('a text is no key of a keyspace of pairs, and the error ends with its cause', async () => {
    await go('data?keyspace=issues&create=true')
    await page.getByLabel('Key', { exact: true }).fill('acme, 500')
    await click('Create')
    await shows('a key has several elements here')
    assert.equal(await issues.count(), 2)
    await page.getByLabel('Key', { exact: true }).fill('["acme", 500]')
    await page.getByRole('alert').waitFor({ state: 'detached' })
    await click('Create')
    await listed('["2024",1]', '["acme",1]', '["acme",500]')
  })

  await t.test('a table says which fields it hides, and the planner takes lsm_tree', async () => {
    await client.keyspace('wide').put('a', Object.fromEntries(Array.from({ length: 14 }, (_, at) => [`f${at}`, at])))
    await go('data?keyspace=wide')
    await shows('this table hides: f12, f13')
    await go('planner?storage.backend=lsm_tree')
    await shows('What decides the size')
  })

  await t.test('the viewer of the manual is offered only pages that work', async () => {
    await signIn('viewer')
    assert.deepEqual(
      await visitAll(),
      'Overview Cluster Data Keys etcd Actors Orders Storage Backups Planner'.split(' '),
    )
  })

  await t.test('a viewer reads each version whole, and compares two', async () => {
    await go('data?keyspace=users&key=%22ada%22')
    await button('Show').nth(1).click()
    await page
      .locator('pre')
      .getByText(/far longer than a cell.*"plan": "free"/s)
      .waitFor()
    await click('Show')
    await page.locator('mark').nth(1).waitFor()
    assert.deepEqual(await page.locator('mark').allTextContents(), ['  "plan": "free"\n', '  "plan": "paid"\n'])
    await assertAccessible(page)
  })

  await t.test('a viewer has no way to write during a cut, or by a link', async () => {
    const writers = page.getByRole('button', { name: /^(Save|Delete|Create|Load)$/ })
    await page.route('**/v1/rights', (route) => route.abort())
    await Promise.all([page.waitForEvent('requestfailed'), go('data?keyspace=users&key=%22bob%22')])
    await eventually(async () => (await value.inputValue()).includes('20095'))
    assert.deepEqual([await writers.count(), await value.isEditable()], [0, false])
    await page.unrouteAll()
    await shows('You have no right to change this record')
    for (const hash of ['data?keyspace=users&create=true', 'keys?create=true']) {
      await go(hash)
      await shows(`You have no right to create a ${hash[0] === 'd' ? 'record' : 'key'}`)
      assert.equal(await writers.count(), 0)
    }
  })

  await t.test("the user of one partition sees that partition's records, and nothing of the others", async () => {
    await Promise.all([page.waitForEvent('load'), click('Sign out viewer')])
    await signIn('tenant')
    assert.deepEqual(await visitAll(), ['Data'])
    await page.getByRole('link', { name: 'issues' }).click()
    await listed('["2024",1]')
    assert.deepEqual(await page.getByLabel('Order').locator('option').allTextContents(), ['Key', 'byState'])
    await page.getByLabel('Order').selectOption('byState')
    await page.getByLabel('Prefix').fill('2024')
    await page.getByRole('link', { name: 'New record' }).click()
    await page.getByLabel('Key', { exact: true }).fill('["2024", 2]')
    await value.fill('{"state": "new"}')
    await click('Create')
    await listed('["2024",2]', '["2024",1]')
    assert.equal(await page.getByRole('alert').count(), 0)
    const headers = { authorization: `Basic ${btoa('tenant:secret')}` }
    assert.doesNotMatch(await (await fetch(`${url}/v1/partitions`, { headers })).text(), /records|bytes|scanned|users/)
    assert.deepEqual(problems, [])
  })
})
