/** The limits of the request record's readers, and the accuracy of the sampled counts. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { SimulatedClock } from '@orbitkv/runtime/simulated'
import { type AuditEntry, AuditLog } from './audit.ts'
import { Busiest } from './busiest.ts'
import { accessConfig } from './config.ts'
import { RequestLog } from './requests.ts'

test('a busy key is estimated among a million others, from few samples and in bounded tables', () => {
  const clock = new SimulatedClock()
  const busiest = new Busiest(clock)
  let samples = 0
  for (let i = 0; i < 1_000_000; i++) {
    if (!busiest.isSampled()) continue
    samples++
    busiest.count({ protocol: 'redis', user: 'app', address: '::1' }, i % 4 === 0 ? 'hot' : `key:${i}:x`)
  }
  clock.advance(10_000)
  const names = busiest.list()
  const rateOf = (wanted: string): number => names.find(({ name }) => name === wanted)!.perSecond
  assert.ok(Math.abs(rateOf('app') / 100_000 - 1) < 0.01)
  assert.ok(Math.abs(rateOf('hot') / 25_000 - 1) < 0.15)
  assert.ok(Math.abs(rateOf('key:') / 75_000 - 1) < 0.15)
  assert.ok(samples < 5000)
  assert.ok(names.length <= 2 * 512 + 2)
  clock.advance(20_000)
  assert.deepEqual(busiest.list(), [])
})

test('a light load after a burst is counted', () => {
  const clock = new SimulatedClock()
  const log = new RequestLog(new AuditLog(), accessConfig.parse({}), clock)
  const serve = (user: string): void =>
    log.serve(
      log.begin('http', 'get', user, '::1'),
      () => {},
      () => false,
    )
  for (let i = 0; i < 100_000; i++) serve('burst')
  clock.advance(60_000)
  for (let i = 0; i < 16; i++) serve('light')
  const users = log.busiest.list().filter(({ kind }) => kind === 'users')
  assert.deepEqual(
    users.map(({ name, perSecond }) => [name, Math.round(perSecond)]),
    [['light', 1]],
  )
})

test('the slow log keeps the newest, and no key of a large delete is left out of the audit', () => {
  const clock = new SimulatedClock()
  const audit = new AuditLog()
  const entries: AuditEntry[] = []
  audit.write = (entry) => entries.push(entry)
  const log = new RequestLog(audit, accessConfig.parse({ auditDeletes: true }), clock)
  for (let i = 0; i < 1000; i++) {
    const record = log.begin('http', `${i}`, 'app', '::1')
    clock.advance(i % 2 === 0 ? 100 : 99)
    log.end(record)
  }
  assert.deepEqual([log.slow.length, log.slow.at(-1)?.operation], [256, '998'])
  const keys = Array.from({ length: 2500 }, (_, i) => `é${i}`)
  const record = log.begin('http', 'batch', 'app', '::1')
  for (const key of keys) record.noteDelete(Buffer.from(key))
  log.end(record)
  assert.deepEqual(
    entries.flatMap((entry) => entry.keys),
    keys,
  )
})

test('a user with few, long requests leads the ranking by time', () => {
  const busiest = new Busiest(new SimulatedClock())
  for (let i = 0; i < 10_000; i++) {
    const [user, ms] = i % 1000 === 0 ? ['reports', 90] : ['web', 0.01]
    if (busiest.isTimeSampled(ms)) busiest.countTime({ protocol: 'redis', user, address: '::1' }, undefined)
  }
  const ms = Object.fromEntries(busiest.list('ms').map(({ name, perSecond }) => [name, perSecond]))
  assert.ok(Math.abs(ms.reports - 900) <= 10 && Math.abs(ms.web - 100) <= 10, JSON.stringify(ms))
})
