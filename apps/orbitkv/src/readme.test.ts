/** Runs the examples in the documentation as written, and compares their output with the documented one. */

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'

const root = fileURLToPath(new URL('../../..', import.meta.url))
const preloads = process.execArgv.filter((flag) => flag.startsWith('--import='))
const flags = ['--conditions=orbit-source', '--disable-warning=ExperimentalWarning', ...preloads]

const examplePattern = /^```ts\n(import [\s\S]*?)^```$/m
const outputPattern = /^It prints:\n\n```\n([\s\S]*?)^```$/m

const pages = [
  'README.md',
  'apps/orbitkv/README.md',
  'apps/level/README.md',
  'docs/transactions.md',
  'docs/keyspaces.md',
  'docs/watch.md',
  'docs/expiry.md',
  'docs/opening.md',
  'docs/store.md',
  'docs/bundling.md',
  'docs/records.md',
  'docs/tenants.md',
  'docs/orders.md',
  'docs/operating/backup.md',
]

for (const page of pages) {
  test(`the example in ${page} prints the documented output`, async () => {
    const text = readFileSync(join(root, page), 'utf8')
    const [, example] = examplePattern.exec(text) ?? []
    const [, expected] = outputPattern.exec(text) ?? []
    assert.ok(example !== undefined && expected !== undefined)
    const folder = mkdtempSync(join(tmpdir(), 'orbit-readme-'))
    try {
      symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'), 'dir')
      // The workspace's `orbitkv` package has no `/level` export, so import the workspace package that provides it.
      // tests/packages checks that export in the published package.
      writeFileSync(join(folder, 'example.mts'), example.replace("'orbitkv/level'", "'@orbitkv/level'"))
      const { stdout, stderr } = await promisify(execFile)(process.execPath, [...flags, 'example.mts'], { cwd: folder })
      assert.equal(stderr, '')
      assert.equal(stdout, expected)
    } finally {
      rmSync(folder, { recursive: true, force: true })
    }
  })
}
