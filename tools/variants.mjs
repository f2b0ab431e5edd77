// @ts-check
/**
 * Divides the seeds and variants of a test between the tiers. Tests that one statement declares, as in a loop, are variants
 * of each other. With TEST_TIER=quick a process declares the first and every seventh after it, and with TEST_TIER=system
 * the others. tiers.mjs lists the files that are divided.
 */

import { registerHooks } from 'node:module'
import { test as declare, describe } from 'node:test'
import { getCallSites } from 'node:util'

export { after, afterEach, before, beforeEach, describe, mock } from 'node:test'

/** A prime, so that nested loops do not always yield the same inner variant. */
const step = 7
/** @type {Map<string, number>} */
const counts = new Map()
/** The tests of the file that `importSuites` is loading. @type {Parameters<typeof declare>[] | undefined} */
let collected
let isDivided = false

export function divideVariants() {
  isDivided = Boolean(process.env.TEST_TIER)
  if (isDivided) intercept()
}

/** Makes a suite of each file, which may await while it loads, but may declare only tests. @param {string[]} files */
export async function importSuites(files) {
  intercept()
  const suites = []
  for (const file of files) {
    collected = []
    await import(new URL(`../${file}`, import.meta.url).href)
    suites.push({ file, tests: collected })
  }
  collected = undefined
  for (const { file, tests } of suites) {
    describe(file, () => {
      for (const args of tests) void declare(...args)
    })
  }
}

/** From now on, an import of node:test gets this module. */
function intercept() {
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
  if (isDivided && (index % step === 0) !== (process.env.TEST_TIER === 'quick')) return Promise.resolve()
  collected?.push(args)
  return collected === undefined ? declare(...args) : Promise.resolve()
}
