/** The file names of Windows, on any system. `npm run test:platforms` runs the disk suite on them under Wine. */

import assert from 'node:assert/strict'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { link, list, locate, readLink, remove, rename } from './windows-files.ts'

function folderWith(t: TestContext, files: Record<string, string>) {
  const folder = fs.mkdtempSync(join(tmpdir(), 'orbit-windows-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(join(folder, name), text)
  return folder
}

const textOf = (path: string) => fs.readFileSync(locate(path), 'utf8')

test('a crash at each step of a replacement leaves the old file or the new one', (t) => {
  const steps: [Record<string, string>, string, string[]][] = [
    [{ 'a.orbit-replaced': 'old', staged: 'new' }, 'old', ['a', 'staged']],
    [{ 'a.orbit-replaced': 'old', a: 'new' }, 'new', ['a']],
    [{ 'x.orbit-removed': 'old', a: 'new' }, 'new', ['a']],
  ]
  for (const [files, text, names] of steps) {
    const folder = folderWith(t, files)
    assert.equal(textOf(join(folder, 'a')), text)
    assert.deepEqual(list(folder).sort(), names)
  }
})

test('what a crash left of a replacement does not come back after a removal or a renaming', (t) => {
  const states: Record<string, string>[] = [{ 'a.orbit-replaced': 'kept' }, { 'a.orbit-replaced': 'old', a: 'kept' }]
  for (const files of states) {
    const removed = folderWith(t, files)
    remove(join(removed, 'a'))
    assert.deepEqual(fs.readdirSync(removed), [])

    const renamed = folderWith(t, files)
    rename(join(renamed, 'a'), join(renamed, 'b'))
    assert.deepEqual([fs.readdirSync(renamed), textOf(join(renamed, 'b'))], [['b'], 'kept'])

    const replaced = folderWith(t, { ...files, staged: 'new' })
    rename(join(replaced, 'staged'), join(replaced, 'a'))
    assert.deepEqual([fs.readdirSync(replaced), textOf(join(replaced, 'a'))], [['a'], 'new'])
  }
})

test('a link is the golden file, and is followed only under the name of its target', (t) => {
  const golden = fs.readFileSync(new URL('../../../fixtures/windows-files-v1/000007.sorted', import.meta.url), 'utf8')
  const target = 'D:/wärm/000007.sorted'
  const folder = folderWith(t, { other: golden })
  link(target, join(folder, '000007.sorted'))
  assert.equal(fs.readFileSync(join(folder, '000007.sorted'), 'utf8'), golden)
  assert.equal(locate(join(folder, '000007.sorted')), target)
  assert.equal(readLink(join(folder, 'other')), undefined)
})
