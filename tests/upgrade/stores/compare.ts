/**
 * Part of `npm run test:compare`: generated programs see the same results as on releases 0.6.0 to 0.9.0, embedded, through
 * the client, and through the release's client. `CANDIDATE=COMMIT` tests that commit instead of this code.
 */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { inspect, isDeepStrictEqual } from 'node:util'
import { seedsFor } from '@orbitkv/base'
import { realClock } from '@orbitkv/runtime'
import type * as orbitkv from 'orbitkv'
import type * as client from 'orbitkv/client'
import { runOverlapping } from '../../keyspaces/overlapping.ts'
import { root, temporaryFolder } from '../../support/files.ts'
import { checkoutOf, lastRelease } from '../checkouts.ts'
import { excuses } from './excuses.ts'
import { programOf } from './generate.ts'
import { Interpreter, type Observation } from './interpret.ts'

const releases = { '0.6.0': '52040444', '0.7.0': 'b07fa102', '0.8.0': 'c77eeec1', '0.9.0': '6f0ed8a7' } as const
const candidate = process.env.CANDIDATE === undefined ? root : checkoutOf(process.env.CANDIDATE)
/** In these programs, 0.7.0 meets a record twice. */
const kept = [89091195, 4124088112, 3843288370]
/** A program takes five times as long through the client. */
const seedsOf = (isRemote: boolean): number[] => seedsFor('programs of releases', { kept, fresh: isRemote ? 60 : 250 })

/** What each program saw, by its seed. */
type Observed = ReadonlyMap<number, readonly Observation[]>

/** Runs every program on a new store of one checkout, through the client of another if that is given. */
async function observe(t: TestContext, storeOf: string, clientOf: string | undefined): Promise<Observed> {
  const library: typeof orbitkv = await import(join(storeOf, 'apps/orbitkv/src/index.ts'))
  const remote: typeof client | undefined = clientOf && (await import(join(clientOf, 'apps/orbitkv/src/client.ts')))
  const seeds = seedsOf(remote !== undefined)
  const observed = new Map<number, Observation[]>()
  for (let first = 0; first < seeds.length; first += 50) {
    let passedMs = 0
    const clock = { ...realClock, now: () => Date.now() + passedMs }
    const settings = { durability: 'none', reserveBytes: 0, clock, share: remote !== undefined } as const
    const store = await library.open(temporaryFolder(t).path, settings)
    const db = remote ? library.asDatabase(await remote.connect(store.path)) : library.asDatabase(store)
    for (const seed of seeds.slice(first, first + 50)) {
      const interpreter = new Interpreter(library, db, `cards ${seed}`, (ms) => {
        passedMs += ms
      })
      observed.set(seed, await interpreter.run(programOf(seed)))
    }
    await db.close()
    await store.close()
  }
  return observed
}

function compare(t: TestContext, release: string, released: Observed, ours: Observed): void {
  const counts = new Map<string, number>()
  const failures: string[] = []
  for (const [seed, expected] of released) {
    const found = ours.get(seed)!
    const at = expected.findIndex(({ seen }, at) => !isDeepStrictEqual(seen, found[at]?.seen))
    const [before, now] = [expected[at], found[at]]
    const excuse = before && excuses.find((one) => one.releases.includes(release) && one.explains(before, now))
    const outcome = before === undefined ? 'agree' : (excuse?.what ?? 'differ')
    counts.set(outcome, (counts.get(outcome) ?? 0) + 1)
    if (before && !excuse) failures.push(inspect({ seed, ...before, now: now.seen }, { depth: 8, breakLength: 140 }))
  }
  for (const [outcome, count] of counts) t.diagnostic(`${count} programs: ${outcome}`)
  assert.ok(
    failures.length === 0,
    `${failures.length} programs differ, for example:\n${failures.slice(0, 3).join('\n')}`,
  )
}

test('each excuse quotes a page of its releases', () => {
  for (const { releases: names, page, quote } of excuses) {
    for (const name of names) {
      const text = readFileSync(join(checkoutOf(releases[name as keyof typeof releases]), page), 'utf8')
      assert.ok(text.replaceAll('\n', ' ').includes(quote), `${page} of ${name} does not say: ${quote}`)
    }
  }
})

for (const place of ['embedded', 'through the client'] as const) {
  test(`generated programs ${place}`, async (t) => {
    // The programs are meant to provoke the warning about a record that a live range meets again.
    t.mock.method(process, 'emitWarning', () => {})
    const isRemote = place !== 'embedded'
    const ours = await observe(t, candidate, isRemote ? candidate : undefined)
    for (const [release, commit] of Object.entries(releases)) {
      const checkout = checkoutOf(commit)
      const released = await observe(t, checkout, isRemote ? checkout : undefined)
      await t.test(`see what they saw on ${release}`, (t) => compare(t, release, released, ours))
      if (!isRemote) continue
      const mixed = await observe(t, candidate, checkout)
      await t.test(`see the same through the client of ${release}`, (t) => compare(t, release, released, mixed))
      if (commit !== lastRelease) continue
      const reversed = await observe(t, checkout, candidate)
      await t.test(`see the same on a server of ${release}`, (t) => compare(t, release, released, reversed))
    }
  })
}

test('overlapping calls have the results of the last release, also with only its client or its server', async (t) => {
  const released = checkoutOf(lastRelease)
  const libraryOf = (checkout: string): Promise<typeof orbitkv> => import(join(checkout, 'apps/orbitkv/src/index.ts'))
  async function run(storeOf: string, clientOf: string | undefined, seed: number): Promise<unknown> {
    const library = await libraryOf(clientOf ?? storeOf)
    const remote: typeof client | undefined = clientOf && (await import(join(clientOf, 'apps/orbitkv/src/client.ts')))
    const settings = { durability: 'none', reserveBytes: 0, share: remote !== undefined } as const
    const store = await (await libraryOf(storeOf)).open(temporaryFolder(t).path, settings)
    const db = remote ? library.asDatabase(await remote.connect(store.path)) : library.asDatabase(store)
    try {
      return await runOverlapping(library, db, seed, { isInTurn: remote === undefined })
    } finally {
      await db.close()
      await store.close()
    }
  }
  for (const seed of seedsFor('overlapping calls of releases', { kept: [], fresh: 12 })) {
    const expected = await run(released, undefined, seed)
    for (const storeOf of [released, candidate])
      for (const clientOf of [released, candidate])
        assert.deepEqual(await run(storeOf, clientOf, seed), expected, `seed ${seed}`)
  }
})
