/** Stores on the real disk whose data is in no cache, and counts of who reads it. */

import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { mock } from 'node:test'
import { hour, KiB, Random } from '@orbitkv/base'
import { Segment } from '@orbitkv/log'
import { type Clock, realClock, realDisk, threadDiskReads } from '@orbitkv/runtime'
import type { Store } from '@orbitkv/store'
import { type Backend, open } from 'orbitkv'

/** Set by `test:backends`. */
export const isMatrix: boolean = process.env['TEST_MATRIX'] === '1'
/** RocksDB's reader threads each load the source anew, which takes too long for `test:system`. */
export const backends: readonly Backend[] = ['mmap', 'lsm_tree', 'btree', ...(isMatrix ? (['rocksdb'] as const) : [])]

/** The `skip` option of a test that counts reads. */
export const cannotCount: string | false =
  (process.platform !== 'linux' || realDisk().kind !== 'native') && 'counting disk reads needs Linux and the addon'

/** What an append may read of its last page and of the file system's own blocks. */
const incidentalBytes = 16 * KiB
const triesMax = 3
const random = new Random(1)

/** Text that does not compress. */
export function noise(bytes: number): string {
  return Buffer.from(random.bytes(bytes)).toString('base64').slice(0, bytes)
}

/** Puts off a store's periodic upkeep, whose reads would be counted with those of an operation. */
const clock: Clock = { ...realClock, after: (ms, ...rest) => realClock.after(ms < 100 ? ms : hour, ...rest) }

/** Small segments, of which only the newest stays in memory. */
export async function openStore(path: string, backend: Backend): Promise<Store> {
  const settings = { segmentBytes: 128 * KiB, zeroAheadBytes: 16 * KiB, reserveBytes: 0, imageBytesMax: 0 }
  return (await open(path, { ...settings, backend, clock, durability: 'none' })) as unknown as Store
}

/** Pushes what a store holds out of its newest segment, and closes it. */
export async function closeFilled(store: Store): Promise<void> {
  for (let index = 0; index < 6; index++) await store.put(`~filler${index}`, noise(48 * KiB))
  await store.close()
}

const mapFile = mock.method(Segment.prototype, 'mapFile')

/** Takes a folder's files out of the page cache, including the pages that the log engine has mapped since the last call. */
export async function evictFiles(folder: string): Promise<void> {
  for (const { this: segment } of mapFile.mock.calls as { this: Segment }[]) {
    if (segment.mapping !== undefined && segment.bytes.length > 0) segment.mapping.advise('page-out')
  }
  mapFile.mock.resetCalls()
  for (const entry of readdirSync(folder, { recursive: true, withFileTypes: true })) {
    // Closing any descriptor of a lock file would release its lock.
    if (!entry.isFile() || /lock/i.test(entry.name)) continue
    const file = realDisk().open(join(entry.parentPath, entry.name), 'read')
    await file.sync()
    await file.dropCached(0, file.size())
    file.close()
  }
}

/** The bytes that this thread, and all others of the process, read from disk while `run` ran. */
export async function countReads(run: () => unknown): Promise<{ loopBytes: number; otherBytes: number }> {
  const processBytes = (): number => Number(/^read_bytes: (\d+)/m.exec(readFileSync('/proc/self/io', 'utf8'))?.[1])
  const [loopBefore, processBefore] = [threadDiskReads().bytes, processBytes()]
  await run()
  const loopBytes = threadDiskReads().bytes - loopBefore
  return { loopBytes, otherBytes: processBytes() - processBefore - loopBytes }
}

/** Asserts that `run` needs the disk, and that the event loop leaves the reading to other threads. */
export async function assertLoadsOffLoop(name: string, run: () => unknown): Promise<void> {
  const { loopBytes, otherBytes } = await countReads(run)
  assertCount(
    loopBytes <= incidentalBytes,
    `${name}: the loop read ${loopBytes} bytes, and other threads ${otherBytes}`,
  )
  assertCount(otherBytes > incidentalBytes, `${name}: the data was not cold: ${otherBytes} bytes were read`)
}

/**
 * Repeats a check whose counts are off. They include what the system does meanwhile, such as reading back evicted pages of the
 * program itself, whereas a read that the product blocks on recurs in every try.
 */
export async function despiteStrayReads(check: () => Promise<void>): Promise<void> {
  for (let tries = 1; ; tries++) {
    try {
      return await check()
    } catch (error) {
      if (!(error instanceof CountMismatch) || tries === triesMax) throw error
    }
  }
}

class CountMismatch extends Error {}

/** Asserts something about the counts of reads. */
export function assertCount(isExpected: boolean, message: string): void {
  if (!isExpected) throw new CountMismatch(message)
}
