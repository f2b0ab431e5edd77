/** The check of an optional peer's version. */

import assert from 'node:assert/strict'
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import { assertPeerVersion, isInRange } from './peers.ts'

test('a caret range fixes the major version, or the minor one before version 1', () => {
  const versions = ['0.16.9', '0.17.0', '0.17.4', '0.18.0', '2.4.9', '2.5.0', '2.10.0', '3.0.0-rc.1', '4.0.0']
  const inRange = (range: string) => versions.filter((version) => isInRange(version, range))
  assert.deepEqual(inRange('^0.17.0'), ['0.17.0', '0.17.4'])
  assert.deepEqual(inRange('>=2.10.0'), ['2.10.0', '3.0.0-rc.1', '4.0.0'])
  assert.deepEqual(inRange('^2.5.0 || ^3.0.0'), ['2.5.0', '2.10.0', '3.0.0-rc.1'])
})

test('an unsupported version is refused with the command that installs a supported one', (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-peers-'))
  t.after(() => rmSync(folder, { recursive: true }))
  const peerDependencies = { old: '^2.0.0 || ^3.1.0', current: '^1.0.0', missing: '^1.0.0' }
  writeFileSync(join(folder, 'package.json'), JSON.stringify({ peerDependencies }))
  for (const name of ['old', 'current']) {
    mkdirSync(join(folder, 'node_modules', name), { recursive: true })
    const manifest = { name, version: '1.2.3', exports: { import: './index.js' } }
    writeFileSync(join(folder, 'node_modules', name, 'package.json'), JSON.stringify(manifest))
  }
  mkdirSync(join(folder, 'src'))
  const importer = pathToFileURL(join(folder, 'src/loader.js')).href
  assertPeerVersion('current', importer)
  assertPeerVersion('missing', importer)
  assert.throws(() => assertPeerVersion('old', importer), {
    code: 'package.unsupported',
    message: /old 1\.2\.3 .* npm install "old@\^3\.1\.0"/,
  })
})
