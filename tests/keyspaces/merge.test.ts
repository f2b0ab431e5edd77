/** What released programs do with `merge`, on records that are not in the page cache. */

import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { spawnSync } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { readdirSync } from 'node:fs'
import { join } from 'node:path'
import { test } from 'node:test'
import { jsonOf, open, type Store, utf8 } from 'orbitkv'
import { temporaryFolder } from '../support/files.ts'

const notesOf = (store: Store) => store.keyspace('notes', { key: utf8, value: jsonOf<string>() })

for (const backend of ['mmap', 'lsm_tree'] as const) {
  test(`${backend}: the function runs inside the call, in its asynchronous context`, async (t) => {
    const { path } = temporaryFolder(t)
    const first = await open(path, { backend })
    const batch = notesOf(first).batch()
    for (let id = 0; id < 4000; id++) batch.put(`note:${id}`, randomBytes(1500).toString('base64'))
    await batch.commit()
    await first.compact()
    await first.close()
    for (const { parentPath, name } of readdirSync(path, { recursive: true, withFileTypes: true })) {
      spawnSync('dd', [`if=${join(parentPath, name)}`, 'iflag=nocache', 'count=0'])
    }

    const store = await open(path)
    const notes = notesOf(store)
    const request = new AsyncLocalStorage<number>()
    const ids = Array.from({ length: 20 }, (_, index) => index * 199)
    let current = ''
    const writes = ids.flatMap((id) => {
      current = `text ${id}`
      const merge = () => notes.merge(`note:${id}`, () => `${current} by ${request.getStore()}`)
      return [notes.put(`note:${id + 100}`, 'a write that may wait for the disk'), request.run(id, merge)]
    })
    current = 'too late'
    await Promise.all(writes)
    assert.deepEqual(
      ids.map((id) => notes.get(`note:${id}`)),
      ids.map((id) => `text ${id} by ${id}`),
    )
    await store.close()
  })
}
