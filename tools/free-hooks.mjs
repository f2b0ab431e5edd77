// @ts-check
/**
 * Loaded by each group of tests. node:test keeps the `after` hooks of finished tests, and with them every store and server that they
 * have closed, which each later garbage collection must go through.
 */

import { beforeEach } from 'node:test'

beforeEach((context) => {
  if (!('after' in context)) return
  const after = context.after.bind(context)
  context.after = (hook, options) => {
    const pending = [hook]
    // A hook with a second parameter ends by calling it, which node:test can tell only from the hook itself.
    after(hook?.length === 2 ? hook : (...args) => pending.pop()?.(...args), options)
  }
})
