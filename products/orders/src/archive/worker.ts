/** The entry point of the archive's thread. Started by thread.ts. */

import { constants, getPriority, setPriority } from 'node:os'
import { parentPort, workerData } from 'node:worker_threads'
import { second } from '@orbitkv/base'
import { Channel, type ChannelMessage } from '@orbitkv/routing'
import { realClock, shrinkHeap, type Timer } from '@orbitkv/runtime'
import type { Backend } from './archive.ts'
import { asArchiveError } from './archiver.ts'
import { openClickHouse } from './clickhouse.ts'
import { openFiles } from './directory.ts'
import { openParquet } from './parquet.ts'
import { unpacked } from './stored-batch.ts'
import type { ArchiveTarget, NumberedRequest } from './thread.ts'

// On Linux, priorities are per thread. When CPU is scarce, trading comes first and the backlog waits on disk.
const { PRIORITY_BELOW_NORMAL } = constants.priority
try {
  if (process.platform === 'linux' && getPriority() < PRIORITY_BELOW_NORMAL) setPriority(PRIORITY_BELOW_NORMAL)
} catch {
  // A sandbox may forbid changing the priority.
}

const port = parentPort!
const calls = new Map<number, AbortController>()
let opened: Promise<Backend> | undefined
let shrinking: Timer | undefined

const channel = new Channel<NumberedRequest, unknown>({
  clock: realClock,
  send: (batch) => port.postMessage(batch),
  serve,
})
port.on('message', (batch: ChannelMessage[]) => channel.receive(batch))

async function serve(request: NumberedRequest): Promise<unknown> {
  if (request.kind === 'abort') return calls.get(request.call)?.abort()
  opened ??= open(workerData)
  const archive = await opened
  const controller = new AbortController()
  calls.set(request.call, controller)
  if (request.kind === 'merge') shrinking?.cancel()
  try {
    return await run(archive, request, controller.signal)
  } catch (error) {
    throw asArchiveError(error)
  } finally {
    calls.delete(request.call)
    if (request.kind === 'merge') shrinkAfterLastMerge()
  }
}

/**
 * A merge holds all rows of a block, which doubles this thread's heap. Look-ups wait while the heap shrinks, so that
 * happens only once after a pass over the instruments.
 */
function shrinkAfterLastMerge(): void {
  shrinking?.cancel()
  shrinking = realClock.after(second, () => void shrinkHeap())
}

function run(archive: Backend, request: NumberedRequest, signal: AbortSignal): unknown {
  switch (request.kind) {
    case 'store':
      return archive.store(request.batches.map(unpacked), signal)
    case 'contains':
      return archive.contains?.(request.batches.map(unpacked), signal)
    case 'findAll':
      return archive.findAll(request.locations, signal)
    case 'merge':
      return archive.mergeBatches?.(request.range, signal)
    case 'holdMs':
      return archive.holdMs?.(signal) ?? 0
    default:
      return undefined
  }
}

async function open(target: ArchiveTarget): Promise<Backend> {
  if (target.kind === 'clickhouse') return openClickHouse(target.options, realClock)
  return openParquet(await openFiles(target.target, target.s3))
}
