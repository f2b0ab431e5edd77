/** The parts that run embedded actors in this process. */

import { setTimeout as sleep } from 'node:timers/promises'
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import { day, hour } from '@orbitkv/base'
import { type Clock, realClock } from '@orbitkv/runtime'
import type { OpenOptions } from 'orbitkv'
import { type EmbeddedActors, openActors } from 'orbitkv/actors'
import type { BenchOptions } from '../harness/bench.ts'
import type { Findings, Limit } from '../harness/report.ts'
import { Samples } from '../harness/samples.ts'
import { median } from '../harness/statistics.ts'
import { Counter } from './counter.ts'

export type Part = (options: BenchOptions, folder: string) => Promise<Partial<Findings>>

type SteppedClock = Clock & { offsetMs: number }

const callers = 1000
const idOf = (index: number): string => `user-${String(index).padStart(7, '0')}`

function openCounters(path: string, store: OpenOptions = {}): Promise<EmbeddedActors> {
  return openActors(path, { actors: [Counter], store })
}

export const embedded: Part = async ({ quick, rounds = quick ? 1 : 5 }, folder) => {
  await using actors = await openCounters(folder)
  const samples = new Samples()
  const value = '{"n":12345}'
  const sides = {
    calls: (id: string) => actors.get(Counter, id).add(1),
    puts: (id: string) => actors.store.put(id, value),
  }
  const comparisons = []
  for (const count of [32, callers]) {
    for (let round = 0; round <= rounds; round++) {
      for (const [side, call] of Object.entries(sides)) {
        const rate = await ratePerSecond(count, quick ? 200 : 500, call)
        if (round > 0) samples.add(`${side} ${count}`, rate)
      }
    }
    const names = { name: `synced call, ${count} callers`, ours: `calls ${count}`, theirs: `puts ${count}` }
    const plan = { part: 'embedded', other: 'store.put', unit: 'ops/s', lessIsBetter: false, target: 0.3 }
    comparisons.push(samples.compare({ ...plan, ...names }))
  }
  return { comparisons }
}

/** A lease is renewed by a call, so this times a whole call that also writes its state. */
export const lease: Part = async ({ quick }, folder) => {
  await using actors = await openCounters(folder, { durability: 'none' })
  const timesUs = new Float64Array(quick ? 10_000 : 100_000)
  for (let index = -timesUs.length; index < timesUs.length; index++) {
    const counter = actors.get(Counter, idOf(Math.abs(index) % callers))
    const startedMs = performance.now()
    await counter.add(1)
    if (index >= 0) timesUs[index] = 1000 * (performance.now() - startedMs)
  }
  const p99 = timesUs.sort()[Math.floor(0.99 * timesUs.length)]
  return { limits: [atMost('lease', 'unsynced call with lease renewal, p99', 'µs', p99, 50)] }
}

export const scale: Part = async ({ quick, note, keys: count = quick ? 20_000 : 1_000_000 }, folder) => {
  note(`creating ${count} actors`)
  const queried = Math.min(count, 10_000)
  const emptyBytes = heapBytes()
  {
    await using creator = await openCounters(folder)
    await forEach(count, (id) => creator.get(Counter, id).add(1))
  }
  await using actors = await openCounters(folder)
  const heap = (heapBytes() - emptyBytes) / count
  const ids = Array.from({ length: queried }, (_, index) => idOf(index * Math.floor(count / queried)))
  const limits = [
    atMost('scale', `JavaScript heap per inactive actor, with ${count} actors`, 'B', heap, quick ? 200 : 8),
  ]
  for (const [name, options] of Object.entries({ ids: { ids }, prefix: { prefix: 'user-000' } })) {
    const timesMs: number[] = []
    for (let round = 0; round < 5; round++) {
      const startedMs = performance.now()
      const page = await actors.query(Counter, { ...options, view: 'count', limit: queried })
      timesMs.push(performance.now() - startedMs)
      if (page.actors.length !== queried) throw new Error(`the query found ${page.actors.length} actors`)
    }
    limits.push(atMost('scale', `query of ${queried} actors by ${name}`, 'ms', median(timesMs), 500))
  }
  const { indexBytes, keysLive } = actors.store.stats()
  const perActor = { ours: indexBytes / count, theirs: indexBytes / keysLive, other: 'one index entry' }
  return { limits, figures: [{ part: 'scale', name: 'index per inactive actor', unit: 'B', ...perActor }] }
}

export const reminders: Part = async (options, folder) => {
  const { quick, note, keys: pending = quick ? 10_000 : 500_000, rounds = quick ? 1 : 5 } = options
  const clock: SteppedClock = { ...realClock, offsetMs: 0, now: () => Date.now() + clock.offsetMs }
  await using many = await openCounters(`${folder}/many`, { clock })
  await using none = await openCounters(`${folder}/none`, { clock })
  note(`setting ${pending} reminders`)
  const later = Date.now() + 365 * day
  await forEach(pending, (id, index) => many.get(Counter, id).addAt(later + index))
  const samples = new Samples()
  for (let round = 0; round <= rounds; round++) {
    for (const [side, actors] of Object.entries({ many, none })) {
      const rate = await firingsPerSecond(actors, clock, quick ? 1000 : 10_000)
      if (round > 0) samples.add(side, rate)
    }
  }
  const plan = { part: 'reminders', name: `firing with ${pending} pending`, other: 'none pending', unit: 'ops/s' }
  return { comparisons: [samples.compare({ ...plan, lessIsBetter: false, ours: 'many', theirs: 'none', target: 0.8 })] }
}

/** One clock step makes all reminders due. Each firing takes one revision. */
async function firingsPerSecond(actors: EmbeddedActors, clock: SteppedClock, count: number): Promise<number> {
  const at = clock.now() + hour
  await forEach(count, (id) => actors.get(Counter, `due-${id}`).addAt(at))
  const before = actors.store.owner.revision
  clock.offsetMs += hour
  let startedMs = 0
  do {
    startedMs = performance.now()
    await sleep(1)
  } while (actors.store.owner.revision === before)
  while (actors.store.publishedRevision < before + count) await sleep(1)
  return (1000 * count) / (performance.now() - startedMs)
}

async function forEach(count: number, call: (id: string, index: number) => Promise<unknown>): Promise<void> {
  let next = 0
  const caller = async (): Promise<void> => {
    while (next < count) await call(idOf(next), next++)
  }
  await Promise.all(Array.from({ length: callers }, caller))
}

async function ratePerSecond(
  count: number,
  durationMs: number,
  call: (id: string) => Promise<unknown>,
): Promise<number> {
  const startedMs = performance.now()
  let calls = 0
  const caller = async (id: string): Promise<void> => {
    for (; performance.now() - startedMs < durationMs; calls++) await call(id)
  }
  await Promise.all(Array.from({ length: count }, (_, index) => caller(idOf(index))))
  return (1000 * calls) / (performance.now() - startedMs)
}

function heapBytes(): number {
  setFlagsFromString('--expose-gc')
  runInNewContext('gc')()
  return process.memoryUsage().heapUsed
}

function atMost(part: string, name: string, unit: string, value: number, bound: number): Limit {
  return { part, name, unit, value, bound, isAtMost: true }
}
