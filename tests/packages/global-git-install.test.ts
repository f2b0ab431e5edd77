/** npm cannot install the package globally from a git URL. The `prepare` script notices that, and names the remedy. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { mkdirSync, symlinkSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { root, temporaryFolder } from '../support/files.ts'

test('a global install that has linked its temporary clone advises npm pack', {
  skip: process.platform === 'win32',
}, (t) => {
  const prefix = temporaryFolder(t).path
  mkdirSync(join(prefix, 'lib/node_modules'), { recursive: true })
  symlinkSync(root, join(prefix, 'lib/node_modules/orbitkv'))
  const prepare = (env: NodeJS.ProcessEnv) =>
    spawnSync(process.execPath, [join(root, 'tools/package/prepare.mjs')], {
      env: { npm_command: 'install', npm_config_local_prefix: root, npm_config_global_prefix: prefix, ...env },
      encoding: 'utf8',
    })
  const { status, stderr } = prepare({ _PACOTE_NO_PREPARE_: 'git+file:///orbitkv' })
  assert.equal(status, 1)
  assert.match(stderr, /run `npm pack` in a clone/)
  assert.equal(prepare({}).status, 0, 'a checkout that `npm link` has linked still installs')
})
