/** The metrics page of a real server process, checked by promtool and scraped by Prometheus (both from Debian). */

import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import { type Server, startServer } from '../support/orbit.ts'
import { freePort } from '../support/ports.ts'
import { TestProcess } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { RawClient } from './resp.ts'
import { missing } from './servers.ts'

describe('metrics', () => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-metrics-'))
  let server: Server
  let url: string
  let client: RawClient

  before(async () => {
    server = await startServer(['--data', join(folder, 'data')])
    url = server.listeners.metrics
    client = await RawClient.connect(server.port)
    for (let i = 0; i < 100; i++) await client.call('SET', `key ${i}`, 'value')
    await client.call('GET', 'key 1')
    await client.call('NOSUCH')
    await client.call('CLIENT', 'ID')
  })

  after(async () => {
    client.close()
    await server.stop('SIGKILL')
    rmSync(folder, { recursive: true, force: true })
  })

  test('the expected metrics are present and reflect activity', async () => {
    const response = await fetch(url)
    assert.equal(response.status, 200)
    const page = await response.text()
    const value = (sample: string): number => {
      const line = page.split('\n').find((candidate) => candidate.startsWith(`${sample} `))
      assert.ok(line !== undefined, `${sample} is told`)
      return Number(line.slice(sample.length))
    }
    assert.equal(value('orbit_operations_total{command="set"}'), 100)
    assert.equal(value('orbit_operations_total{command="client|id"}'), 1)
    assert.equal(value('orbit_errors_total{error="ERR"}'), 1)
    // Only one turn per millisecond is timed, so the latest writes may not be counted yet.
    const timed = value('orbit_write_duration_seconds_count')
    assert.ok(timed > 0 && timed <= 100, String(timed))
    assert.equal(value('orbit_write_duration_seconds_bucket{le="+Inf"}'), timed)
    assert.ok(value('orbit_write_duration_seconds_sum') > 0)
    assert.ok(value('orbit_command_duration_seconds_count{command="set"}') >= 64)
    assert.ok(value('orbit_memory_usage_bytes') < value('orbit_memory_total_bytes'))
    assert.ok(value('orbit_storage_used_bytes') < value('orbit_storage_total_bytes'))
    assert.equal(value('orbit_durable_lag_batches'), 0)
    assert.ok(value('orbit_event_loop_lag_seconds_bucket{le="+Inf"}') >= 0)
    assert.ok(value('orbit_event_loop_busy_seconds_total') > 0)
    assert.ok(value('orbit_gc_pause_seconds_count{kind="minor"}') >= 0)
  })

  test('promtool reports no problems', { skip: missing('promtool') }, async () => {
    const page = await (await fetch(url)).text()
    const said = execFileSync('promtool', ['check', 'metrics'], { input: page, encoding: 'utf8', stdio: 'pipe' })
    assert.equal(said, '')
  })

  test('Prometheus scrapes them', { skip: missing('prometheus') }, async () => {
    const port = await freePort()
    const config = join(folder, 'prometheus.yml')
    const target = new URL(url).host
    writeFileSync(
      config,
      `scrape_configs:\n  - job_name: orbit-rs\n    scrape_interval: 200ms\n    scrape_timeout: 200ms\n    static_configs:\n      - targets: ['${target}']\n`,
    )
    const args = [`--config.file=${config}`, `--storage.tsdb.path=${join(folder, 'tsdb')}`]
    const prometheus = new TestProcess(['prometheus', ...args, `--web.listen-address=127.0.0.1:${port}`])
    try {
      const query = encodeURIComponent('sum(orbit_operations_total{command="set"})')
      const found = await untilFound(`http://127.0.0.1:${port}/api/v1/query?query=${query}`)
      assert.equal(found, '100')
      const quantile = encodeURIComponent('histogram_quantile(0.95, sum(orbit_write_duration_seconds_bucket) by (le))')
      assert.ok(Number(await untilFound(`http://127.0.0.1:${port}/api/v1/query?query=${quantile}`)) > 0)
    } finally {
      await prometheus.kill()
    }
  })
})

interface Answer {
  readonly data?: { readonly result: readonly { readonly value: readonly [number, string] }[] }
}

/** Polls until the query has a value, because Prometheus does not signal when it has scraped. */
function untilFound(query: string): Promise<string> {
  return eventually(async () => ((await (await fetch(query)).json()) as Answer).data?.result[0]?.value[1])
}
