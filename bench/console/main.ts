/** The console in Chromium against a three-node cluster: its size, the time to page through keys, and its CPU cost. */

import { setTimeout as sleep } from 'node:timers/promises'
import { Redis } from 'ioredis'
import type { Browser } from 'playwright-core'
import { TestCluster, type TestNode } from '../../tests/cluster/harness.ts'
import { launch, openPage } from '../../tests/console/browser.ts'
import { type Bench, type BenchOptions, isSelected } from '../harness/bench.ts'
import { joinFindings, type Limit } from '../harness/report.ts'

const batchKeys = 1000

export const webConsole: Bench = {
  name: 'console',
  question: 'How large is the console, how fast does it page, and what does it cost the server?',
  parts: ['cost', 'paging'],
  keysMin: 10_000,
  async run(options) {
    const cluster = new TestCluster({ after() {} })
    const browser = await launch()
    try {
      const [node] = (await cluster.start()).nodes
      const limits = [
        ...(isSelected(options, 'cost') ? await cost(browser, node, options) : []),
        ...(isSelected(options, 'paging') ? await paging(browser, node, options) : []),
      ]
      return joinFindings([{ limits }])
    } finally {
      await browser.close()
      await cluster.close()
    }
  },
}

/** CPU time of the node that serves the page, with the overview alternately open and closed. */
async function cost(
  browser: Browser,
  node: TestNode,
  { quick, rounds = quick ? 1 : 3 }: BenchOptions,
): Promise<Limit[]> {
  const windowMs = quick ? 1000 : 6000
  const cpuSeconds = async (): Promise<number> => {
    const text = await (await fetch(`http://127.0.0.1:${node.ports.metrics}/metrics`)).text()
    return Number(/^orbit_cpu_seconds_total (.+)$/m.exec(text)![1])
  }
  const percentOfCore = async (): Promise<number> => {
    const before = await cpuSeconds()
    await sleep(windowMs)
    return (100_000 * ((await cpuSeconds()) - before)) / windowMs
  }
  const differences: number[] = []
  let bytes = 0
  for (let round = 0; round < rounds; round++) {
    const { page } = await openPage(browser, node.url)
    await page.getByText('healthy').waitFor()
    bytes = await page.evaluate<number>(
      `performance.getEntries().filter((e) => !e.name.includes('/v1/')).reduce((sum, e) => sum + (e.encodedBodySize ?? 0), 0)`,
    )
    const open = await percentOfCore()
    await page.close()
    differences.push(open - (await percentOfCore()))
  }
  return [
    { part: 'cost', name: 'files, compressed', unit: 'kB', value: bytes / 1000, bound: 300, isAtMost: true },
    {
      part: 'cost',
      name: 'CPU while open, median',
      unit: '% of a core',
      value: quantile(differences, 0.5),
      bound: 2,
      isAtMost: true,
    },
  ]
}

/** From a click on Next until the new page is in the document, at the start, middle and end of the keys. */
async function paging(
  browser: Browser,
  node: TestNode,
  { quick, keys = quick ? 10_000 : 1_000_000, note }: BenchOptions,
): Promise<Limit[]> {
  note(`writing ${keys} keys`)
  const redis = new Redis({ host: '127.0.0.1', port: node.ports.redis })
  for (let first = 0; first < keys; first += batchKeys) {
    // One hash tag per batch, so that each is a single command and all shards get keys.
    await redis.mset(
      Array.from({ length: batchKeys }, (_, i) => [
        `${(first / batchKeys) % 10}:{${first}}:${i}`,
        'x'.repeat(100),
      ]).flat(),
    )
  }
  redis.disconnect()
  const timesMs: number[] = []
  for (const prefix of ['', '5', '9']) {
    const { page } = await openPage(browser, `${node.url}/#/keys?prefix=${prefix}`)
    await page.locator('.list a').first().waitFor()
    for (let i = 0; i < (quick ? 5 : 40); i++) {
      timesMs.push(
        await page.evaluate<number>(`(async () => {
          const first = () => document.querySelector('.list a')?.title
          const [before, startedMs] = [first(), performance.now()]
          document.querySelector('.browser .spread > :last-child').click()
          do await new Promise(requestAnimationFrame)
          while (first() === undefined || first() === before)
          return performance.now() - startedMs
        })()`),
      )
    }
    await page.close()
  }
  return Object.entries({ median: 0.5, slowest: 1 }).map(([name, share]) => ({
    part: 'paging',
    name: `page of 100 among ${keys} keys, ${name}`,
    unit: 'ms',
    value: quantile(timesMs, share),
    bound: 200,
    isAtMost: true,
  }))
}

function quantile(values: readonly number[], share: number): number {
  return values.toSorted((a, b) => a - b)[Math.round(share * (values.length - 1))]
}
