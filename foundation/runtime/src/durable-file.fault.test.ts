/** Small files and directories survive a power cut, and a late error is not taken for success. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { makeDurableDirectory } from './durable-directory.ts'
import { replaceFile } from './durable-file.ts'
import { withFile } from './read-file.ts'
import { SimulatedDisk, simulatedServerDisk } from './simulated/index.ts'

const path = '/deep/folder/fence'
const sizeOn = (disk: SimulatedDisk) => withFile(disk, path, (file) => file.size())

for (const [name, newDisk] of Object.entries({ embedded: () => new SimulatedDisk(), server: simulatedServerDisk })) {
  test(`${name}: a replaced file survives a power cut`, async () => {
    const disk = newDisk()
    await makeDurableDirectory(disk, '/deep/folder')
    for (const size of [1, 2]) {
      await replaceFile(disk, path, new Uint8Array(size))
      disk.crash({ mode: 'drop-all' })
      assert.equal(sizeOn(disk), size)
    }
  })

  test(`${name}: a file keeps its contents if any step of its replacement fails`, async () => {
    const disk = newDisk()
    await makeDurableDirectory(disk, '/deep/folder')
    await replaceFile(disk, path, new Uint8Array(1))
    for (const operation of ['open', 'write', 'sync', 'rename'] as const) {
      disk.fail({ operation, error: 'full' })
      await assert.rejects(replaceFile(disk, path, new Uint8Array(2)), { code: 'disk.full' })
      assert.equal(sizeOn(disk), 1)
    }
  })
}

test("a server's queued writes end with its process, and those that were waited for remain", async () => {
  const sizes = new Set<number>()
  for (let seed = 1; seed <= 30; seed++) {
    const disk = simulatedServerDisk({ seed })
    disk.makeDirectory('/deep/folder')
    const file = disk.open(path, 'create')
    file.write(Uint8Array.of(1), 0, 1, 0)
    assert.equal(await file.written?.(), true)
    for (const offset of [1, 2]) file.write(Uint8Array.of(1), 0, 1, offset)
    disk.kill()
    sizes.add(sizeOn(disk))
  }
  assert.deepEqual([...sizes].sort(), [1, 2, 3])
})
