/** One application goes through each tool on each backend. Afterwards its own calls must return what its model says. */

import assert from 'node:assert/strict'
import { spawnSync } from 'node:child_process'
import { cpSync, globSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { describe, test } from 'node:test'
import { KiB, MiB, Random } from '@orbitkv/base'
import { runInProcess } from '@orbitkv/node/in-process'
import { type Backend, convert, open, type RepairReport, repairStore, restore, verifyStore } from 'orbitkv'
import { orbitOk } from '../support/orbit.ts'
import {
  type Application,
  assertExpires,
  assertServes,
  createApplication,
  keyspacesOf,
  settings,
  stateOf,
} from './application.ts'
import { isWholeMatrix, matrixOnly, newDirectory } from './backends.ts'

const backends = ['mmap', 'lsm_tree', 'rocksdb', 'btree'] as const
const noMounts = spawnSync('unshare', ['-m', 'true']).status !== 0 && 'mounting needs root'
const noStrace = spawnSync('strace', ['-V']).status !== 0 && 'strace is not installed'

function copyOf(path: string): string {
  const copy = newDirectory()
  cpSync(path, copy, { recursive: true })
  return copy
}

const filesIn = (path: string): string[] => globSync(`${path}/**`).filter((file) => statSync(file).isFile())

async function assertWhole(path: string, application: Application): Promise<void> {
  const store = await open(path, settings)
  await assertServes(store, application)
  await store.leases.revoke(application.lease)
  assert.equal(store.has('lock'), false)
  await store.close()
  await assertExpires(path)
}

async function assertRestores(target: string, application: Application): Promise<void> {
  const path = newDirectory()
  await restore(target, path)
  await assertWhole(path, application)
}

/** Whether the report names a key of the application, or a part of the log, whose keys it cannot know. */
function isNamed({ lost, keyspacesRenamed = [] }: RepairReport, key: string): boolean {
  const bytes = Buffer.from(key)
  const isAround = ({ after, before }: NonNullable<RepairReport['lost'][number]['keys']>): boolean => {
    // A range that runs from one keyspace into the next may have its bounds in either order.
    const isAfter = after === undefined || bytes.compare(after) >= 0
    const isBefore = before === undefined || bytes.compare(before) <= 0
    return (isAfter && isBefore) || ((isAfter || isBefore) && !/^[us]\d+,[us]\d+$/.test(textOf(after, before)))
  }
  return keyspacesRenamed.length > 0 || lost.some(({ keys }) => keys === undefined || isAround(keys))
}

const textOf = (...keys: (Uint8Array | undefined)[]): string => keys.map((key) => Buffer.from(key ?? [])).join()

async function assertRepaired(path: string, report: RepairReport, application: Application): Promise<void> {
  const store = await open(path, settings)
  const state = stateOf(store)
  for (const kind of ['users', 'sessions'] as const) {
    for (const key of new Set([...state[kind].keys(), ...application[kind].keys()]))
      if (!isNamed(report, key)) assert.deepEqual(state[kind].get(key), application[kind].get(key), key)
  }
  await assertServes(store, state)
  if (await store.leases.revoke(application.lease).catch(() => false)) assert.equal(store.has('lock'), false)
  await store.close()
  await assertExpires(path)
}

/** Offsets across a file, which in the whole matrix fall into each record. A table's checksums cover blocks, so one offset in each is enough. */
function offsetsIn(file: string, bytes: Buffer, backend: Backend): number[] {
  if (!/\.(log|sorted|sst|mdb)$/.test(file)) return []
  const isTable = /\.(sst|mdb)$/.test(file)
  const step = isTable ? 4 * KiB : isWholeMatrix ? 48 : backend === 'mmap' ? 200 : 4 * KiB
  const end = bytes.findLastIndex((byte) => byte !== 0)
  return Array.from({ length: Math.ceil(end / step) }, (_, index) => index * step + 20).filter((at) => at < end)
}

for (const backend of backends) {
  describe(backend, () => {
    const created = createApplication(backend, 6)
    const skip = backend !== 'mmap' && backend !== 'btree' && matrixOnly

    test('verification, a backup, a compaction and a conversion keep the application whole', async () => {
      const application = await created
      const path = copyOf(application.path)
      const names = filesIn(path)
      assert.deepEqual((await verifyStore(path, settings)).faults, [])
      assert.equal((await repairStore(path, { target: newDirectory() })).isWritten, false)
      assert.deepEqual(filesIn(path), names, 'a tool that only reads leaves nothing behind')
      const target = newDirectory()
      const store = await open(path, settings)
      await store.backup(target)
      await store.compact()
      await store.close()
      await assertRestores(target, application)
      await convert(path, { backend: backends[(backends.indexOf(backend) + 1) % backends.length] })
      await assertWhole(path, application)
    })

    test('after damage to any record, a repair keeps all that it does not name, by key and by index', {
      skip,
    }, async () => {
      const application = backend === 'mmap' ? await created : await createApplication(backend, 30)
      let lossCount = 0
      for (const file of filesIn(application.path)) {
        const bytes = readFileSync(file)
        for (const offset of offsetsIn(file, bytes, backend)) {
          const path = copyOf(application.path)
          writeFileSync(file.replace(application.path, path), bytes.with(offset, bytes[offset] ^ 0x55))
          const target = newDirectory()
          const report = await repairStore(path, { target, config: { reserveBytes: 0, zeroAheadBytes: 4 * KiB } })
          lossCount += Number(report.lost.length > 0)
          if (!report.isWritten) continue
          await assertRepaired(target, report, application).catch((cause) => {
            throw new Error(`after damage at byte ${offset} of ${file}`, { cause })
          })
        }
      }
      assert.ok(lossCount > 0)
    })

    test('a backup and a repair work on a read-only disk', { skip: noMounts || skip }, async () => {
      const application = await created
      const readOnly = (path: string) => ({
        wrapper: ['unshare', '-m', 'sh', '-c', 'mount --bind -o ro "$0" "$0" && exec "$@"', path],
      })
      // The files of an open store are those that a failing disk leaves: the table lacks the end of the log.
      const store = await open(copyOf(application.path), { ...settings, durability: 'always' })
      const user = { email: 'late@example.com', tags: [] }
      await keyspacesOf(store).users.put('late', user)
      const path = copyOf(store.path)
      await store.close()
      const expected = { ...application, users: new Map(application.users).set('late', user) }
      const target = newDirectory()
      await orbitOk(['backup', '--data', path, '--to', target], readOnly(path))
      await assertRestores(target, expected)
      writeFileSync(`${path}/orbit.json`, 'damaged')
      const repaired = newDirectory()
      await orbitOk(['repair', '--data', path, '--to', repaired], readOnly(path))
      await assertWhole(repaired, expected)
    })

    test('deleting keys frees the quota', { skip: backend !== 'btree' && matrixOnly }, async () => {
      const store = await open(newDirectory(), { backend, storedBytesMax: 16 * MiB, durability: 'none' })
      const random = new Random(1)
      const put = (id: number) => store.put(`key${id}`, random.bytes(64 * KiB)).catch(({ code }) => code)
      let count = 0
      // Compaction moves the keys from the log into the table, until the table itself fills the quota.
      for (let before = -1; count > before; await store.compact()) {
        for (before = count; typeof (await put(count)) === 'number'; ) count++
      }
      assert.equal(await put(count), 'engine.store_full')
      for (let id = 0; id < count; id++) await store.delete(`key${id}`)
      await store.compact()
      for (let id = 0; id < 32; id++) assert.equal(typeof (await put(id)), 'number')
      await store.close()
    })
  })
}

test('an export and an import of each keyspace keep its records, and the program builds its indexes', async () => {
  const application = await createApplication('btree', 6)
  const path = newDirectory()
  for (const keyspace of ['users', 'sessions']) {
    const file = `${newDirectory()}.ndjson`
    for (const args of [
      ['export', file, '--data', application.path],
      ['import', file, '--data', path, '--key-codec', 'utf8'],
    ]) {
      const { code, stderr } = await runInProcess([...args, '--keyspace', keyspace], { folder: '/' })
      assert.equal(code, 0, stderr)
    }
  }
  const store = await open(path)
  await assertServes(store, application)
  await store.close()
  await assertExpires(path)
})

test('rocksdb is backed up on a file system without hard links', { skip: noStrace }, async () => {
  const application = await createApplication('rocksdb', 6)
  const target = newDirectory()
  const refusal = ['--seccomp-bpf', '-e', 'trace=link,linkat', '-e', 'inject=link,linkat:error=EPERM']
  const wrapper = ['strace', '-f', '-o', newDirectory(), ...refusal]
  await orbitOk(['backup', '--data', application.path, '--to', target], { wrapper })
  assert.deepEqual(globSync(`${application.path}/table/checkpoint*`), [])
  await assertRestores(target, application)
})
