/** Tests what runs in a thread for our own work, and how its end is reported. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { startOwnThread } from './own-thread.ts'

const urlOf = (code: string): URL => new URL(`data:text/javascript,${encodeURIComponent(code)}`)

test("no preload runs but Yarn's, and the other options stay", async (t) => {
  const folder = fs.mkdtempSync(join(tmpdir(), 'orbit threads-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  const [app, pnp] = ['app.cjs', '.pnp.cjs'].map((name) => {
    fs.writeFileSync(join(folder, name), `globalThis.ran = [...(globalThis.ran ?? []), '${name}']`)
    return join(folder, name)
  })
  const report = `import { parentPort } from 'node:worker_threads'; parentPort.postMessage([globalThis.ran, process.noDeprecation])`
  const before = { ...process.env }
  t.after(() => {
    delete process.env.NODE_OPTIONS
    Object.assign(process.env, before)
  })
  for (const preload of [`--require="${app}"`, `-r "${app}"`, `"--require=${app}"`, `--import  "${app}" -r "${app}"`]) {
    const given = `--use-openssl-ca ${preload} --require "${pnp}" --no-deprecation`
    process.env.NODE_OPTIONS = given
    const thread = startOwnThread(urlOf(report), {}, () => {})
    assert.equal(process.env.NODE_OPTIONS, given)
    assert.deepEqual(await once(thread, 'message'), [[['.pnp.cjs'], true]], preload)
  }
})

test('an end is reported once, with or without an error', async () => {
  for (const [code, expected] of [
    ['process.exit(3)', 'the thread ended with the exit code 3'],
    ['throw new Error("broken")', 'broken'],
  ]) {
    const causes: string[] = []
    const thread = startOwnThread(urlOf(code), {}, ({ message }) => causes.push(message))
    await new Promise((resolve) => thread.once('exit', resolve))
    assert.deepEqual(causes, [expected])
  }
})
