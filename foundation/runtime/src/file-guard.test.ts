/** Tests the copy that a guard keeps of a small file. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { native } from '@orbitkv/native'
import { FileGuard, testTogether } from './file-guard.ts'

/** Guards one file of a store, which counts how often it is stopped. */
function guarded(t: TestContext, name: string, isSmall = true) {
  const folder = fs.mkdtempSync(join(tmpdir(), 'orbit-'))
  const path = join(folder, name)
  const stopWrites = t.mock.fn(async () => {})
  const guard = new FileGuard({ neededFiles: () => [{ path, isSmall }], stopWrites }, () => {})
  t.after(() => guard.close().finally(() => fs.rmSync(folder, { recursive: true })))
  return { folder, path, guard, stops: () => stopWrites.mock.callCount() }
}

test('a failed read does not make the guard replace a sound file', async (t) => {
  const { path, guard } = guarded(t, 'manifest')
  fs.writeFileSync(path, 'contents')
  const writeOnly = fs.openSync(path, 'a')
  t.mock.method(fs, 'openSync', () => writeOnly, { times: 1 })
  await guard.test()
  fs.utimesSync(path, 1, 1)
  await guard.check()
  await guard.close()
  assert.deepEqual([fs.readFileSync(path, 'utf8'), guard.problem], ['contents', undefined])
})

for (const [what, change] of Object.entries({
  removed: (path: string) => fs.rmSync(path),
  emptied: (path: string) => fs.truncateSync(path),
  replaced: (path: string) => fs.renameSync(`${path}.other`, path),
  touched: (path: string) => {
    for (const { ctimeMs } = fs.statSync(path); fs.statSync(path).ctimeMs === ctimeMs; ) fs.utimesSync(path, 1, 1)
  },
})) {
  test(`unchanged files share one job, which notices one that is ${what}`, async (t) => {
    const stores = [guarded(t, 'segment', false), guarded(t, 'manifest ü'), guarded(t, 'manifest')]
    const guards = stores.map(({ guard }) => guard)
    for (const { path } of stores) for (const name of [path, `${path}.other`]) fs.writeFileSync(name, 'contents')
    await testTogether(guards)
    const tests = t.mock.method(guards[2], 'test').mock
    fs.writeFileSync(stores[0].path, 'CONTENTS', { flag: 'r+' })
    assert.equal(await testTogether(guards), 3)
    assert.equal(tests.callCount() === 0, native !== undefined && process.platform === 'linux')
    const checks = t.mock.method(guards[2], 'check').mock
    change(stores[2].path)
    await testTogether(guards)
    assert.deepEqual(checks.calls[0].arguments, [new Set([stores[2].path])])
    assert.equal(fs.readFileSync(stores[2].path, 'utf8'), 'contents')
  })
}

const original = '{"a": 1, "b": 2}'
const formatted = '{\n\t"b": 2,\n\t"a": 1\n}\n'

for (const [what, text, after, stopCount] of [
  ['formatted', formatted, formatted, 0],
  ['emptied', '', original, 0],
  ['removed', undefined, original, 0],
  ['given other contents', '{"a": 1, "b": 333}', original, 1],
] as const) {
  test(`a small file that is ${what} ${stopCount === 0 ? 'does not stop' : 'stops'} the writes`, async (t) => {
    const { path, guard, stops } = guarded(t, 'orbit.json')
    fs.writeFileSync(path, original)
    await guard.check()
    if (text === undefined) fs.rmSync(path)
    else fs.writeFileSync(path, text)
    await guard.check()
    await guard.check()
    assert.deepEqual([fs.readFileSync(path, 'utf8'), stops()], [after, stopCount])
  })
}

test('old contents are not put back over a file that the store has written anew', async (t) => {
  const { path, guard } = guarded(t, 'manifest')
  fs.writeFileSync(path, 'old')
  await guard.check()
  fs.writeFileSync(path, 'of another program')
  t.mock.method(fs, 'renameSync', () => assert.fail('the disk is full'), { times: 1 })
  const saving = guard.check()
  const endChange = guard.beginChange(path)
  fs.writeFileSync(path, 'new')
  endChange()
  await saving
  await guard.close()
  assert.deepEqual([fs.readFileSync(path, 'utf8'), guard.missing], ['new', []])
})

const skip = process.platform !== 'linux' && 'this system has other tools for copying'

for (const [what, stopCount] of [
  ['away', 0],
  ['removed', 1],
] as const) {
  test(`a linked file whose directory is ${what} is copied back ${stopCount} times`, { skip }, async (t) => {
    const { folder, path, guard, stops } = guarded(t, 'link', false)
    const volume = join(folder, 'volume')
    fs.mkdirSync(volume)
    const fd = fs.openSync(join(volume, 'file'), 'w+')
    t.after(() => fs.closeSync(fd))
    fs.writeSync(fd, 'warm')
    fs.symlinkSync('volume/file', path)
    await guard.check()
    if (what === 'away') fs.renameSync(volume, `${volume}.away`)
    else fs.rmSync(volume, { recursive: true })
    await guard.check()
    if (what === 'away') fs.renameSync(`${volume}.away`, volume)
    await guard.check()
    assert.deepEqual(
      [fs.readFileSync(path, 'utf8'), fs.lstatSync(path).isFile(), stops()],
      ['warm', stopCount > 0, stopCount],
    )
  })
}

test('a removed file is back in the turn in which the writes stop, and up to date after an exit', {
  skip,
}, async (t) => {
  const { path, guard } = guarded(t, 'segment', false)
  const fd = fs.openSync(path, 'w+')
  t.after(() => fs.closeSync(fd))
  fs.writeSync(fd, 'acknowledged')
  await guard.check()
  fs.rmSync(path)
  const before = process.listeners('exit')
  void guard.check()
  assert.equal(fs.readFileSync(path, 'utf8'), 'acknowledged')
  fs.writeSync(fd, ' and queued')
  for (const listener of process.listeners('exit')) if (!before.includes(listener)) listener(1)
  assert.equal(fs.readFileSync(path, 'utf8'), 'acknowledged and queued')
  await guard.close()
  assert.deepEqual(process.listeners('exit'), before)
})
