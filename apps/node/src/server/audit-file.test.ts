/** The audit log keeps its entries if the process ends without a clean stop. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'

test('entries are kept at a sudden exit, even if the thread is slow to start', (t) => {
  const cwd = mkdtempSync(join(tmpdir(), 'orbit-audit-'))
  t.after(() => rmSync(cwd, { recursive: true }))
  const delay = `
    if (!require('node:worker_threads').isMainThread) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300)`
  const program = `
    import { auditFile } from ${JSON.stringify(new URL('./audit-file.ts', import.meta.url).href)}
    const write = auditFile('audit.log', { logger: console, onStop() {} })
    for (const action of ['first', 'second']) write({ action }, 0)
    process.exit()`
  writeFileSync(join(cwd, 'delay.cjs'), delay)
  writeFileSync(join(cwd, 'program.mjs'), program)
  const flags = process.execArgv.filter((flag) => /^--(conditions|experimental-strip-types)/.test(flag))
  const { stderr } = spawnSync(process.execPath, [...flags, '--require=./delay.cjs', 'program.mjs'], { cwd })
  assert.match(readFileSync(join(cwd, 'audit.log'), 'utf8'), /"first".*\n.*"second"/, String(stderr))
})
