/** A store owns its directory and its descriptors, on a real disk and on every backend. */

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { hash } from 'node:crypto'
import { once } from 'node:events'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { Worker } from 'node:worker_threads'
import { KiB, Random } from '@orbitkv/base'
import { realDisk } from '@orbitkv/runtime'
import { type OpenOptions, open, restore, type Store, tiersOf, verifyStore } from './index.ts'
import { entriesOf } from './store-suite.ts'

const backends = ['mmap', 'lsm_tree', 'rocksdb', 'btree'] as const
const small = { segmentBytes: 256 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0 }
const needsLinux = { skip: process.platform !== 'linux' && 'only Linux lists descriptors' }
const entryPoint = new URL('./index.ts', import.meta.url).href

function folderOf(t: TestContext): string {
  const cwd = process.cwd()
  const folder = fs.realpathSync(fs.mkdtempSync(join(tmpdir(), 'orbit-directory-')))
  t.after(() => {
    process.chdir(cwd)
    fs.rmSync(folder, { recursive: true, force: true })
  })
  return folder
}

async function fill(store: Store, count: number): Promise<void> {
  const random = new Random(count)
  await Promise.all(Array.from({ length: count }, (_, i) => store.put(`key:${i}`, random.bytes(20 * KiB))))
}

function filesIn(folder: string): Map<string, string> {
  const files = fs.readdirSync(folder, { recursive: true, withFileTypes: true }).filter((entry) => entry.isFile())
  const paths = files.map(({ parentPath, name }) => join(parentPath, name)).sort()
  return new Map(paths.map((path) => [path.slice(folder.length), hash('sha1', fs.readFileSync(path))]))
}

function descriptors(): string[] {
  return fs.readdirSync('/proc/self/fd').flatMap((fd) => {
    try {
      return fs.readlinkSync(`/proc/self/fd/${fd}`)
    } catch {
      return []
    }
  })
}

async function makeOther(path: string, backend: OpenOptions['backend'] & string): Promise<Map<string, string>> {
  const other = await open(path, { ...small, backend })
  await fill(other, 30)
  await other.close()
  return filesIn(path)
}

for (const backend of backends) {
  test(`${backend}: a store stays in its directory when the working directory or a link changes`, async (t) => {
    const folder = folderOf(t)
    const others = await makeOther(join(folder, 'second/current/data'), backend)
    fs.mkdirSync(join(folder, 'first/release'), { recursive: true })
    fs.symlinkSync('release', join(folder, 'first/current'))
    process.chdir(join(folder, 'first'))
    const store = await open('./current/data', { ...small, backend })
    const backup = store.backup('backups')
    process.chdir(join(folder, 'second'))
    fs.rmSync(join(folder, 'first/current'))
    fs.symlinkSync('../second/current', join(folder, 'first/current'))
    await backup
    await fill(store, 40)
    await store.compact()
    assert.equal(store.path, './current/data')
    await store.close()

    assert.deepEqual(filesIn(join(folder, 'second/current/data')), others)
    assert.deepEqual(fs.readdirSync(join(folder, 'second')), ['current'])
    process.chdir(join(folder, 'first'))
    const calls = Promise.all([verifyStore('release/data'), restore('backups', 'restored')])
    process.chdir(join(folder, 'second'))
    assert.deepEqual((await calls)[0].faults, [])
    assert.ok(fs.existsSync(join(folder, 'first/restored/orbit.json')))
    const whole = await open(join(folder, 'first/release/data'))
    assert.equal(entriesOf(whole).length, 40)
    await whole.close()
  })

  const changes: Record<string, (path: string) => void> = {
    removed: (path) => fs.rmSync(path, { recursive: true }),
    emptied(path) {
      for (const name of fs.readdirSync(path)) fs.rmSync(join(path, name), { recursive: true })
    },
    replaced(path) {
      fs.renameSync(path, `${path}.old`)
      fs.renameSync(`${path}.other`, path)
    },
  }
  for (const [how, change] of Object.entries(changes)) {
    test(`${backend}: a store whose directory was ${how} acknowledges no write, and changes no file`, async (t) => {
      const path = join(folderOf(t), 'data')
      const others = how === 'replaced' ? await makeOther(`${path}.other`, backend) : new Map()
      const store = await open(path, { ...small, backend, durability: how === 'emptied' ? 'none' : 'always' })
      await fill(store, 20)
      change(path)
      // The directory is looked up at most once in 10 ms.
      await sleep(11)
      await assert.rejects(store.put('key', 'lost'), { code: 'engine.poisoned', message: /was removed|not exist/ })
      assert.equal(store.health.status, 'failed')
      await store.compact().catch(() => {})
      await store.close().catch(() => {})
      // RocksDB flushes by path when it closes, which nothing can prevent.
      if (backend === 'rocksdb' && how === 'replaced') return
      assert.deepEqual(fs.existsSync(path) ? filesIn(path) : new Map(), others)
      if (process.platform === 'linux') assert.ok(!descriptors().some((file) => file.startsWith(path)))
      const again = await open(path, { ...small, backend }).catch((error) => {
        assert.match(`${backend}: ${error.message}`, /^rocksdb: .*restart the process/)
      })
      if (again === undefined) return
      assert.equal(entriesOf(again).length, how === 'replaced' ? 30 : 0)
      await again.close()
    })
  }

  test(
    `${backend}: a closed store holds no descriptor, although reads and upkeep were running`,
    needsLinux,
    async (t) => {
      const folder = folderOf(t)
      const counts: number[] = []
      for (let round = 0; round < 3; round++) {
        const options = { ...small, backend, imageBytesMax: 0, directCommits: 'on', syncOnLoop: false } as const
        const store = await open(join(folder, 'data'), options)
        await fill(store, 60)
        await store.compact()
        await fill(store, 60)
        const running = Promise.allSettled([
          store.compact(),
          store.verify(),
          store.holdFiles(),
          store.backup(join(folder, 'backups')),
          store.getManyAsync(Array.from({ length: 60 }, (_, i) => `key:${i}`)),
        ])
        await sleep(round * 5)
        await store.close()
        assert.deepEqual(
          descriptors().filter((path) => path.startsWith(folder)),
          [],
        )
        await running
        counts.push(descriptors().filter((path) => path === '/dev/null').length)
      }
      assert.equal(counts[2], counts[0], 'a thread left its reserved descriptor open')
    },
  )

  test(
    `${backend}: a reader without permission to write sees every write, even after a crash`,
    needsLinux,
    async (t) => {
      const folder = folderOf(t)
      const store = await open(join(folder, 'closed'), { ...small, backend })
      await fill(store, 30)
      await store.compact()
      await store.batch().delete('key:3').put('key:4', 'changed').put('a', 'new').put('z', 'new').commit()
      const expected = entriesOf(store).map(([key, value]) => [key, value.length])
      fs.cpSync(join(folder, 'closed'), join(folder, 'crashed'), {
        recursive: true,
        filter: (path) => !path.includes('lock.held'),
      })
      await store.close()
      execFileSync('chmod', ['-R', 'a=rX', folder])
      const before = filesIn(folder)
      const read = async (name: string): Promise<void> => {
        const reader = await open(join(folder, name), { readOnly: true })
        const lengthsOf = (reverse: boolean) =>
          entriesOf(reader, { reverse }).map(([key, value]) => [key, value.length])
        assert.deepEqual([lengthsOf(false), lengthsOf(true).reverse()], [expected, expected], name)
        assert.deepEqual([reader.has('key:3'), reader.get('key:4')?.length], [false, 7])
        await assert.rejects(reader.put('key', 'value'), { code: 'engine.read_only' })
        await reader.close()
      }
      try {
        // Root may write anything. It loads the modules first, which another user may be unable to read.
        if (process.getuid?.() === 0) {
          fs.cpSync(join(folder, 'closed'), join(folder, 'copy'), { recursive: true })
          await read('copy')
          fs.rmSync(join(folder, 'copy'), { recursive: true })
          process.seteuid?.('nobody')
        }
        for (const name of ['closed', 'crashed']) await read(name)
      } finally {
        process.seteuid?.(process.getuid?.() ?? 0)
        execFileSync('chmod', ['-R', 'u+w', folder])
      }
      assert.deepEqual(filesIn(folder), before)
    },
  )
}

test('the tiers stay where they were when the store was opened', async (t) => {
  const folder = folderOf(t)
  fs.mkdirSync(join(folder, 'elsewhere'))
  process.chdir(folder)
  const opening = open('data', { ...small, tiering: { warmDirectory: 'warm', coldTarget: 'cold' } })
  process.chdir('elsewhere')
  const store = await opening
  await fill(store, 40)
  await store.compact()
  await tiersOf(store).move('warm')
  await tiersOf(store).move('cold')
  await store.close()
  assert.deepEqual([fs.readdirSync(folder), fs.readdirSync('.')], [['cold', 'data', 'elsewhere', 'warm'], []])
})

test('a released lock is free although a copy of its descriptor is open', needsLinux, async (t) => {
  const folder = folderOf(t)
  const store = await open(folder)
  // A child process that another thread is starting has such copies until it runs its program.
  const held = fs.readdirSync('/proc/self/fd').filter((fd) => {
    const target = fs.existsSync(`/proc/self/fd/${fd}`) ? fs.readlinkSync(`/proc/self/fd/${fd}`) : ''
    return target === folder || target === join(folder, 'lock')
  })
  assert.equal(held.length, realDisk().kind === 'native' ? 2 : 0)
  const child = spawn('cat', { stdio: ['pipe', 'ignore', 'ignore', ...held.map(Number)] })
  t.after(() => child.kill())
  await store.close()
  await (await open(folder)).close()
})

for (const isClosed of [true, false]) {
  test(
    `a worker that ends with its store ${isClosed ? 'closed' : 'open'} closes only its own files`,
    needsLinux,
    async (t) => {
      const folder = folderOf(t)
      const program = `
      import { parentPort } from 'node:worker_threads'
      import { open } from '${entryPoint}'
      const options = { backend: 'lsm_tree', directCommits: 'on', syncOnLoop: false }
      const store = await open(${JSON.stringify(join(folder, 'data'))}, options)
      for (let i = 0; i < 20; i++) await store.put('key', String(i))
      await store.compact()
      if (${isClosed}) await store.close()
      parentPort.on('message', () => {}).postMessage('written')`
      const worker = new Worker(new URL(`data:text/javascript,${encodeURIComponent(program)}`))
      await once(worker, 'message')
      const own = Array.from({ length: 30 }, (_, i) => fs.openSync(join(folder, `own-${i}`), 'w'))
      await worker.terminate()
      for (const fd of own) fs.closeSync(fd)
      assert.deepEqual(
        descriptors().filter((path) => path.startsWith(folder)),
        [],
      )
      const store = await open(join(folder, 'data'))
      assert.deepEqual(entriesOf(store), [['key', '19']])
      await store.close()
    },
  )
}

test("a folder with only placeholders counts as empty, and one with a user's file does not", async (t) => {
  const folder = folderOf(t)
  for (const name of ['data', 'backups', 'restored', 'taken']) {
    fs.mkdirSync(join(folder, name))
    for (const file of ['.gitkeep', '.gitignore', '.DS_Store']) fs.writeFileSync(join(folder, name, file), '')
  }
  fs.writeFileSync(join(folder, 'taken/.env'), '')
  await assert.rejects(open(join(folder, 'taken')), { code: 'engine.not_a_store', message: /\.env/ })
  const store = await open(join(folder, 'data'))
  await store.put('key', 'value')
  await store.backup(join(folder, 'backups'))
  await store.close()
  await restore(join(folder, 'backups'), join(folder, 'restored'))
  assert.deepEqual((await verifyStore(join(folder, 'restored'))).faults, [])
})
