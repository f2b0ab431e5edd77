/** Files that a command cannot write, and files that it writes as root. */

import assert from 'node:assert/strict'
import { chownSync, globSync, lstatSync, mkdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { temporaryFolder } from '../support/files.ts'
import { orbit, orbitOk, preferThisProcess, startServer } from '../support/orbit.ts'

preferThisProcess()

const owner = 4321
const skip = process.getuid?.() !== 0 && 'it needs root'

test('an audit log that cannot be written is an error of its setting', async (t) => {
  const folder = temporaryFolder(t).path
  const env = { ORBIT_ACCESS_AUDIT_FILE: 'missing/audit.log' }
  const { code, stderr } = await orbit(['serve', '--data', 'data', '--redis-port', '0', '--metrics-port', '0'], {
    folder,
    env,
  })
  assert.match(stderr, /access\.audit_file names .*audit\.log, which cannot be written \(ENOENT\)/)
  assert.equal(code, 3)
})

test('a directory that cannot be written names its setting, and keeps its error code', async (t) => {
  const folder = temporaryFolder(t).path
  writeFileSync(join(folder, 'file'), '')
  await orbitOk(['put', '--data', 'data', 'key', 'value'], { folder })
  for (const [command, variable, setting] of [
    ['put key value', 'ORBIT_DATA_DIR', 'persistence.mmap.data_dir'],
    ['serve --redis-port 0 --metrics-port 0', 'ORBIT_STORE_RESERVE_DIRECTORY', 'store.reserve_directory'],
    ['backup now', 'ORBIT_BACKUP_TARGET', 'backup.target'],
  ]) {
    const { code, stderr } = await orbit(command.split(' '), {
      folder,
      env: { ORBIT_DATA_DIR: 'data', [variable]: 'file/below' },
    })
    assert.ok(stderr.includes(`correct ${setting} (disk.not_a_directory)`), stderr)
    assert.equal(code, 4)
  }
  const orders = '[instruments.X]\ntick = "1"\nlot = "1"\n[archive]\nparquet = "file/below"'
  writeFileSync(join(folder, 'orders.toml'), orders)
  const env = {
    ORBIT_DATA_TIERING_WARM_DIRECTORY: 'file/below',
    ORBIT_ORDERS_FILE: 'orders.toml',
    ORBIT_ORDERS_PORT: '0',
  }
  const { stderr } = await (await startServer(['--data', 'data'], { folder, env })).stop()
  assert.match(stderr, /data_tiering\.warm_directory names .*below, which cannot be written \(ENOTDIR\)/)
  assert.match(stderr, /archive\.parquet in .*orders\.toml names .*below, which cannot be written/)
})

for (const backend of ['mmap', 'btree', 'lsm_tree', 'rocksdb']) {
  test(`on ${backend}, commands that run as root leave every file to the store's owner`, { skip }, async (t) => {
    const folder = temporaryFolder(t).path
    const pathsOf = (name: string): string[] =>
      [name, ...globSync(`${name}/**`, { cwd: folder })].map((one) => join(folder, one))
    const strangers = (name: string): string[] => pathsOf(name).filter((path) => lstatSync(path).uid !== owner)
    mkdirSync(join(folder, 'data'))
    chownSync(join(folder, 'data'), owner, owner)
    await orbitOk(['put', '--data', 'data', 'key', 'value'], { folder, env: { ORBIT_PERSISTENCE_BACKEND: backend } })
    assert.deepEqual(strangers('data'), [])

    const conversions = [backend === 'mmap' ? 'rocksdb' : 'mmap', backend].map((to) => `convert --to ${to}`)
    for (const line of [
      'stats',
      'get key',
      'scan',
      'verify',
      'export keys.ndjson',
      'backup --to backups',
      'compact',
      ...conversions,
      'put key again',
    ]) {
      await orbitOk([...line.split(' '), '--data', 'data'], { folder })
      assert.deepEqual(strangers('data'), [], line)
    }
    mkdirSync(join(folder, 'restored'))
    chownSync(join(folder, 'restored'), owner, owner)
    await orbitOk(['restore', '--from', 'backups', '--data', 'restored'], { folder })
    assert.deepEqual(strangers('restored'), [])

    const log = pathsOf('data').find((path) => /log-00.*\.log$/.test(path) && statSync(path).isFile())!
    writeFileSync(log, readFileSync(log).fill(1, 8, 12))
    await orbitOk(['repair', '--data', 'data'], { folder })
    assert.deepEqual([...strangers('data'), ...strangers('data.repaired')], [])
  })
}
