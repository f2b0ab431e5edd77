/** Watching the files of the actor module. */

import assert from 'node:assert/strict'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { realClock } from '@orbitkv/runtime'
import { watchModule } from './module.ts'

const skip = process.platform !== 'linux' && 'needs Linux'

test('a new folder that cannot be watched is reported, and reloading goes on', { skip }, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-watch-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const path = join(folder, 'actors.mjs')
  const files = [pathToFileURL(path).href]
  // Not even root can watch a folder below a file.
  const reload = async () => void files.push(`${files[0]}/folder/import.mjs`)
  let failure = Promise.withResolvers()
  t.after(watchModule({ files }, realClock, reload, (error) => failure.reject(error)))
  for (const text of ['first', 'second']) {
    failure = Promise.withResolvers()
    writeFileSync(path, text)
    await assert.rejects(failure.promise, { code: 'ENOTDIR' })
  }
})
