/**
 * The lifetime of mappings: their contents, and their release by `unmap`, garbage collection, thread exit and process
 * exit, none of which may crash. Node's accounting of external memory makes this delicate (c/mapping.c).
 */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { once } from 'node:events'
import fs from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { after, before, describe, test } from 'node:test'
import { fileURLToPath } from 'node:url'
import { Worker } from 'node:worker_threads'
import { type NativeAdvice, type NativeBinding, native, nativeProblem } from './index.ts'

const skip = native === undefined && nativeProblem
const addon = native as NativeBinding
const module = JSON.stringify(fileURLToPath(new URL('./index.ts', import.meta.url)))
const isLinux = process.platform === 'linux'
const fileBytes = 2 ** 20

/** Timeout for a child process or worker that never answers. */
const testMsMax = 120_000

describe('mappings', { skip, timeout: testMsMax }, () => {
  let folder: string
  let path: string
  let fd: number
  const contents = Uint8Array.from({ length: fileBytes }, (_, at) => (at * 7) ^ (at >> 8))

  before(() => {
    folder = fs.mkdtempSync(join(tmpdir(), 'orbit-mapping-'))
    path = join(folder, 'mapped-file')
    fs.writeFileSync(path, contents)
    fd = fs.openSync(path, 'r+')
  })

  after(() => {
    fs.closeSync(fd)
    fs.rmSync(folder, { recursive: true })
  })

  const childOptions = { encoding: 'utf8', timeout: 120_000, killSignal: 'SIGKILL' } as const

  /**
   * Runs `script` in a child process that has the addon, a descriptor of the file and a function that counts its
   * mappings.
   */
  const runChild = (script: string, flags: readonly string[] = []) => {
    const text = `
      import fs from 'node:fs'
      import { setImmediate } from 'node:timers/promises'
      import { native } from ${module}
      const fd = fs.openSync(${JSON.stringify(path)}, 'r')
      const mapped = () => fs.readFileSync('/proc/self/maps', 'latin1').split('mapped-file').length - 1
      ${script}`
    const options = ['--conditions=orbit-source', '--disable-warning=ExperimentalWarning', '--expose-gc']
    return spawnSync(process.execPath, [...options, ...flags, '--input-type=module', '-e', text], childOptions)
  }

  const cutShort = `
    const cut = fs.openSync(${JSON.stringify(join(tmpdir(), `orbit-cut-${process.pid}`))}, 'w+')
    fs.unlinkSync(${JSON.stringify(join(tmpdir(), `orbit-cut-${process.pid}`))})
    fs.writeSync(cut, Buffer.alloc(2 ** 18, 7))`

  test('a page beyond the end of a file that was cut short reads as zeros, and is counted', { skip: !isLinux }, () => {
    const { status, stdout, stderr } = runChild(`${cutShort}
      const [own, shared] = [native.map(cut, 0, 2 ** 18), native.mapShared(cut, 0, 2 ** 18)]
      fs.ftruncateSync(cut, 2 ** 16)
      const seen = [native.firstFault(own), new Uint8Array(own)[5], new Uint8Array(own)[2 ** 17], native.firstFault(own)]
      new Uint8Array(shared)[2 ** 16] = 1
      console.log(JSON.stringify([...seen, native.firstFault(shared), native.mappingFaults[0]]))`)
    assert.equal(status, 0, stderr)
    assert.deepEqual(JSON.parse(stdout), [-1, 7, 0, 2 ** 17, 2 ** 16, 2])
  })

  test("a program's listener gets a SIGBUS that is sent, and no fault", { skip: !isLinux }, () => {
    const { status, stdout, stderr } = runChild(`${cutShort}
      const bytes = new Uint8Array(native.map(cut, 0, 2 ** 18))
      fs.ftruncateSync(cut, 0)
      const heard = new Promise((resolve) => process.once('SIGBUS', resolve))
      const whileListening = bytes[0]
      const alive = setInterval(() => {}, 1000)
      process.kill(process.pid, 'SIGBUS')
      console.log(JSON.stringify([whileListening, await heard, bytes[2 ** 17], native.mappingFaults[0]]))
      clearInterval(alive)`)
    assert.equal(status, 0, stderr)
    assert.deepEqual(JSON.parse(stdout), [0, 'SIGBUS', 0, 2])
  })

  test('a listener causes no hang if only a worker has loaded the addon', { skip: !isLinux }, () => {
    const inWorker = `import(${module}).then(({ native }) => {
      const fs = require('node:fs')
      const { parentPort } = require('node:worker_threads')
      ${cutShort}
      const bytes = new Uint8Array(native.map(cut, 0, 2 ** 18))
      fs.ftruncateSync(cut, 0)
      parentPort.once('message', () => process.exit(40 + bytes[0])).postMessage('mapped')
    })`
    const program = `
      const worker = new (require('node:worker_threads').Worker)(${JSON.stringify(inWorker)}, { eval: true })
      worker.on('exit', process.exit).on('message', () => {
        process.on('SIGBUS', () => {})
        worker.postMessage('read')
      })`
    const { status, stderr } = spawnSync(process.execPath, ['--conditions=orbit-source', '-e', program], childOptions)
    assert.equal(status, 40, stderr)
  })

  test('any other SIGBUS still ends the process', { skip: !isLinux }, () => {
    const { signal } = runChild(`
      native.map(fd, 0, 4096)
      process.kill(process.pid, 'SIGBUS')
      await setImmediate()`)
    assert.equal(signal, 'SIGBUS')
  })

  test('shows the file, and later writes to it', () => {
    const whole = addon.map(fd, 0, fileBytes)
    const part = addon.map(fd, 65_536, 1000)
    assert.deepEqual(new Uint8Array(whole), contents)
    assert.deepEqual(new Uint8Array(part), contents.subarray(65_536, 66_536))
    addon.write(fd, Uint8Array.of(1, 2, 3), 0, 3, 65_536)
    assert.deepEqual(new Uint8Array(part, 0, 3), Uint8Array.of(1, 2, 3))
    addon.write(fd, contents, 65_536, 3, 65_536)
    addon.unmap(whole)
    addon.unmap(part)
  })

  test('a stray write stays in the mapping, also of a file opened for reading', () => {
    const reading = fs.openSync(path, 'r')
    const mapping = new Uint8Array(addon.map(reading, 0, fileBytes))
    fs.closeSync(reading)
    mapping.fill(0)
    assert.deepEqual(new Uint8Array(fs.readFileSync(path)), contents)
    addon.unmap(mapping.buffer)
  })

  test('writes to a shared mapping reach the file', () => {
    const mapping = addon.mapShared(fd, 65_536, 1000)
    new Uint8Array(mapping).set([1, 2, 3], 997)
    addon.unmap(mapping)
    const read = new Uint8Array(5)
    addon.read(fd, read, 0, 5, 65_536 + 996)
    assert.deepEqual([...read], [contents[65_536 + 996], 1, 2, 3, contents[65_536 + 1000]])
    addon.write(fd, contents, 65_536, 1000, 65_536)
  })

  test('a range must lie within the file', () => {
    assert.throws(() => addon.map(fd, 0, fileBytes + 1), { code: 'EINVAL' })
    assert.throws(() => addon.map(fd, 2 * fileBytes, 1), { code: 'EINVAL' })
    assert.throws(() => addon.map(fd, 2 ** 52, 4096), { code: 'EINVAL' })
  })

  test('unmap detaches the buffer, and works only once', () => {
    const buffer = addon.map(fd, 0, 1000)
    const view = new Uint8Array(buffer, 10, 10)
    addon.unmap(buffer)
    assert.equal(buffer.byteLength, 0)
    assert.equal(view.length, 0)
    assert.throws(() => addon.unmap(buffer), { code: 'ERR_ORBITKV_ARGUMENT', message: /not unmapped yet/ })
    assert.throws(() => addon.residentBytes(buffer, 0, fileBytes), { code: 'ERR_ORBITKV_ARGUMENT' })
  })

  test('advice is applied or reported as unsupported, and never changes the contents', () => {
    const buffer = addon.map(fd, 0, fileBytes)
    const bytes = new Uint8Array(buffer)
    bytes[5] = 99
    for (const advice of [
      'normal',
      'random',
      'sequential',
      'will-need',
      'cold',
      'page-out',
      'huge-pages',
    ] satisfies NativeAdvice[]) {
      assert.equal(typeof addon.advise(buffer, 100, 10_000, advice), 'boolean')
      assert.equal(addon.advise(buffer, fileBytes, 0, advice), false)
    }
    assert.equal(bytes[5], 99)
    assert.equal(addon.advise(buffer, 0, fileBytes, 'random'), true)
    assert.ok(addon.residentBytes(buffer, 0, fileBytes) <= fileBytes)
    addon.unmap(buffer)
    // Anonymous memory, as used by an index with huge pages.
    const plain = new Uint8Array(8 * fileBytes).fill(7)
    addon.advise(plain.buffer, 0, plain.length, 'huge-pages')
    assert.equal(addon.advise(plain.buffer, 0, 100, 'cold'), false)
    addon.advise(plain.buffer, 0, plain.length, 'cold')
    assert.ok(plain.every((byte) => byte === 7))
  })

  test('evicted pages are reloaded from the file', { skip: !isLinux }, async () => {
    fs.fdatasyncSync(fd)
    const buffer = addon.map(fd, 0, fileBytes)
    assert.deepEqual(new Uint8Array(buffer), contents)
    assert.equal(addon.residentBytes(buffer, 0, fileBytes), fileBytes)
    assert.equal(addon.residentBytes(buffer, 65_536, 10_000), 10_000)
    assert.equal(addon.residentBytes(buffer, fileBytes - 65_536, 65_536), 65_536)
    assert.throws(() => addon.residentBytes(buffer, 100, 10), { code: 'ERR_ORBITKV_ARGUMENT', message: /start/ })
    addon.advise(buffer, 0, fileBytes, 'page-out')
    await addon.dropCached(fd, 0, fileBytes)
    assert.ok(addon.residentBytes(buffer, 0, fileBytes) < fileBytes)
    assert.deepEqual(new Uint8Array(buffer), contents)
    addon.unmap(buffer)
    await assert.rejects(addon.dropCached(2 ** 31 - 1, 0, 10), { code: 'EBADF', syscall: 'fadvise' })
  })

  test('prefaulting keeps concurrent writes, and is safe if the buffer is released meanwhile', () => {
    const plain = new Uint8Array(8 * fileBytes)
    addon.takePages(plain.buffer, 100, plain.length - 100)
    for (let at = 0; at < plain.length; at += 1024) plain[at] = 7
    addon.takePages(plain.buffer, 0, plain.length)
    assert.ok(plain.every((byte, at) => byte === (at % 1024 === 0 ? 7 : 0)))
    const gone = new ArrayBuffer(8 * fileBytes)
    addon.takePages(gone, 0, gone.byteLength)
    gone.transfer(0)
    assert.throws(() => addon.takePages(gone, 0, 1), { code: 'ERR_ORBITKV_ARGUMENT' })
  })

  test('discarding frees the whole pages of a view, and keeps every byte around it', { skip: !isLinux }, () => {
    const buffer = addon.mapMemory(fileBytes)
    const bytes = new Uint8Array(buffer).fill(7)
    addon.discardPages(bytes.subarray(100, -100))
    assert.ok(addon.residentBytes(buffer, 0, fileBytes) <= 2 * 65_536)
    assert.ok([...bytes.subarray(0, 100), ...bytes.subarray(-100)].every((byte) => byte === 7))
    addon.unmap(buffer)
    addon.discardPages(bytes)
  })

  test('prefaulted file pages stay shared with the file, so later writes are visible', {
    skip: !isLinux,
  }, async () => {
    const own = fs.openSync(join(folder, 'ahead'), 'w+')
    fs.writeSync(own, new Uint8Array(fileBytes))
    const bytes = new Uint8Array(addon.map(own, 0, fileBytes))
    addon.takePages(bytes.buffer, 0, fileBytes)
    // libuv's pool starts tasks in order, so the prefault has started by the time these calls finish.
    await Promise.all(Array.from({ length: 16 }, () => fs.promises.stat(folder)))
    fs.writeSync(own, Uint8Array.of(7), 0, 1, 0)
    assert.equal(bytes[0], 7)
    addon.unmap(bytes.buffer)
    fs.closeSync(own)
  })

  test('memory can be bound to an existing NUMA node and keeps its contents', { skip: !isLinux }, () => {
    const plain = new Uint8Array(8 * fileBytes).fill(7)
    assert.equal(addon.preferNode(plain.buffer, 1023), false)
    const isTaken = addon.preferNode(plain.buffer, 0)
    const node = addon.nodeOf(plain.buffer)
    assert.ok(isTaken ? node === 0 || node === -1 : true, `on node ${node}`)
    assert.ok(plain.every((byte) => byte === 7))
    assert.equal(addon.preferNode(new ArrayBuffer(100), 0), false)
    assert.equal(addon.nodeOf(new ArrayBuffer(100)), -1)
  })

  test('an unreferenced mapping is unmapped, and one with a live view is not', { skip: !isLinux }, () => {
    const { stdout, stderr } = runChild(`
      const rounds = 8
      const collect = async () => {
        for (let round = 0; round < rounds; round++) {
          gc()
          await setImmediate()
        }
      }
      let views = []
      for (let i = 0; i < 20; i++) views.push(new Uint8Array(native.map(fd, 0, ${fileBytes}), 100 * i, 10))
      const before = mapped()
      await collect()
      const kept = mapped()
      const read = views[19][0]
      views = views.slice(0, 5)
      await collect()
      const left = mapped()
      views = []
      await collect()
      console.log(JSON.stringify({ before, kept, read, left, end: mapped() }))`)
    assert.equal(stderr, '')
    assert.deepEqual(JSON.parse(stdout), { before: 20, kept: 20, read: contents[1900], left: 5, end: 0 })
  })

  test('mapping many large files does not trigger a garbage collection for each', () => {
    // A busy machine causes extra collections, so use the lowest count of a few runs.
    const runs = Array.from({ length: 3 }, () => countCollections())
    const whileMapping = Math.min(...runs.map((run) => run.whileMapping))
    const whileUnmapping = Math.min(...runs.map((run) => run.whileUnmapping))
    assert.ok(whileMapping <= 16, `${whileMapping} collections while mapping`)
    assert.ok(whileUnmapping <= 2, `${whileUnmapping} collections while unmapping`)
  })

  /** Just under 64 MiB, like a log segment. A larger mapping may trigger a garbage collection (see c/mapping.c). */
  const mappedBytes = 63 * 2 ** 20

  function countCollections(): { whileMapping: number; whileUnmapping: number } {
    const { stdout, stderr } = runChild(`
      import { PerformanceObserver } from 'node:perf_hooks'
      const big = ${JSON.stringify(join(folder, 'big'))}
      fs.writeFileSync(big, '')
      const length = ${mappedBytes}
      fs.truncateSync(big, length)
      const file = fs.openSync(big, 'r')
      let major = 0
      const majorKind = 4
      new PerformanceObserver((list) => {
        for (const entry of list.getEntries()) if (entry.detail.kind === majorKind) major++
      }).observe({ entryTypes: ['gc'] })
      const mappings = []
      for (let i = 0; i < 256; i++) {
        mappings.push(native.map(file, 0, length))
        await setImmediate()
      }
      const whileMapping = major
      for (const mapping of mappings) {
        native.unmap(mapping)
        await setImmediate()
      }
      fs.unlinkSync(big)
      console.log(JSON.stringify({ whileMapping, whileUnmapping: major - whileMapping }))`)
    assert.equal(stderr, '')
    return JSON.parse(stdout)
  }

  test('successive mappings of just under 64 MiB trigger almost no garbage collection', () => {
    const segments = 48
    const runs = Array.from({ length: 3 }, () => {
      const { stdout, stderr } = runChild(`
        import { PerformanceObserver } from 'node:perf_hooks'
        const bytes = 2 ** 26 - 2 ** 16
        const path = ${JSON.stringify(join(folder, 'segment'))}
        fs.writeFileSync(path, '')
        fs.truncateSync(path, bytes)
        const file = fs.openSync(path, 'r')
        let major = 0
        const majorKind = 4
        new PerformanceObserver((list) => {
          for (const entry of list.getEntries()) if (entry.detail.kind === majorKind) major++
        }).observe({ entryTypes: ['gc'] })
        const mappings = [native.map(file, 0, bytes), native.map(file, 0, bytes)]
        for (let i = 0; i < ${segments}; i++) {
          mappings.push(native.map(file, 0, bytes))
          native.unmap(mappings.shift())
          for (let turn = 0; turn < 20; turn++) await setImmediate()
        }
        fs.unlinkSync(path)
        console.log(major)`)
      assert.equal(stderr, '')
      return Number(stdout)
    })
    assert.ok(Math.min(...runs) <= segments / 6, `${runs} collections while ${segments} were mapped`)
  })

  test('mapped memory is zeroed, and 32 segments of it trigger almost no garbage collection', () => {
    const { stdout, stderr } = runChild(`
      import { PerformanceObserver } from 'node:perf_hooks'
      let major = 0
      new PerformanceObserver((list) => {
        for (const entry of list.getEntries()) if (entry.detail.kind === 4) major++
      }).observe({ entryTypes: ['gc'] })
      const images = []
      for (let i = 0; i < 32; i++) {
        images.push(new Uint8Array(native.mapMemory(${mappedBytes})))
        if (images[i][${mappedBytes} - 1]++ !== 0) throw new Error('not zeroed')
        await new Promise((resolve) => setTimeout(resolve, 10))
      }
      console.log(major)`)
    assert.equal(stderr, '')
    assert.ok(Number(stdout) <= 6, `${stdout} collections`)
  })

  test('a large store that grows slowly never makes V8 collect its heap in one pause', () => {
    // A failed allocation on a compiler's thread would also start a collection.
    const flags = ['--no-concurrent-sparkplug', '--no-concurrent-recompilation']
    const { stdout, stderr } = runChild(
      `
      import { PerformanceObserver } from 'node:perf_hooks'
      import { setFlagsFromString } from 'node:v8'
      const images = Array.from({ length: 64 }, () => native.mapMemory(${mappedBytes}))
      await new Promise((resolve) => setTimeout(resolve, 2100))
      setFlagsFromString('--trace-gc')
      let hasCollected = false
      new PerformanceObserver((list) => {
        hasCollected ||= list.getEntries().some((entry) => entry.detail.kind === 4)
      }).observe({ entryTypes: ['gc'] })
      for (let i = 0; i < 100 && !hasCollected; i++) {
        images.push(native.mapMemory(${mappedBytes}))
        await new Promise((resolve) => setTimeout(resolve, 10))
      }`,
      flags,
    )
    assert.equal(stderr, '')
    assert.match(/^.*Mark-Compact.*$/m.exec(stdout)![0], /since start of marking/)
  })

  const endings = {
    'by itself': '',
    'by process.exit': 'process.exit(0)',
    'in the middle of collections': 'for (let i = 0; i < 50; i++) { native.map(fd, 0, 1000); gc() }',
    'after unmapping half': 'for (const mapping of mappings.slice(0, 100)) native.unmap(mapping)',
    'with syncs in progress': 'for (let i = 0; i < 20; i++) native.fdatasync(fd); process.exit(0)',
    'with a transferred buffer': 'globalThis.moved = mappings[3].transfer()',
  }
  for (const [name, script] of Object.entries(endings)) {
    test(`a process with live mappings exits cleanly ${name}`, () => {
      const { status, signal, stderr } = runChild(`
        const mappings = []
        for (let i = 0; i < 200; i++) mappings.push(native.map(fd, 0, ${fileBytes}))
        globalThis.mappings = mappings
        ${script}`)
      assert.deepEqual({ status, signal, stderr }, { status: 0, signal: null, stderr: '' })
    })
  }

  test('a mapping cannot be sent to another thread', () => {
    const buffer = addon.map(fd, 0, 1000)
    assert.throws(() => structuredClone(buffer, { transfer: [buffer] }), { name: 'DataCloneError' })
    addon.unmap(buffer)
  })

  test('workers that hold mappings and syncs can be terminated repeatedly', { skip: !isLinux }, async () => {
    const mapped = (): number => fs.readFileSync('/proc/self/maps', 'latin1').split('mapped-file').length - 1
    const script = `
      const { parentPort } = require('node:worker_threads')
      const fs = require('node:fs')
      import(${module}).then(({ native }) => {
        const fd = fs.openSync(${JSON.stringify(path)}, 'r+')
        const bytes = new Uint8Array(4096)
        globalThis.mappings = []
        for (let i = 0; i < 30; i++) globalThis.mappings.push(native.map(fd, 0, ${fileBytes}))
        for (const mapping of globalThis.mappings.slice(0, 5)) native.unmap(mapping)
        for (let i = 0; i < 50; i++) native.map(fd, 0, 1000)
        for (let i = 0; i < 10; i++) {
          native.readNoWait(fd, bytes, 0, 4096, 0)
          native.fdatasync(fd).then(() => native.fdatasync(fd))
        }
        parentPort.postMessage(new Uint8Array(globalThis.mappings[9])[1000])
      })`
    // Map the same file in this thread too. This mapping must survive the workers' exit.
    const own = new Uint8Array(addon.map(fd, 0, fileBytes))
    for (let round = 0; round < 20; round++) {
      const workers = [0, 1].map(() => new Worker(script, { eval: true, execArgv: ['--conditions=orbit-source'] }))
      const answers = await Promise.all(workers.map((worker) => once(worker, 'message')))
      for (const [answer] of answers) assert.equal(answer, contents[1000])
      await Promise.all(workers.map((worker) => worker.terminate()))
    }
    assert.equal(mapped(), 1)
    assert.deepEqual(own, contents)
    addon.unmap(own.buffer)
  })
})
