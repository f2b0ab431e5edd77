/**
 * Threads that read from RocksDB, so that the event loop then finds the data in memory. The binding has no asynchronous
 * iterator, and each of its asynchronous lookups occupies one of libuv's four threads.
 *
 * All tables of one thread share the readers. Another reader starts only while all are busy with the disk, and they end with the last table.
 */

import type { Worker } from 'node:worker_threads'
import type { RocksDatabaseOptions } from '@harperfast/rocksdb-js'
import { MiB } from '@orbitkv/base'
import type { TableRange } from '@orbitkv/engine'
import { memoryBytes, startOwnThread } from '@orbitkv/runtime'

/** A reader takes about 15 MiB, so a small container gets few. */
const memoryBytesPerReader = 128 * MiB
const readersMax = 8

export interface Task {
  readonly directory: string
  readonly options: RocksDatabaseOptions
  /** A key or a range. Without one, the reader closes the database. */
  readonly read?: Uint8Array | TableRange
}

export interface Answer {
  /** The bound up to which a range was read, unless that was all of it. */
  readonly reached?: Uint8Array | undefined
  readonly hasReadDisk: boolean
}

/** A directory may be open for writing and, separately, for reading. */
export function idOf({ directory, options }: Task): string {
  return `${options.readOnly === true} ${directory}`
}

const readers = new Set<Reader>()

class Reader {
  /** The ids of the databases that it has open. */
  readonly #databases = new Set<string>()
  /** In the order of the tasks. */
  readonly waiting: ((answer: Answer) => void)[] = []
  hasStarted = false
  hasReadDisk = false
  readonly #worker: Worker

  constructor() {
    this.#worker = startOwnThread(
      new URL(import.meta.url.endsWith('.ts') ? './reader-thread.ts' : './reader-thread.js', import.meta.url),
      { resourceLimits: { maxYoungGenerationSizeMb: 2 } },
      // If a reader fails, the reads that waited for it run on the event loop, and report their own errors.
      () => {
        readers.delete(this)
        while (this.waiting.length > 0) this.#answer({ hasReadDisk: false })
      },
    )
    this.#worker.on('message', (answer: Answer) => this.#answer(answer))
  }

  run(task: Task): Promise<Answer> {
    this.#databases.add(idOf(task))
    this.#worker.ref()
    this.#worker.postMessage(task)
    return new Promise((resolve) => this.waiting.push(resolve))
  }

  async close(task: Task): Promise<void> {
    if (!this.#databases.has(idOf(task))) return
    await this.run(task)
    this.#databases.delete(idOf(task))
    if (this.#databases.size > 0) return
    readers.delete(this)
    await this.#worker.terminate()
  }

  #answer(answer: Answer): void {
    this.hasStarted = true
    this.hasReadDisk = answer.hasReadDisk
    this.waiting.shift()?.(answer)
    if (this.waiting.length === 0) this.#worker.unref()
  }
}

/** Never rejects. */
export function readOnThread(task: Task): Promise<Answer> {
  const [first = startReader(), ...others] = readers
  let reader = first
  for (const other of others) if (other.hasStarted && other.waiting.length < reader.waiting.length) reader = other
  const isBusy = reader.hasReadDisk && reader.waiting.length > 0 && others.every(({ hasStarted }) => hasStarted)
  // A thread takes far longer to start than a read does, so no request waits for a new reader's first task.
  if (isBusy && readers.size < Math.min(readersMax, memoryBytes() / memoryBytesPerReader)) void startReader().run(task)
  return reader.run(task)
}

function startReader(): Reader {
  const reader = new Reader()
  readers.add(reader)
  return reader
}

/** Waits for the reads of a database, and closes it on every reader. */
export async function closeOnThreads(database: Omit<Task, 'read'>): Promise<void> {
  await Promise.all([...readers].map((reader) => reader.close(database)))
}
