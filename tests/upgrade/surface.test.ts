/** Every name that the last release's manual shows still exists, unless the changelog names it. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { root } from '../support/files.ts'
import { newChanges } from './manual/steps.ts'
import { namesOf, releasedNames } from './surface.ts'

test('every released command, flag, setting, error code, route and export exists, or is in the changelog', async () => {
  const present = new Set(await namesOf(root))
  const named = new Set(newChanges.match(/`.+?`/g)?.flatMap((code) => code.match(/[\w./{}|-]+/g) ?? []))
  const missing = releasedNames().filter((line) => !present.has(line) && !named.has(line.split(' ').at(-1)!))
  assert.deepEqual(missing, [])
})
