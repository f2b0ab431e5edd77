// @ts-check
/**
 * Divides the seeds and variants of a test between the tiers. Tests that one statement declares, as in a loop, are variants
 * of each other. With TEST_TIER=quick a process declares the first and every seventh after it, and with TEST_TIER=system
 * the others. tiers.mjs lists the files that are divided.
 */

import { registerHooks } from 'node:module'
import { test as declare } from 'node:test'
import { getCallSites } from 'node:util'

export { after, afterEach, before, beforeEach, describe, mock } from 'node:test'

/** A prime, so that nested loops do not always yield the same inner variant. */
const step = 7
/** @type {Map<string, number>} */
const counts = new Map()

/** From now on, an import of node:test gets this module. */
export function divideVariants() {
  if (!process.env.TEST_TIER) return
  registerHooks({
    resolve: (specifier, context, next) => next(specifier === 'node:test' ? import.meta.url : specifier, context),
  })
}

/** @param {Parameters<typeof declare>} args */
export function test(...args) {
  const callers = getCallSites(50).filter(({ scriptName }) => !scriptName.startsWith('node:'))
  const statement = callers.map(({ scriptName, lineNumber }) => `${scriptName}:${lineNumber}`).join()
  const index = counts.get(statement) ?? 0
  counts.set(statement, index + 1)
  return (index % step === 0) === (process.env.TEST_TIER === 'quick') ? declare(...args) : Promise.resolve()
}
