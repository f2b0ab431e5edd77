/** What a user does in the console with records, keys, actors, orders and backups. It runs on a server and on a cluster. */

import assert from 'node:assert/strict'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { TestContext } from 'node:test'
import { Redis } from 'ioredis'
import { connect, tuple, u32, utf8 } from 'orbitkv/client'
import type { Response, Route } from 'playwright-core'
import { root } from '../support/files.ts'
import { eventually } from '../support/wait.ts'
import { assertAccessible, launch, openPage } from './browser.ts'

const markup = '<img src=x onerror=alert(1)>'
const rich = {
  title: markup,
  slug: 'rich',
  status: 'open',
  at: new Date('2027-01-05T10:00:00.123Z'),
  big: 2n ** 70n,
  map: new Map<unknown, unknown>([[1, new Set(['x', 2n])]]),
  bytes: Uint8Array.of(0, 255),
  buffer: Buffer.from([1, 254]),
  odd: [Number.NaN, -0, undefined, { $date: 'text' }, 'a\r\n\u202e"\\', {}],
}

/** The settings that give a server or node the features of the journeys. */
export function environmentIn(folder: string): Record<string, string> {
  writeFileSync(join(folder, 'orders.toml'), '[instruments.ACME]\ntick = "0.01"\nlot = "1"\n')
  return {
    ORBIT_ACTORS_MODULE: join(root, 'apps/node/src/cli/commands/demo/actors.ts'),
    ORBIT_ORDERS_FILE: join(folder, 'orders.toml'),
    ORBIT_ORDERS_PORT: '-1',
    ORBIT_BACKUP_TARGET: join(folder, 'backups'),
  }
}

export async function runJourneys(t: TestContext, url: string, redisPort: number): Promise<void> {
  const browser = await launch()
  t.after(() => browser.close())
  const client = await connect(url)
  t.after(() => client.close())
  const redis = new Redis({ host: '127.0.0.1', port: redisPort, retryStrategy: () => null })
  await redis.call('ACL', 'SETUSER', 'editor', 'on', '>secret', '~*', '+@all')
  await redis.call(
    'ACL',
    'SETUSER',
    'viewer',
    'on',
    '>secret',
    '~*',
    '+@read',
    '+orbit.range',
    '+orbit.at',
    '+info',
    '+client|list',
  )
  redis.disconnect()
  const post = <Reply>(path: string, body: object) => client.api.call<Reply>({ method: 'POST', path, body })
  const text = async (key: string) => Buffer.from((await client.get(key)) ?? []).toString()
  const indexes = { bySlug: { fields: ['slug'], unique: true }, byStatus: { fields: ['status', 'at'] } }
  const issues = client.keyspace('issues', { key: tuple(), partitioned: true, indexes })
  const batch = issues.batch()
  for (let n = 1; n <= 60; n++)
    batch.put([n <= 55 ? 'acme' : 'zenith', n], {
      slug: `s${n}`,
      status: n % 3 ? 'open' : 'closed',
      at: new Date(1e12 - n * 1e6),
    })
  await batch.put(['rich', 1], rich).commit()
  const users = client.keyspace('users', {
    indexes: { byEmail: { fields: ['email'], unique: true, ignoreCase: true } },
  })
  for (const name of ['ada', 'bob', 'eve', 'joe']) await users.put(name, { email: `${name}@example.com` })
  const posts = client.keyspace<number, string>('posts', {
    key: u32,
    value: utf8,
    indexes: { byLength: { by: (post: string) => post.length } },
  })
  await posts.put(1, 'a long post')
  await posts.put(2, 'short')
  await client.keyspace('own', { value: { ...utf8, name: 'ours' } }).put('k', 'opaque')

  const { page, problems } = await openPage(browser, `${url}/#/keys`)
  page.setDefaultTimeout(30_000)
  const value = page.getByLabel(/^Value/)
  const button = (name: string) => page.getByRole('button', { name, exact: true })
  const click = (name: string) => button(name).first().click()
  const follow = (name: string) => page.getByRole('link', { name, exact: true }).first().click()
  const shows = (wanted: string | RegExp) => page.getByText(wanted).first().waitFor()
  const fact = (label: string, wanted: string | RegExp) =>
    page.locator(`dt:text-is("${label}") + dd`).getByText(wanted, { exact: true }).first().waitFor()
  const go = (hash: string) => page.goto(`${url}/#/${hash}`)
  const answer = (isAccepted: boolean) => page.once('dialog', (dialog) => dialog[isAccepted ? 'accept' : 'dismiss']())
  const save = async () => {
    await click('Save')
    await button('Discard').waitFor({ state: 'detached' })
  }
  const listed = async (...keys: string[]) => {
    const cells = page.getByRole('table', { name: 'Records' }).getByRole('link')
    const ends = async () => (await cells.allTextContents()).filter((_, at, all) => at === 0 || at === all.length - 1)
    await eventually(async () => `${await ends()}` === `${keys}`)
  }
  const openKey = async (key: string, stored: string) => {
    await client.put(key, stored)
    await go(`keys?key=${key}`)
    await page.getByRole('heading', { name: key }).waitFor()
    await button('Save').waitFor()
  }
  const openRecord = async (keyspace: string, key: unknown) => {
    await go(`data?keyspace=${keyspace}&key=${encodeURIComponent(JSON.stringify(key))}`)
    await page
      .getByRole('heading', { name: typeof key === 'string' ? key : JSON.stringify(key), exact: true })
      .waitFor()
    await value.waitFor()
  }
  const signIn = async (user: string) => {
    await click('Sign in')
    await page.getByLabel('User', { exact: true }).fill(user)
    await page.getByLabel('Password').fill('secret')
    await page.keyboard.press('Enter')
    await button(`Sign out ${user}`).waitFor()
  }
  const onNextPut = (handle: (route: Route) => Promise<void>) => {
    let isDone = false
    return page.route('**/v1/batch', (route) => {
      if (isDone || !route.request().postData()!.includes('"put"')) return route.fallback()
      isDone = true
      return handle(route)
    })
  }

  await t.test('all pages count the same records, and Data lists codecs and indexes', async () => {
    await shows('There are no plain keys')
    await follow('Storage')
    await Promise.all([fact('Keys', '0'), fact('Records in keyspaces', '68')])
    await follow('Keys')
    await follow('Records in keyspaces: 68')
    await fact('Records in keyspaces', '68')
    await page.getByRole('row', { name: /^issues 61 .*B partitioned tuple structured bySlug, byStatus$/ }).waitFor()
    await page.getByRole('row', { name: /^posts 2 .*B u32 utf8 byLength read-only$/ }).waitFor()
    await assertAccessible(page)
  })

  await t.test('records are paged in both directions, by key and by any index, with a prefix', async () => {
    await follow('issues')
    await listed('["acme",1]', '["acme",25]')
    await click('Next')
    await listed('["acme",26]', '["acme",50]')
    await click('Next')
    await listed('["acme",51]', '["zenith",60]')
    await click('Previous')
    await listed('["acme",26]', '["acme",50]')
    await page.getByLabel('Prefix').fill('zenith')
    await listed('["zenith",56]', '["zenith",60]')
    await page.getByLabel('Order').selectOption('byStatus')
    await page.getByLabel('Prefix').fill('open')
    await shows('The keys of this index begin with the partition')
    await page.getByLabel('Prefix').fill('["acme", "open"]')
    await listed('["acme",55]', '["acme",19]')
    await click('Next')
    await listed('["acme",17]', '["acme",1]')
    await click('Previous')
    await listed('["acme",55]', '["acme",19]')
    await page.getByLabel('From').fill(`{"$date": "${new Date(1e12 - 4e6).toISOString()}"}`)
    await listed('["acme",4]', '["acme",1]')
    await follow('↑ Ascending')
    await listed('["acme",4]', '["acme",40]')
    await page.getByLabel('Prefix').fill('["acme"')
    await shows('Prefix is not JSON')
    await go('data?keyspace=posts&index=byLength')
    await listed('2', '1')
  })

  await t.test('a first page fetches its records and one more, by key and by an index', async () => {
    for (const [order, last] of [
      ['', '["acme",25]'],
      ['&index=bySlug', '["acme",31]'],
    ]) {
      await follow('Planner')
      const replies: Promise<{ entries: unknown[] }>[] = []
      const collect = (reply: Response) => reply.url().includes('/v1/kv?') && replies.push(reply.json())
      page.on('response', collect)
      await go(`data?keyspace=issues${order}`)
      await listed('["acme",1]', last)
      page.off('response', collect)
      assert.deepEqual(
        (await Promise.all(replies)).map(({ entries }) => entries.length),
        [26],
      )
    }
  })

  await t.test('every type survives an edit, and markup stays text', async () => {
    await openRecord('issues', ['rich', 1])
    // A raw U+202E would show the rest of its line backwards.
    assert.match(await value.inputValue(), /"a\\r\\n\\u202e\\"/)
    await value.fill((await value.inputValue()).replace('"open"', '"closed"'))
    await save()
    assert.deepEqual(await issues.get(['rich', 1]), { ...rich, status: 'closed' })
    assert.deepEqual((await issues.index('byStatus').get(['rich', 'closed', rich.at]))?.key, ['rich', 1])
    await shows("The application's schema does not check an edit")
    await page.getByLabel('Prefix').fill('rich')
    await page.getByRole('cell', { name: markup, exact: true }).waitFor()
    assert.equal(await page.locator('main img').count(), 0)
    await assertAccessible(page)
  })

  await t.test('the table shows every digit of a number, and a field whose name begins with $', async () => {
    await client.keyspace('imported').put('a', {})
    await openRecord('imported', 'a')
    await value.fill('{"$ref": "x", "id": 1234567890123456789, "ids": [1234567890123456789, {"a": ",}"}]}')
    await save()
    const table = page.getByRole('table', { name: 'Records' })
    await table.getByText('$ref').waitFor()
    assert.deepEqual(await table.locator('th, td').allTextContents(), [
      ...['Key', '$ref', 'id', 'ids'],
      ...['a', 'x', '1234567890123456789', '[1234567890123456789,{"a":",}"}]'],
    ])
  })

  await t.test('a saved record or key still ends with its lease', async () => {
    const lease = await client.leases.grant(600_000)
    await users.put('guest', { email: 'guest@example.com' }, { lease })
    await client.put('lock', 'held', { lease })
    await openRecord('users', 'guest')
    await value.fill('{"email": "visitor@example.com"}')
    await save()
    await go('keys?key=lock')
    await page.getByLabel('Time to live').fill('2h')
    await value.fill('still held')
    await save()
    await client.leases.revoke(lease)
    assert.deepEqual([await users.get('guest'), await client.get('lock')], [undefined, undefined])
  })

  await t.test('a history that a browser cannot request is not called empty', async () => {
    await users.put('.', {})
    await openRecord('users', '.')
    await shows('A browser cannot request the history of this key')
  })

  await t.test('an edit respects unique indexes, and fails on bad text or a concurrent change', async () => {
    await openRecord('users', 'ada')
    for (const other of ['BOB', 'eve', 'joe']) {
      await value.fill(`{"email": "${other}@example.com"}`)
      await Promise.all([page.waitForResponse(/batch/), click('Save')])
      await shows('store.not_unique')
    }
    await value.fill('{"email": 1 2}')
    await click('Save')
    await shows('Value is not JSON')
    await value.fill('{"email": "ada@example.com", "joined": {"$date": "2027-02-30"}}')
    await click('Save')
    await shows(/^Value: .*a day of the calendar/)
    await value.fill('{"email": "mine@example.com"}')
    await users.put('ada', { email: 'theirs@example.com' })
    await click('Save')
    await shows('Nothing was written')
    assert.deepEqual(await users.get('ada'), { email: 'theirs@example.com' })
    await click('Discard')
  })

  await t.test('a record is created, deleted and restored from its history', async () => {
    await go('data?keyspace=issues')
    await follow('New record')
    await page.getByLabel('Key', { exact: true }).fill('["acme", 1]')
    await value.fill('{"slug": "new", "n": {"$bigint": "5"}}')
    await click('Create')
    await shows('already exists')
    await page.getByLabel('Key', { exact: true }).fill('["acme", 0]')
    await click('Create')
    await listed('["acme",0]', '["acme",24]')
    answer(true)
    await click('Delete')
    await listed('["acme",1]', '["acme",25]')
    await follow('Close')
    await page.getByLabel('Key to open').fill('["acme", 0]')
    await click('Open')
    await click('Load')
    await save()
    assert.deepEqual((await issues.index('bySlug').get(['acme', 'new']))?.value, { slug: 'new', n: 5n })
  })

  await t.test('a keyspace with a codec or function of the application is read-only', async () => {
    for (const [keyspace, key, reason, stored] of [
      ['posts', 2, 'the function of the index byLength', 'short'],
      ['own', 'k', 'the value codec ours', 'opaque'],
    ] as const) {
      await openRecord(keyspace, key)
      await shows(`because only it has ${reason}`)
      await page.getByRole('table', { name: 'Versions' }).waitFor()
      assert.deepEqual([await value.inputValue(), await value.isEditable()], [stored, false])
      assert.equal(await page.getByText(/^(Save|Delete|New record)$/).count(), 0)
    }
  })

  await t.test("an index's build shows its progress, and what has stopped it", async () => {
    const twins = client.keyspace('twins', { key: tuple(), partitioned: true })
    await twins.batch().put(['a', 1], { n: 1 }).put(['a', 2], { n: 1 }).commit()
    const withIndex = { key: tuple(), partitioned: true, indexes: { byN: { fields: ['n'], unique: true } } }
    await assert.rejects(client.keyspace('twins', withIndex).index('byN').ready(), { code: 'store.not_unique' })
    await go('data?keyspace=twins&index=byN')
    await page.getByRole('row', { name: /^byN n unique build stopped/ }).waitFor()
    // A real build of a size that suits a test ends between two polls, so the reply is that of its middle.
    await page.route('**/v1/keyspaces?name=twins', async (route) => {
      const json = await (await route.fetch()).json()
      Object.assign(json.keyspaces[0].indexes[0], { failure: undefined, scanned: 1 })
      await route.fulfill({ json })
    })
    await shows('This index cannot be read: building, 1 of 2 records')
    await page.unrouteAll({ behavior: 'wait' })
  })

  await t.test('a history keeps the versions from before a deletion', async () => {
    await client.put('twice', 'first')
    await openKey('twice', 'second')
    answer(true)
    await click('Delete')
    await shows('This key does not exist')
    await page.getByRole('row', { name: 'second' }).getByRole('button', { name: 'Load' }).click()
    await save()
    await shows('current')
    const cells = page.getByRole('table', { name: 'Versions' }).locator('td:nth-child(3)')
    assert.deepEqual(await cells.allTextContents(), ['second', 'deleted', 'second', 'first'])
  })

  await t.test('a typed value and an expiry both apply, whether or not the expiry is set first', async () => {
    for (const key of ['set-first', 'only-typed']) {
      await openKey(key, 'old')
      await value.fill('new')
      await page.getByLabel('Time to live').fill('2h')
      if (key === 'set-first') await click('Set expiry').then(() => button('Remove expiry').waitFor())
      await save()
      const entry = await client.getEntry(key)
      assert.deepEqual([await text(key), entry!.expiresAt! > Date.now() + 3_600_000], ['new', true])
    }
    await page.getByLabel('Time to live').fill('999999999d')
    await click('Set expiry')
    await page
      .getByRole('alert')
      .getByText(/^Time to live/)
      .waitFor()
  })

  await t.test('after a conflict and Refresh, the text can be saved', async () => {
    await openKey('contested', 'old')
    await value.fill('mine')
    await client.put('contested', 'theirs')
    await click('Save')
    await shows('Nothing was written')
    await click('Refresh')
    assert.equal(await page.getByLabel('Save replaces it').inputValue(), 'theirs')
    await save()
    assert.equal(await text('contested'), 'mine')
  })

  await t.test('after a lost reply, the text is known to be saved, or can be saved again', async () => {
    await openKey('lost', 'old')
    await value.fill('one')
    await onNextPut((route) => route.fetch().then(() => route.abort()))
    await save()
    assert.equal(await text('lost'), 'one')
    await value.fill('two')
    await onNextPut(async (route) => {
      await route.fetch()
      await page.route('**/v1/batch', (next) => next.abort(), { times: 1 })
      await route.abort()
    })
    await click('Save')
    await shows('Your text may have been saved')
    await value.fill('three')
    await save()
    assert.equal(await text('lost'), 'three')
  })

  await t.test('unsaved text stays through a search, a loaded version and a slow save', async () => {
    await follow('New key')
    await value.fill('not yet created')
    await page.getByLabel('Key prefix or pattern').fill('zz')
    await shows('No key matches')
    assert.equal(await value.inputValue(), 'not yet created')
    await click('Discard')
    await client.put('slow', 'first')
    await openKey('slow', 'second')
    await value.fill('typed')
    await page.getByLabel('Key prefix or pattern').fill('zz')
    await shows('No key matches')
    answer(false)
    await click('Load')
    assert.equal(await value.inputValue(), 'typed')
    await onNextPut(async (route) => {
      await value.fill('typed, and more')
      await route.continue()
    })
    await click('Save')
    await shows('Saved, except for your latest changes')
    assert.deepEqual([await text('slow'), await value.inputValue()], ['typed', 'typed, and more'])
    await save()
    assert.equal(await text('slow'), 'typed, and more')
    await page.unrouteAll({ behavior: 'wait' })
  })

  await t.test('a slow creation does not take the user back from another page', async () => {
    await go('keys?create=true')
    await page.getByLabel('Key', { exact: true }).fill('late')
    await onNextPut(async (route) => {
      await follow('Planner')
      await shows('What decides the size')
      await route.continue()
    })
    const replied = page.waitForResponse(/batch/)
    await click('Create')
    await (await replied).finished()
    await page.waitForResponse(/v1\/status/)
    assert.match(page.url(), /#\/planner$/)
    await page.unrouteAll({ behavior: 'wait' })
  })

  await t.test("a call's result goes with its actor, and no internal method is offered", async () => {
    for (const id of ['a', 'b']) await post(`/v1/actors/counter/${id}/increment`, {})
    await go('actors?type=counter&id=a')
    await click('Call')
    assert.equal(await page.getByLabel('Result').inputValue(), '2')
    await page.getByRole('link', { name: /^b / }).click()
    await page.getByRole('heading', { name: 'counter / b' }).waitFor()
    assert.equal(await page.getByLabel('Result').count(), 0)
    await follow('shipment')
    await page.getByRole('heading', { name: 'counter / b' }).waitFor({ state: 'detached' })
    await button('Call').waitFor()
    assert.deepEqual(await page.getByLabel('Method').locator('option').allTextContents(), ['send', 'arrive'])
  })

  await t.test('Runs opens with the failed run', async () => {
    await post('/v1/actors/shipment/lost/send', { args: [''] })
    await post('/v1/actors/shipment/fine/send', { args: ['Leeds'] })
    await go('actors?type=shipment')
    await page
      .getByRole('row', { name: /lost \/ deliver.*no address/ })
      .getByRole('link')
      .click()
    await button('Retry').waitFor()
  })

  await t.test("the planner's fields and plan agree, and it refuses an amount without a unit", async () => {
    const keys = page.getByLabel(/^Keys/)
    await follow('Planner')
    await keys.fill('50 billion')
    await fact('Machines', /^\d\d+ nodes/)
    await follow('Planner')
    await fact('Machines', /^4 nodes/)
    assert.equal(await keys.inputValue(), '1 billion')
    for (const [field, typed, error] of [
      [page.getByLabel('Operations'), '20000', 'Operations needs a unit'],
      [keys, '', 'Keys is empty'],
      [keys, 'many', 'Keys is not an amount'],
    ] as const) {
      await field.fill(typed)
      await page.getByRole('alert').getByText(error).waitFor()
      assert.equal(await page.getByText('Machines').count(), 0)
      await follow('Planner')
    }
  })

  await t.test('Orders opens a single order', async () => {
    const order = { instrument: 'ACME', clientOrderId: 'first', side: 'buy', price: '10.5', quantity: '7' }
    await post('/v1/orders', order)
    await page.setViewportSize({ width: 390, height: 600 })
    await follow('Orders')
    await page.getByRole('table', { name: 'Newest open orders' }).getByRole('link').click()
    await Promise.all([fact('Client order id', 'first'), fact('Remaining', '7')])
    // The link is at the foot of the page, and the order is at its head.
    const { y } = (await page.getByRole('heading', { name: /^Order \d/ }).boundingBox())!
    await page.setViewportSize({ width: 1280, height: 860 })
    assert.ok(y >= 0 && y < 600, `${y}`)
    await assertAccessible(page)
    await page.getByLabel('Order id').fill('999999')
    await click('Open')
    await shows('There is no such order')
  })

  await t.test("Backups lists the backups and the target's owner after a reload", async () => {
    await follow('Backups')
    await click('Incremental')
    await shows('Done')
    await page.reload()
    await page
      .getByRole('row', { name: /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d (incremental|full) [\d.]+ \w*B / })
      .first()
      .waitFor()
    await shows(/Owner of the target: this store, \S{8}/)
    await fact('Restorable up to', /^\d{4}-\d\d-\d\d \d\d:\d\d:\d\d$/)
  })

  await t.test('the next user sees nothing of the one who has signed out', async () => {
    await signIn('editor')
    await openKey('private', 'stored')
    await value.fill('a draft')
    answer(false)
    await click('Sign out editor')
    await Promise.all([page.waitForResponse((reply) => /batch/.test(reply.url())), click('Refresh')])
    assert.deepEqual([await value.inputValue(), await page.evaluate('sessionStorage.user')], ['a draft', 'editor'])
    answer(true)
    await Promise.all([page.waitForEvent('load'), click('Sign out editor')])
    await signIn('viewer')
    assert.doesNotMatch(page.url() + (await page.locator('main').innerText()), /private/)
    await go('keys?key=private')
    assert.equal(await value.inputValue(), 'stored')
  })

  await t.test('a user who may only read is offered no action', async () => {
    const actions =
      /^(Save|Delete|Load|New key|New record|Set expiry|Remove expiry|Call|Retry|Cancel|Full|Incremental|Close all)$/
    for (const [hash, sign] of [
      ['keys?key=set-first', 'You have no right to change this key'],
      ['data?keyspace=users&key=%22ada%22', 'You have no right to change this record'],
      ['actors?type=shipment&id=lost&run=deliver', 'no address'],
      ['backups', 'Owner of the target'],
      ['clients?user=viewer', 'those that buffer most'],
    ]) {
      await Promise.all([page.waitForResponse(/rights/), go(hash)])
      await shows(sign)
      await assertAccessible(page)
      assert.deepEqual(
        await page.locator('main').getByText(actions).filter({ visible: true }).allTextContents(),
        [],
        hash,
      )
    }
    assert.deepEqual(problems, [])
  })
}
