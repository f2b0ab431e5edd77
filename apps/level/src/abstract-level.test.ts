/** Runs the abstract-level test suite on OrbitLevel, and checks that its harness can fail. */

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { describe, test } from 'node:test'
import { SimulatedDisk } from '@orbitkv/runtime/simulated'
import { OrbitLevel, type OrbitLevelOptions } from './index.ts'
import { TapeTest, tape } from './tape-suite.ts'

interface SuiteOptions {
  readonly test: typeof tape
  readonly factory: (options?: OrbitLevelOptions) => OrbitLevel
}

const smallStore = { segmentBytes: 64 * 1024, zeroAheadBytes: 4096, reserveBytes: 0 }
const disk = new SimulatedDisk()
const suite = createRequire(import.meta.url)('abstract-level/test') as (options: SuiteOptions) => void

/** The suite creates 1,400 stores, so they are small and on a simulated disk. orbit-level.test.ts uses the real disk. */
class SmallLevel extends OrbitLevel {
  // The store options are added here instead of in the constructor, because the suite inspects the constructor's
  // options.
  override _open(options: Parameters<OrbitLevel['_open']>[0]): Promise<void> {
    return super._open({ ...options, store: { ...smallStore, disk } })
  }
}

describe('the abstract-level suite', () => {
  let made = 0
  suite({ test: tape, factory: (options) => new SmallLevel(`/levels/${made++}`, options) })
})

describe('the manifest', () => {
  test('declares the features of OrbitLevel', () => {
    const { supports } = new OrbitLevel('unused', { store: { backend: 'memory' } })
    assert.equal(supports.permanence, false, 'an in-memory store is not permanent')
    assert.equal(new SmallLevel('/levels/declared').supports.permanence, true)
    for (const name of ['buffer', 'utf8', 'view']) assert.equal(supports.encodings[name], true, name)
    const declared = new Map(Object.entries(supports))
    const names = ['getSync', 'seek', 'has', 'deferredOpen', 'createIfMissing', 'errorIfExists', 'streams']
    for (const name of [...names, 'explicitSnapshots', 'implicitSnapshots'])
      assert.equal(declared.get(name), true, name)
  })
})

describe('the harness', () => {
  const fails = (body: (t: TapeTest) => unknown): Promise<void> => assert.rejects(new TapeTest().run(body))

  test('passes a test that ends as planned', async () => {
    await new TapeTest().run((t) => {
      t.plan(2)
      t.is(1, 1)
      setImmediate(() => t.same([1], [1]))
    })
    await new TapeTest().run(async (t) => t.pass())
    await new TapeTest().run((t) => t.end())
  })

  test('fails a wrong assertion, a throw, one assertion too many, and one after the end', async () => {
    await fails(async (t) => t.is(1, 2))
    await fails(async (t) => t.same([1], [2]))
    await fails(async (t) => t.isNot(1, 1))
    await fails(async (t) => t.ok(0))
    await fails(async (t) => t.fail('so'))
    await fails(async (t) => t.throws(() => 1, Error))
    await fails(async (t) =>
      t.doesNotThrow(() => {
        throw new Error('thrown')
      }),
    )
    await fails(async () => {
      throw new Error('thrown')
    })
    await fails(async (t) => {
      t.plan(1)
      t.pass()
      t.pass()
    })
    await fails(async (t) => {
      t.end()
      t.pass()
    })
  })
})
