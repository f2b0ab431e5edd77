/**
 * Runs an archive in a worker thread, so that decoding, encoding and look-ups take no time from trading.
 *
 * The thread keeps the process alive only while a call is waiting for it. If the thread dies, its calls fail and the
 * next call starts a new one.
 */

import type { Worker } from 'node:worker_threads'
import { type S3Config, s3Config } from '@orbitkv/objects/config'
import { Channel, type ChannelMessage } from '@orbitkv/routing'
import { realClock, realDisk, resolvePath, startOwnThread } from '@orbitkv/runtime'
import { checkOptionNames } from '@orbitkv/store'
import { ordersErrors } from '../errors.ts'
import { checkOrderOptions } from '../options.ts'
import type { Archive, ArchiveBatch, ArchiveLocation, ArchiveRange } from './archive.ts'
import type { ClickHouseOptions } from './clickhouse.ts'
import { joinedLookUps } from './look-ups.ts'
import { consumer, type PackedBatch, packedOf } from './stored-batch.ts'

export type ArchiveTarget =
  | { readonly kind: 'clickhouse'; readonly options: ClickHouseOptions }
  | { readonly kind: 'parquet'; readonly target: string; readonly s3: Partial<S3Config> }

export type ThreadRequest =
  | { readonly kind: 'store' | 'contains'; readonly batches: readonly (PackedBatch | ArchiveBatch)[] }
  | { readonly kind: 'findAll'; readonly locations: readonly ArchiveLocation[] }
  | { readonly kind: 'merge'; readonly range: ArchiveRange }
  | { readonly kind: 'open' | 'holdMs' | 'abort' }

/** An `abort` request carries the number of the call to abort. */
export type NumberedRequest = ThreadRequest & { readonly call: number }

/**
 * Limits on the orders and executions in one `store` call (`round`) and in one batch. ClickHouse gets one insert a
 * second, so its calls are large. Parquet batches are small, because a look-up reads a whole batch.
 */
const sizesMax = { clickhouse: { round: 200_000, batch: 200_000 }, parquet: { round: 40_000, batch: 5000 } }

/** Opens a ClickHouse archive without connecting yet. Fails with `orders.bad_config` or `orders.package_missing`. */
export function clickHouseArchive(options: ClickHouseOptions): Promise<Archive> {
  checkOrderOptions(options, 'clickHouseArchive')
  const { url, database, table, username, password, holdMs } = options
  return openInThread({ kind: 'clickhouse', options: { url, database, table, username, password, holdMs } })
}

/**
 * Opens an archive of Parquet files in a directory or under `s3://BUCKET/PREFIX`. Fails with `orders.package_missing`.
 */
export function parquetArchiveAt(target: string, s3: Partial<S3Config> = {}): Promise<Archive> {
  checkOptionNames(s3, Object.keys(s3Config.settings), 'parquetArchive')
  return openInThread({ kind: 'parquet', target: resolvePath(realDisk(), target), s3 })
}

async function openInThread(target: ArchiveTarget): Promise<Archive> {
  const thread = new ArchiveThread(target)
  try {
    await thread.call({ kind: 'open' })
  } catch (error) {
    await thread.close()
    throw error
  }
  return {
    store: consumer((batches, signal) => thread.call({ kind: 'store', batches: batches.map(packedOf) }, signal)),
    contains: consumer((batches, signal) => thread.call({ kind: 'contains', batches: batches.map(packedOf) }, signal)),
    holdMs: (signal) => thread.call({ kind: 'holdMs' }, signal),
    find: joinedLookUps((locations, signal) => thread.call({ kind: 'findAll', locations }, signal), realClock),
    ...(target.kind === 'parquet' && {
      mergeBatches: (range, signal) => thread.call({ kind: 'merge', range }, signal),
    }),
    sizesMax: sizesMax[target.kind],
    close: () => thread.close(),
  }
}

/** Returns a message's transfer list: the buffers that can move to the worker thread without being copied. */
function buffersOf([kind, , body]: ChannelMessage): ArrayBuffer[] {
  const request = body as ThreadRequest
  if (kind !== 'request' || !('batches' in request)) return []
  return request.batches.flatMap((batch) =>
    'chunks' in batch && batch.isTransferable ? batch.chunks.map(({ buffer }) => buffer) : [],
  )
}

class ArchiveThread {
  readonly #target: ArchiveTarget
  #running: { worker: Worker; channel: Channel<NumberedRequest, unknown> } | undefined
  #callCount = 0
  #waitingCount = 0
  #isClosed = false

  constructor(target: ArchiveTarget) {
    this.#target = target
  }

  async call<Value>(request: ThreadRequest, signal?: AbortSignal): Promise<Value> {
    if (this.#isClosed) throw ordersErrors.archive_unavailable({ reason: 'it is closed' })
    signal?.throwIfAborted()
    this.#running ??= this.#start()
    const { worker, channel } = this.#running
    const call = ++this.#callCount
    const abort = (): void => void channel.call({ kind: 'abort', call }).catch(() => {})
    signal?.addEventListener('abort', abort)
    this.#waitingCount++
    worker.ref()
    try {
      return (await channel.call({ ...request, call })) as Value
    } finally {
      signal?.removeEventListener('abort', abort)
      if (--this.#waitingCount === 0 && !this.#isClosed) worker.unref()
    }
  }

  /** Stops the thread at once. An interrupted batch is sent again later, as after a crash. */
  async close(): Promise<void> {
    this.#isClosed = true
    await this.#running?.worker.terminate()
  }

  #start(): { worker: Worker; channel: Channel<NumberedRequest, unknown> } {
    const worker = startOwnThread(
      new URL(import.meta.url.endsWith('.ts') ? './worker.ts' : './worker.js', import.meta.url),
      // The native addon opens and closes file descriptors without going through Node.
      { workerData: this.#target, trackUnmanagedFds: false },
      (cause) => {
        this.#running = undefined
        channel.close(this.#isClosed ? 'its thread has ended' : `its thread failed: ${cause.message}`)
      },
    )
    const channel = new Channel<NumberedRequest, unknown>({
      clock: realClock,
      send: (batch) => worker.postMessage(batch, batch.flatMap(buffersOf)),
      serve: () => undefined,
    })
    worker.on('message', (batch: ChannelMessage[]) => channel.receive(batch))
    return { worker, channel }
  }
}
