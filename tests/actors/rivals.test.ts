/** Exclusive and shared methods on a server. `ORBIT_FUZZ_SEEDS=500` runs that many generated programs. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { type Ask, compareRivals, compareSerially } from '@orbitkv/actors/suite'
import { seedsFor } from '@orbitkv/base'
import { actorsOf, createClient } from 'orbitkv/client'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { launch, noChromium, openPage } from '../console/browser.ts'
import { temporaryFolder } from '../support/files.ts'
import { orbitOk, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { eventually } from '../support/wait.ts'

const module = join(import.meta.dirname, 'rivals-module.ts')
const env = { ORBIT_SERVER_WORKERS: '1', STEPS_PER_PROCESS: '150' }

type Compare = (seed: number, ask: Ask) => Promise<void>

const delay = (ms: number): Promise<void> => setTimeout(ms)
const rivals: Compare = (seed, ask) => compareRivals(seed, { beatMs: 20, delay }, ask)

function serially(folder: string): Compare {
  const effectsOf = (actor: string): string[] =>
    readFileSync(join(folder, actor), { encoding: 'utf8', flag: 'a+' }).split('\n').slice(0, -1)
  return (seed, ask) => compareSerially(seed, { delay, effectsOf }, ask)
}

/** Runs the generated programs, and calls `disturb` three times among them. */
async function compareAmid(
  compare: Compare,
  urls: string[],
  seeds: Set<number>,
  disturb: (round: number) => Promise<unknown>,
): Promise<void> {
  const client = createClient(urls, { timeout: 120_000 })
  let disturbed: Promise<unknown> = Promise.resolve()
  let ended = 0
  const ask: Ask = async (request) => {
    for (let tries = 0; ; tries++) {
      try {
        return await request(actorsOf(client))
      } catch (error) {
        if (tries === 10 || !/^(client|routing)\.|^actors\.busy/.test(Object(error).code)) throw error
        await disturbed
      }
    }
  }
  const queue = seeds.values()
  const interval = Math.ceil(seeds.size / 4)
  async function work(): Promise<void> {
    for (const seed of queue) {
      await compare(seed, ask)
      const round = ++ended / interval
      if (Number.isInteger(round) && ended < seeds.size) disturbed = disturbed.then(() => disturb((round - 1) % 3))
    }
  }
  try {
    await Promise.all(Array.from({ length: 10 }, work))
  } finally {
    await client.close()
    await disturbed
  }
}

for (const [claim, comparisonIn] of Object.entries({
  'rivals never overlap': () => rivals,
  'methods without options run in some serial order': serially,
})) {
  test(`${claim} through kills, stops and reloads of two workers that start at different times`, async (t) => {
    const { path } = temporaryFolder(t)
    const args = ['--data', join(path, 'data'), '--http-port', `${await freePort()}`, '--actors', module]
    let starts = 0
    const start = () =>
      startServer(args, {
        env: { ...env, ORBIT_SERVER_WORKERS: '2', EFFECTS: path, FIRST_LOAD: join(path, `${starts++}`) },
      })
    let server = await start()
    const { url } = server.listeners.http
    const faults = ['SIGKILL', 'reload', 'SIGTERM'] as const
    await compareAmid(
      comparisonIn(path),
      [url],
      new Set(seedsFor('served rivals', { kept: [], fresh: 40 })),
      async (round) => {
        const fault = faults[round]
        if (fault === 'reload') await orbitOk(['actors', 'reload', '--url', url])
        else server = await server.stop(fault).then(start)
      },
    ).finally(() => server.stop())
  })
}

test('rivals never overlap through a failover of three real nodes', { skip: missingEtcd }, async (t) => {
  const cluster = await new TestCluster(t, { args: ['--actors', module], env }).start()
  const urls = cluster.nodes.map(({ url }) => url)
  await compareAmid(rivals, urls, new Set(seedsFor('clustered rivals', { kept: [], fresh: 20 })), async (round) => {
    if (round === 0) await cluster.nodes[0].kill()
  })
})

test('an operator sees the holder, a shared method reads one state, and Cancel reaches a long step', async (t) => {
  const server = await startServer(['--data', temporaryFolder(t).path, '--http-port', '0', '--actors', module], { env })
  const { url } = server.listeners.http
  const client = createClient(url, { timeout: 120_000 })
  const call = (method: string, ...args: unknown[]) => actorsOf(client).call('video', 'a', method, args)
  const command = async (...words: string[]) => (await orbitOk(['actors', ...words, '--url', url])).stdout
  try {
    for (let n = 0; n < 30; n++) assert.equal((await Promise.all([call('count'), call('isWhole')]))[1], true)
    await call('begin')
    await eventually(async () => String(await call('log')) === 'begun')
    assert.match(await command('run', 'video', 'a', 'second'), /queued; the actor is held by convert \(run first\)/)
    assert.match(await command('inspect', 'video', 'a'), /held by +convert \(run first\).*it holds the actor/s)
    if (!noChromium) {
      const browser = await launch()
      t.after(() => browser.close())
      const { page, problems } = await openPage(browser, `${url}/#/actors?type=video&id=a`)
      await page.getByText('earlier exclusive methods').first().waitFor()
      await page.getByText('this run', { exact: true }).waitFor()
      assert.deepEqual(problems, [])
    }
    await call('cancel', 'first')
    await eventually(async () => Object(await call('log')).length === 4)
    assert.deepEqual(await call('log'), ['begun', 'settled', 'tidied', 'begun'])
  } finally {
    await client.close()
    await server.stop('SIGKILL')
  }
})
