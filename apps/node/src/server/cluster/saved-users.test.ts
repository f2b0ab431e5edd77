/** The golden records of a save, and of what a node has seen. tests/cluster/users.model.test.ts covers their use. */

import assert from 'node:assert/strict'
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test } from 'node:test'
import { digestOf, readUsersSeen, SavedUsers } from './saved-users.ts'

const fixtures = join(import.meta.dirname, '../../../../../fixtures')

test('the golden records name one text as saved, and one as older', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-users-'))
  cpSync(join(fixtures, 'users-seen-v1'), folder, { recursive: true })
  const config = { get: () => folder } as never
  assert.equal(readUsersSeen(config)?.stored, digestOf('user ada on'))
  const shared = { read: () => ({ text: readFileSync(join(fixtures, 'users-saved-v1/document'), 'utf8'), version: 1 }) }
  const onStop = (release: () => Promise<void>) =>
    t.after(() => release().then(() => rmSync(folder, { recursive: true })))
  const saves = new SavedUsers({ shared } as never, { config, index: 0, onStop } as never, undefined)
  assert.equal(saves.isOutdated('', 'user ada off\n'), true)
  assert.equal(saves.isOutdated('', 'user ada on\n'), false)
})

test('a file that changes while its node is down is new, unless the node has also missed a save', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'orbit-users-'))
  t.after(() => rmSync(folder, { recursive: true }))
  mkdirSync(join(folder, 'cluster'))
  const path = join(folder, 'users.acl')
  const isOutdatedAfterStart = async (text: string, saved: string): Promise<boolean> => {
    writeFileSync(path, text)
    const shared = { read: () => ({ text: JSON.stringify({ time: 0, sha256: digestOf(saved) }), version: 1 }) }
    let stop = async (): Promise<void> => {}
    const worker = { config: { get: () => folder }, index: 0, onStop: (release: typeof stop) => (stop = release) }
    const saves = new SavedUsers({ shared } as never, worker as never, { path, read: () => text } as never)
    const isOutdated = saves.isOutdated(path, text)
    await stop()
    return isOutdated
  }
  assert.equal(await isOutdatedAfterStart('user ada on', 'user ada on'), false)
  assert.equal(await isOutdatedAfterStart('user bob on', 'user ada on'), false)
  assert.equal(await isOutdatedAfterStart('user ada on\nuser eve on', 'user eve on'), true)
  // Without the record, the order of the file and the save is unknown until the next edit.
  rmSync(join(folder, 'cluster/users-seen'))
  assert.equal(await isOutdatedAfterStart('user bob on', 'user ada on'), true)
  assert.equal(await isOutdatedAfterStart('user bob on', 'user ada on'), true)
  assert.equal(await isOutdatedAfterStart('user bob on\n# checked', 'user ada on'), false)
})

test('a file that was edited after a save on release 0.7.0 is the newer, unless it only brings users back', async (t) => {
  const saved = 'user default off\nuser ada on\nuser bob on'
  for (const [text, savedAfterMs, isOutdated] of [
    ['user ada on', -1000, false],
    ['user ada on\nuser bob off', -1000, false],
    ['user ada on\nuser eve on\nuser ivy on', -1000, false],
    ['user ada on\nuser bob on\nuser eve on', -1000, true],
    ['user ada on', 1000, true],
  ] as const) {
    const folder = mkdtempSync(join(tmpdir(), 'orbit-users-'))
    t.after(() => rmSync(folder, { recursive: true }))
    mkdirSync(join(folder, 'cluster'))
    const path = join(folder, 'users.acl')
    writeFileSync(path, text)
    const time = statSync(path).ctimeMs + savedAfterMs
    const shared = { read: () => ({ text: JSON.stringify({ time, sha256: digestOf(saved) }), version: 1 }) }
    // The second start finds the record, and keeps the verdict although the users in force have changed.
    for (const inForce of [saved, `${saved}\nuser max on`]) {
      let stop = async (): Promise<void> => {}
      const worker = { config: { get: () => folder }, index: 0, onStop: (release: typeof stop) => (stop = release) }
      const saves = new SavedUsers({ shared } as never, worker as never, { path, read: () => text } as never)
      saves.migrate(inForce)
      assert.equal(saves.isOutdated(path, text), isOutdated, text)
      await stop()
    }
  }
})
