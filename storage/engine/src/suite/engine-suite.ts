/**
 * The engine contract as tests, one behaviour each. An engine's package calls `engineSuite` with a function that opens the
 * engine. Tests of capabilities that it does not declare are skipped.
 */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'
import type { Engine } from '../contract.ts'
import { commit, type EngineHarness, engineTests, put } from './harness.ts'
import { loadSuite } from './load-suite.ts'
import { logSuite } from './log-suite.ts'
import { runModel } from './model.ts'
import { stateSuite } from './state-suite.ts'

export function engineSuite(name: string, open: () => Promise<EngineHarness>, seeds: readonly number[]): void {
  const withEngine = engineTests(open)
  describe(`Log contract: ${name}`, () => logSuite(withEngine))
  describe(`State contract: ${name}`, () => stateSuite(withEngine))
  describe(`loading contract: ${name}`, () => loadSuite(withEngine, seeds[0] ?? 1))
  describe(`engine contract: ${name}`, () => {
    withEngine('compact works, or fails with a coded error if it is not declared', async (engine) => {
      if (engine.capabilities.compaction) assert.equal(await engine.compact(), 0)
      else await assert.rejects(engine.compact(), { code: 'engine.not_supported' })
    })

    withEngine('verify finds no faults in a healthy engine', async (engine) => {
      commit(engine, put('a', '1'))
      const report = await engine.verify()
      assert.deepEqual(report.faults, [])
    })

    withEngine('after close, operations fail with a coded error', async (engine) => {
      await engine.close()
      assert.throws(() => commit(engine, put('a', '1')), { code: 'engine.closed' })
      await assert.rejects(engine.sync(), { code: 'engine.closed' })
      await engine.close()
    })

    for (const seed of seeds) {
      test(`matches the reference model, seed ${seed}`, async () => {
        const harness = await open()
        let current = harness.engine
        try {
          const reopen = async (engine: Engine): Promise<Engine> => {
            current = await harness.reopen(engine)
            return current
          }
          const options = { seed, steps: 600, reopen, ...(harness.check ? { check: harness.check } : {}) }
          await runModel(harness.engine, options)
          assert.deepEqual((await current.verify()).faults, [])
        } finally {
          await current.close()
        }
      })
    }
  })
}
