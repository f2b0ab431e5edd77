/** What a server says about directories that systemd has replaced or made read-only. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { diskErrors } from '@orbitkv/runtime'
import { type Env, loadConfig } from './load.ts'
import { privateTmpErrors, withSetting } from './written-paths.ts'

const load = (env: Env) =>
  loadConfig({ env, folder: import.meta.dirname, args: { text: () => undefined, overrides: () => [] } })

test('only a directory in a mount of PrivateTmp causes a warning', { skip: process.platform === 'win32' }, () => {
  const mounts = '90 80 8:1 /scratch/systemd-private-1f-orbitkv.service-Ab/tmp /scratch rw - ext4 /dev/sda1 rw\n'
  const config = load({ ORBIT_DATA_DIR: '/scratches', ORBIT_BACKUP_TARGET: '/scratch/backups' })
  assert.deepEqual(
    privateTmpErrors(config, mounts).map(({ message }) => message.split(' ')[0]),
    ['backup.target'],
  )
  assert.deepEqual(privateTmpErrors(config, '90 80 8:1 / /scratch rw - ext4 /dev/sda1 rw\n'), [])
})

test('a read-only mount is not blamed on permissions', () => {
  const error = diskErrors.read_only({ path: '/srv/orbit/lock', reason: 'EROFS' })
  assert.match(String(withSetting(error, load({ ORBIT_DATA_DIR: '/srv/orbit' }))), /ReadWritePaths=/)
})
