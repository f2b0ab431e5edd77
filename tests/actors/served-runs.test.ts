/** Runs on a server: their code in a child process, the command line, the console, webhooks and path aliases. */

import assert from 'node:assert/strict'
import { mkdirSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { actorsOf, createClient } from 'orbitkv/client'
import { assertAccessible, launch, noChromium, openPage } from '../console/browser.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'
import { eventually } from '../support/wait.ts'

preferThisProcess()

const files = {
  'tsconfig.json': '{ "extends": ["./lib/base", "@absent/config"], /* a comment */ }',
  'lib/base.json': '{ "compilerOptions": { "paths": { "@/*": ["./missing/*", "./*"] } } }',
  'lib/bank.ts': 'export const bank = { isUp: false }',
  'actors.ts': `import { defineActor } from 'orbitkv/actors'
import { bank } from '@/bank'
export const Order = defineActor({
  name: 'order',
  state: () => ({ parcel: '' }),
  async onRequest(ctx, request) {
    bank.isUp = true
    await ctx.keys.load(['a'])
    return new Response(String(request.headers.get('authorization')))
  },
  methods: {
    place: (ctx) => ctx.start('checkout'),
    async checkout(ctx) {
      await ctx.step('reserve', () => ({ items: 2 }))
      await ctx.step('pay', () => (bank.isUp ? 'charge-1' : process.kill(process.pid, 'SIGKILL')), { once: true })
      ctx.state.parcel = await ctx.waitFor('shipped', { timeout: 86_400_000 })
    },
  },
})`,
}

const stalling = `import { defineActor } from 'orbitkv/actors'
export const Order = defineActor({
  name: 'order',
  state: () => ({}),
  methods: {
    wait: (ctx) => ctx.waitFor('approval'),
    async stall(ctx) {
      const approval = async () => await ctx.waitFor('approval')
      const delay = async () => await ctx.sleep(1)
      await Promise.race([approval(), delay()])
      await new Promise((resolve) => ctx.signal.addEventListener('abort', () => setTimeout(resolve)))
    },
  },
})`

test('a run that would stall becomes a dead letter, which is counted after a restart', async (t) => {
  const { path } = temporaryFolder(t)
  writeFileSync(join(path, 'actors.ts'), stalling)
  const args = ['--data', join(path, 'data'), '--http-port', '0', '--actors', join(path, 'actors.ts')]
  for (const isRestarted of [false, true]) {
    const server = await startServer(args, { env: { ORBIT_SERVER_WORKERS: '1' } })
    const { url } = server.listeners.http
    const client = createClient(url, { timeout: 120_000 })
    try {
      if (!isRestarted) await assert.rejects(actorsOf(client).call('order', '7', 'stall'), /that promise in a step/)
      await eventually(async () => {
        const metrics = await fetch(`${url}/v1/metrics?prefix=orbit_actor_stored_dead_letters`)
        return Object(await metrics.json()).samples.at(0)?.value === 1
      })
      if (!isRestarted) continue
      const reply = fetch(`${url}/v1/actors/order/8/wait`, {
        method: 'POST',
        headers: { 'idempotency-key': 'k' },
        body: '{}',
      })
      await eventually(async () => (await actorsOf(client).inspect('order', '8')).details?.runs?.length === 1)
      const [response] = await Promise.all([reply, server.stop()])
      assert.match(await response.text(), /routing.outcome_unknown/, 'a stop answers those who wait for a run')
    } finally {
      await client.close()
      await server.stop()
    }
  }
})

test('an operator sees why a run failed, retries it, signals it and cancels another', async (t) => {
  const { path } = temporaryFolder(t)
  mkdirSync(join(path, 'lib'))
  for (const [name, text] of Object.entries(files)) writeFileSync(join(path, name), text)
  const args = ['--data', join(path, 'data'), '--http-port', '0', '--actors', join(path, 'actors.ts')]
  const server = await startServer(args, { env: { ORBIT_SERVER_WORKERS: '1' } })
  const { url } = server.listeners.http
  const client = createClient(url, { timeout: 120_000 })
  const actors = actorsOf(client)
  const command = async (...words: string[]) => (await orbitOk(['actors', ...words, '--url', url])).stdout
  const runOf = (actor: string) => actors.runs.get({ type: 'order', actor, id: 'checkout' })
  try {
    await Promise.all([client.put('a', '1'), client.put('b', '2'), actors.call('order', '7', 'place')])
    await eventually(async () => (await runOf('7'))?.status === 'failed')
    assert.match(await command('run', 'order', '7', 'checkout'), /step pay +failed +1 .*may have taken effect/)
    const hook = await fetch(`${url}/v1/webhooks/order/7`, { headers: { authorization: `Basic ${btoa('default:x')}` } })
    assert.deepEqual([await hook.text(), hook.headers.get('content-security-policy')], ['null', 'sandbox'])

    if (noChromium) await command('retry', 'order', '7', 'checkout', '--force')
    else {
      const browser = await launch()
      t.after(() => browser.close())
      const { page, problems } = await openPage(browser, `${url}/#/actors?type=order`)
      await page.getByRole('link', { name: 'failed 1' }).click()
      await page.getByRole('table', { name: 'Runs' }).waitFor()
      await assertAccessible(page)
      await page.getByRole('link', { name: '7 / checkout' }).click()
      await page.getByRole('table', { name: 'Steps of checkout' }).getByText('{"items":2}').waitFor()
      await assertAccessible(page)
      await page.getByRole('button', { name: 'Retry' }).click()
      await page.getByRole('button', { name: 'Retry anyway' }).click()
      await page.getByText(/the signal shipped, until/).waitFor()
      assert.deepEqual(problems, [])
    }

    await actors.call('order', '8', 'place')
    await eventually(async () => (await runOf('8'))?.step?.name === 'shipped')
    assert.match(await command('inspect', 'order', '8'), /checkout: checkout, waiting at signal shipped until/)
    assert.match(await command('runs', 'order', '--status', 'waiting'), /order +8 .* signal shipped.*\n2 waiting/)
    assert.match(await command('runs', '--older-than', '24h'), /no runs/)
    await command('signal', 'order', '7', 'checkout', 'shipped', 'parcel-1')
    await command('cancel', 'order', '8', 'checkout')
    await eventually(async () => (await runOf('7')) === undefined && (await runOf('8')) === undefined)
    assert.match(await command('runs', 'order', '7', 'checkout'), /checkout, done\n.*parcel-1/s)
    assert.deepEqual(
      (await actors.query('order')).actors.map(({ value }) => value),
      [{ parcel: 'parcel-1' }, { parcel: '' }],
    )
  } finally {
    await client.close()
    await server.stop()
  }
})
