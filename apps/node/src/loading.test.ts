/**
 * The modules that every command loads at startup. They must stay few: loading takes half the time of a short command.
 */

import assert from 'node:assert/strict'
import { registerHooks } from 'node:module'
import { test } from 'node:test'

test('the command line itself loads no store, engine or server', async () => {
  const loaded = new Set<string>()
  const hooks = registerHooks({
    load(url, context, next) {
      loaded.add(url)
      return next(url, context)
    },
  })
  await import('./cli/run.ts')
  hooks.deregister()
  const isLoaded = (path: string) => [...loaded].some((url) => url.endsWith(path))
  assert.ok(isLoaded('/storage/store/src/config.ts'), 'a required module is detected')
  for (const folder of [
    'storage/store',
    'storage/log',
    'storage/engine-log',
    'storage/backup',
    'storage/objects',
    'serve/redis',
  ]) {
    assert.ok(!isLoaded(`/${folder}/src/index.ts`), `${folder} is loaded as a whole; import its settings from /config`)
  }
})
