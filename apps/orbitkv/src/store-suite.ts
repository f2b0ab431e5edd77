/**
 * Helpers for the store's tests: a store on a simulated disk and clock, which is verified at the end of each test. For tests
 * only; not part of the build.
 */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { KiB } from '@orbitkv/base'
import { decodeText } from '@orbitkv/bytes'
import { SimulatedClock, SimulatedDisk, type SimulatedDiskOptions } from '@orbitkv/runtime/simulated'
import { type Bytes, type Entry, type OpenOptions, open, type RangeOptions, type Reader, type Store } from './index.ts'

/** Segments that hold a few dozen writes, so that tests cross segment boundaries. */
export const smallSegments = { segmentBytes: 16 * KiB, zeroAheadBytes: 4 * KiB, reserveBytes: 0 } as const

/** The keyspace of the expiry index, with one entry per live key that has an expiry. */
export const expiryKeyspace = 1

export interface Setup {
  /** The store that is open now. */
  store: Store
  readonly disk: SimulatedDisk
  readonly clock: SimulatedClock
  /** Opens the store again after the test has closed it or simulated a power cut. */
  readonly open: () => Promise<Store>
  /** Closes the store and opens it again. */
  readonly reopen: () => Promise<Store>
}

export interface SetupOptions {
  readonly settings?: OpenOptions
  readonly disk?: SimulatedDiskOptions
}

/**
 * Declares a test that runs with a store in `/store` on a simulated disk and clock. If the store is still open and
 * healthy at the end, its files are checked for corruption. It is then closed.
 */
export function storeTest(
  name: string,
  body: (setup: Setup) => Promise<void> | void,
  options: SetupOptions = {},
): void {
  test(name, async () => {
    const disk = new SimulatedDisk(options.disk)
    const clock = new SimulatedClock()
    const openAgain = async (): Promise<Store> => {
      setup.store = await open('/store', { ...smallSegments, ...options.settings, disk, clock })
      return setup.store
    }
    const setup: Setup = {
      store: await open('/store', { ...smallSegments, ...options.settings, disk, clock }),
      disk,
      clock,
      open: openAgain,
      reopen: async () => {
        await setup.store.close()
        return openAgain()
      },
    }
    let hasPassed = false
    try {
      await body(setup)
      if (isOpen(setup.store)) assert.deepEqual((await setup.store.verify()).faults, [], 'the files verify')
      hasPassed = true
    } finally {
      if (hasPassed) await setup.store.close()
      else {
        // The test failed: close the store without hiding its error. Simulate a power cut first, so that closing does
        // not wait for syncs that the test has blocked.
        disk.crash()
        await Promise.allSettled([setup.store.close()])
      }
    }
  })
}

function isOpen(store: Store): boolean {
  try {
    return store.stats().details.poisoned === ''
  } catch (error) {
    assert.equal((error as { code?: unknown }).code, 'store.closed')
    return false
  }
}

/** Waits one turn of the event loop, so that all pending microtasks run. */
export function turn(): Promise<void> {
  return new Promise((resolve) => setImmediate(resolve))
}

/** The state of a promise after one turn of the event loop. */
export async function stateOf(promise: Promise<unknown>): Promise<'pending' | 'resolved' | 'rejected'> {
  let state: 'pending' | 'resolved' | 'rejected' = 'pending'
  promise.then(
    () => {
      state = 'resolved'
    },
    () => {
      state = 'rejected'
    },
  )
  await turn()
  return state
}

/** Reads a value as text. */
export function read(reader: Reader, key: Bytes): string | undefined {
  const value = reader.get(key)
  return value === undefined ? undefined : decodeText(value)
}

export function keysOf(reader: Reader, options?: RangeOptions): string[] {
  return Array.from(reader.range(options), ({ key }) => decodeText(key))
}

export function entriesOf(reader: Reader, options?: RangeOptions): [string, string][] {
  return Array.from(reader.range(options), ({ key, value }: Entry) => [decodeText(key), decodeText(value)])
}
