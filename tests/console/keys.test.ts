/** The console on a standalone server with users: login, rights, the key browser and hostile data. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { Redis } from 'ioredis'
import { temporaryFolder } from '../support/files.ts'
import { startServer } from '../support/orbit.ts'
import { assertAccessible, launch, noChromium, openPage } from './browser.ts'

const password = 'pässword'
const markup = '<img src=x onerror=alert(1)>'
const everyByte = Buffer.from(Array.from({ length: 256 }, (_, byte) => byte))

test('the console on a server with users', { skip: noChromium }, async (t) => {
  const launching = launch()
  t.after(async () => (await launching).close())
  const server = await startServer(['--http-port', '0', '--etcd-port', '0', '--workers', '2'], {
    folder: temporaryFolder(t).path,
  })
  const redis = new Redis({ host: '127.0.0.1', port: server.port, retryStrategy: () => null })
  await redis.config('SET', 'requirepass', password)
  t.after(() => server.stop())
  const { url } = JSON.parse((await server.run.says(/^.*\n/))[0]).http
  await Promise.all(Array.from({ length: 150 }, (_, i) => redis.set(`app:${1000 + i}`, `value ${i}`)))
  await redis.call('ACL', 'SETUSER', 'reader', 'on', '>secret', '~app:*', '+@read', '+orbit.range', '+orbit.at')

  const { page, problems } = await openPage(await launching, `${url}/#/keys`)
  const value = page.getByLabel(/^Value/)
  const click = (name: string) => page.getByRole('button', { name, exact: true }).first().click()
  const shows = (text: string) => page.getByText(text).first().waitFor()
  const open = async (key: string) => {
    await page.goto(`${url}/#/keys?prefix=app:&key=${encodeURIComponent(key)}`)
    await page.getByRole('heading', { name: key, exact: true }).waitFor()
  }
  const save = async () => {
    await click('Save')
    await page.getByRole('button', { name: 'Discard' }).waitFor({ state: 'detached' })
  }
  const signIn = async (user: string, secret: string) => {
    await page.getByLabel('User').fill(user)
    await page.getByLabel('Password').fill(secret)
    await page.keyboard.press('Enter')
  }

  await t.test('it asks for a login', async () => {
    await signIn('default', 'wrong')
    await shows('wrong user or password')
    await assertAccessible(page)
    await signIn('default', password)
    await shows('app:1099')
  })

  await t.test('the keyboard pages through keys and edits one, which keeps its expiry', async () => {
    await redis.expire('app:1101', 3600)
    await page.getByRole('button', { name: 'Next' }).press('Enter')
    await page.getByRole('link', { name: 'app:1100' }).press('ArrowDown')
    await shows('value 101')
    const expiresAt = await redis.pexpiretime('app:1101')
    await value.fill('edited')
    await value.press('Control+Enter')
    await page.getByRole('cell', { name: 'edited' }).waitFor()
    assert.equal(await redis.get('app:1101'), 'edited')
    // The browser's clock has no part in it, so not even a millisecond differs.
    assert.equal(await redis.pexpiretime('app:1101'), expiresAt)
    await assertAccessible(page)
  })

  await t.test('an old version can be restored', async () => {
    await click('Load')
    await save()
    assert.equal(await redis.get('app:1101'), 'value 101')
  })

  await t.test('a deleted key is restored from its history, and its expiry can be edited', async () => {
    await redis.del('app:1002')
    await page.getByLabel('Key prefix or pattern').fill('app:1002')
    await page.getByRole('link', { name: 'Open' }).click()
    await shows('This key does not exist')
    await click('Load')
    await save()
    assert.equal(await redis.get('app:1002'), 'value 2')
    await page.getByLabel('Time to live').fill('2h')
    await click('Set expiry')
    await shows('Remove expiry')
    assert.ok((await redis.ttl('app:1002')) > 3600)
    await click('Remove expiry')
    await shows('Never expires')
    assert.equal(await redis.ttl('app:1002'), -1)
  })

  await t.test('a pattern finds keys, and every kind of collection is shown in pages', async () => {
    const members = Array.from({ length: 200 }, (_, i) => `m${i}`)
    await redis.hset('c:hash', markup, 'in a hash')
    await redis.sadd('c:set', 'in a set')
    await redis.zadd('c:zset', 2.5, 'in a zset')
    await redis.xadd('c:stream', '1-1', 'in a', 'stream')
    await redis.rpush('c:list', ...members)
    await page.getByLabel('Key prefix or pattern').fill('*:[hz]*')
    await shows('c:zset')
    assert.deepEqual(await page.locator('.list code').allTextContents(), ['c:hash', 'c:zset'])
    const texts = { hash: markup, set: 'in a set', zset: '2.5', stream: 'in a=stream', list: 'm49' }
    for (const [type, text] of Object.entries(texts)) {
      await open(`c:${type}`)
      await page.getByRole('cell', { name: text }).waitFor()
    }
    await page.getByRole('region', { name: 'Key', exact: true }).getByRole('button', { name: 'Next' }).click()
    await page.getByRole('cell', { name: 'm99' }).waitFor()
    await assertAccessible(page)
  })

  await t.test("etcd's keys are shown to those who may read them", async () => {
    const post = async (path: string, body: object, authorization = '') =>
      fetch(path, { method: 'POST', headers: { authorization }, body: JSON.stringify(body) })
    const gateway = `${server.listeners.etcd.url}/v3`
    const { token } = JSON.parse(
      await (await post(`${gateway}/auth/authenticate`, { name: 'default', password })).text(),
    )
    await post(`${gateway}/kv/put`, { key: btoa('/config/a'), value: btoa(markup) }, token)
    await page.getByRole('link', { name: 'etcd' }).click()
    await page.getByRole('link', { name: '/config/a' }).click()
    assert.equal(await value.inputValue(), markup)
    await assertAccessible(page)
    const asReader = await post(`${url}/v1/etcd/keys`, { key: '/config/a' }, `Basic ${btoa('reader:secret')}`)
    assert.equal(asReader.status, 403)
  })

  await t.test('slow requests are listed', async () => {
    await redis.config('SET', 'slowlog-log-slower-than', '0')
    await redis.get(markup)
    await redis.config('SET', 'slowlog-log-slower-than', '10000')
    await page.getByRole('link', { name: 'Slow' }).click()
    await page.getByRole('cell', { name: `get ${markup}`, exact: true }).waitFor()
    await assertAccessible(page)
  })

  await t.test('a client is found and closed, and its keys are found on the disk', async () => {
    await redis.call('ACL', 'SETUSER', '<i>app', 'on', '>secret', '~*', '+@all')
    const login = { username: '<i>app', password: 'secret' }
    const client = new Redis({ host: '127.0.0.1', port: server.port, ...login, retryStrategy: () => null })
    await client.set(`${markup}:large`, 'x'.repeat(100_000))
    await page.getByRole('link', { name: 'Clients' }).click()
    const row = page.getByRole('table', { name: 'Connections' }).getByRole('row', { name: '<i>app redis' })
    page.once('dialog', (dialog) => dialog.accept())
    await Promise.all([once(client, 'end'), row.getByRole('button', { name: 'Close' }).click()])
    await row.waitFor({ state: 'detached' })
    await page.getByRole('link', { name: 'Storage' }).click()
    await page.getByRole('link', { name: `${markup}:` }).click()
    await page.getByRole('row', { name: `${markup}:large keys 1 97.7 KiB` }).waitFor()
    assert.equal(await page.locator('main img').count(), 0)
  })

  await t.test('an edit, a delete or a new key never overwrites a newer value', async () => {
    await open('app:1000')
    await value.fill('mine')
    await redis.set('app:1000', 'theirs')
    await click('Save')
    await page.getByRole('cell', { name: 'theirs' }).waitFor()
    await Promise.all([page.waitForResponse(/batch/), click('Save')])
    await shows('Nothing was written')
    assert.equal(await value.inputValue(), 'mine')
    await click('Discard')
    await page.getByRole('link', { name: 'New key' }).click()
    await page.getByRole('textbox', { name: 'Key', exact: true }).fill('app:1000')
    await click('Create')
    await shows('already exists')
    await open('app:1000')
    await value.waitFor()
    assert.equal(await redis.getset('app:1000', 'newest'), 'theirs')
    page.once('dialog', (dialog) => dialog.accept())
    await click('Delete')
    await shows('Nothing was written')
    assert.equal(await redis.get('app:1000'), 'newest')
  })

  await t.test('markup, invalid UTF-8 and 1 MB show as text, and survive an edit', async () => {
    const cases: [string, Buffer, Buffer][] = [
      [markup, Buffer.from(markup), Buffer.from(markup)],
      ['a/../\\xff\\\\x41é', Buffer.from('a/../\xff\\x41\xc3\xa9', 'latin1'), everyByte],
      ['..', Buffer.from('..'), Buffer.from('\ufeffline\r\n\\x41')],
    ]
    for (const [name, key, bytes] of cases) {
      await redis.set(key, bytes)
      await open(name)
      await value.fill(`${await value.inputValue()}!`)
      await save()
      assert.deepEqual(await redis.getBuffer(key), Buffer.concat([bytes, Buffer.from('!')]))
    }
    await redis.set('large', Buffer.alloc(2 ** 20, 0xff))
    await open('large')
    await shows('Show and edit all')
    assert.equal(await value.inputValue(), '\\xff'.repeat(5000))
    assert.equal(await page.locator('main img').count(), 0)
  })

  await t.test('the routes for collections and expiry check the key', async () => {
    const headers = { authorization: `Basic ${btoa('reader:secret')}` }
    const requests = { collection: { key: 'c:hash' }, expiry: { key: 'app:1003', ttl: 1 } }
    for (const [path, body] of Object.entries(requests)) {
      assert.equal(
        (await fetch(`${url}/v1/${path}`, { method: 'POST', headers, body: JSON.stringify(body) })).status,
        403,
      )
    }
  })

  await t.test('features that are off say how to turn them on', async () => {
    for (const [name, hint] of Object.entries({
      Actors: '--actors',
      Orders: '--orders',
      Backups: 'backup.target',
      Cluster: 'standalone',
    })) {
      await page.getByRole('link', { name }).click()
      await shows(hint)
    }
  })

  await t.test('an expired login keeps the edit for its user only, and a missing right is named', async () => {
    await open('app:1001')
    await value.fill('unsaved')
    await redis.config('SET', 'requirepass', 'changed')
    await shows('Your login is no longer valid')
    await signIn('default', 'changed')
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    assert.equal(await value.inputValue(), 'unsaved')
    await redis.config('SET', 'requirepass', 'changed again')
    await shows('Your login is no longer valid')
    page.once('dialog', (dialog) => dialog.accept())
    await signIn('reader', 'secret')
    await shows('Sign out reader')
    await open('app:1001')
    assert.equal(await value.inputValue(), 'value 1')
    for (const name of ['Overview', 'Storage', 'Planner']) {
      await page.goto(`${url}/#/${name.toLowerCase()}`)
      await page.getByRole('heading', { name }).waitFor()
      assert.equal(await page.getByRole('link', { name }).count(), 0)
      await shows('no permission for the command info')
    }
  })

  await t.test('its files are small, and it ran without errors or outside requests', async () => {
    const bytes = await page.evaluate<number>(
      `performance.getEntries().filter((e) => !e.name.includes('/v1/')).reduce((sum, e) => sum + (e.encodedBodySize ?? 0), 0)`,
    )
    assert.ok(bytes > 10_000 && bytes < 300_000, `${bytes} bytes`)
    assert.deepEqual(problems, [])
  })
})
