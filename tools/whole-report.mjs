// @ts-check
/** Preloaded into each test file by run-files.mjs, so that the forced exit loses no tests or results. */

import asyncHooks from 'node:async_hooks'
import { pathToFileURL } from 'node:url'
import { isMainThread } from 'node:worker_threads'
import { dividedTests } from './tiers.mjs'

// Tests pass their flags to child processes, which must not load this file.
process.execArgv = process.execArgv.filter((flag) => !flag.endsWith(import.meta.url))

if (isMainThread) {
  // node:test tracks every promise to name the test behind a stray rejection, which slows simulations considerably.
  // Without that, such a rejection still fails the file.
  const { createHook } = asyncHooks
  asyncHooks.createHook = (callbacks) => createHook(Object.assign({ trackPromises: false }, callbacks))

  // The exit would drop output that did not fit in the pipe. Node has no documented way to wait for it, so run-files.mjs
  // detects the loss if this call stops working.
  Reflect.get(process.stdout, '_handle')?.setBlocking(true)

  // The forced exit happens once the tests declared so far are done, even during a top-level `await` between two tests.
  const fail = () => {
    console.error('error: the file did not finish loading: await nothing between its tests')
    process.exitCode = 1
  }
  process.once('exit', fail)
  const main = pathToFileURL(process.argv[1] ?? '').href
  if (dividedTests.some((path) => main.endsWith(`/${path}`))) (await import('./variants.mjs')).divideVariants()
  void import(main).finally(() => process.off('exit', fail))
}
