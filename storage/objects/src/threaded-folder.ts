/**
 * A folder of objects (folder.ts) whose calls run on another thread (folder-thread.ts). On a hung network volume even a
 * look-up or a `close` blocks, so a store that serves requests makes none of them itself. All folders share one thread.
 */

import { resolve } from 'node:path'
import type { Worker } from 'node:worker_threads'
import { MiB, OrbitError, second } from '@orbitkv/base'
import { discardPages } from '@orbitkv/bytes'
import { realClock, startOwnThread, type Timer, UpkeepJob, upkeepPieceBytes } from '@orbitkv/runtime'
import type { Call, Place, Reply } from './folder-thread.ts'
import type { ListOptions, ObjectInfo, ObjectStore, PutOptions } from './types.ts'

const idleMsMax = 120 * second
const pending = new Map<number, PromiseWithResolvers<unknown>>()
let thread: Worker | undefined
let idleTimer: Timer | undefined
let lastId = 0

/** Bodies of these sizes reach the thread in shared buffers that are used again, because touching fresh memory is slow. */
const shared = { bytesMin: 1 * MiB, bytesMax: 17 * MiB, idleMs: 2 * second }
const spareBuffers: Uint8Array[] = []
let spareTimer: Timer | undefined

export class ThreadedFolder implements ObjectStore {
  readonly where: string
  readonly isFolder = true
  readonly #place: Place

  private constructor(place: Place, name: string) {
    this.#place = place
    this.where = `the folder ${name}`
  }

  /** Resolves to undefined if the thread cannot start, as in a bundle that lacks its file. */
  static async open(target: string): Promise<ThreadedFolder | undefined> {
    const place = { owner: ++lastId, path: resolve(target) }
    try {
      return new ThreadedFolder({ ...place, path: await call(place, ['open']) }, target)
    } catch (error) {
      if (error instanceof OrbitError) throw error
      return undefined
    }
  }

  /** A subfolder with a lock of its own. It needs no `close`. */
  at(directory: string): ThreadedFolder {
    const name = `${this.where.slice('the folder '.length)}/${directory}`
    return new ThreadedFolder({ ...this.#place, path: `${this.#place.path}/${directory}` }, name)
  }

  async put(key: string, body: Uint8Array, options: PutOptions = {}): Promise<void> {
    const { ifAbsent = false, signal, upkeep = UpkeepJob.urgent(realClock) } = options
    const isShared = body.length >= shared.bytesMin && body.length <= shared.bytesMax
    const buffer = isShared ? (spareBuffers.pop() ?? new Uint8Array(new SharedArrayBuffer(shared.bytesMax))) : undefined
    const copy = buffer?.subarray(0, body.length) ?? new Uint8Array(body.length)
    await upkeep.inPieces(body.length, (start, end) => copy.set(body.subarray(start, end), start))
    const isPaced = upkeep.pieceBytes === upkeepPieceBytes
    await call(this.#place, ['put', key, copy, { ifAbsent, isPaced }], signal).finally(
      () => buffer && keepSpare(buffer),
    )
  }

  get(key: string): Promise<Uint8Array> {
    return call(this.#place, ['get', key])
  }

  getRange(key: string, start: number, end: number): Promise<Uint8Array> {
    return call(this.#place, ['getRange', key, start, end])
  }

  head(key: string): Promise<ObjectInfo | undefined> {
    return call(this.#place, ['head', key])
  }

  async *list(prefix: string, { shallow = false, signal, sizes }: ListOptions = {}): AsyncIterable<string> {
    type Listed = { keys: string[]; sizes?: Map<string, number> }
    const listed = await call<Listed>(this.#place, ['list', prefix, shallow, sizes !== undefined], signal)
    for (const [key, bytes] of listed.sizes ?? []) sizes?.set(key, bytes)
    yield* listed.keys
  }

  delete(key: string): Promise<void> {
    return call(this.#place, ['delete', key])
  }

  sweep(folder: string): Promise<number> {
    return call(this.#place, ['sweep', folder])
  }

  close(): void {
    thread?.postMessage({ closed: this.#place.owner })
  }
}

function keepSpare(buffer: Uint8Array): void {
  spareBuffers.push(buffer)
  spareTimer?.cancel()
  spareTimer = realClock.after(shared.idleMs, () => spareBuffers.forEach(discardPages))
}

async function call<Result>(place: Place, request: Call, signal?: AbortSignal): Promise<Result> {
  const id = ++lastId
  const reply = Promise.withResolvers<unknown>()
  const abort = (): void => thread?.postMessage({ aborted: id })
  thread ??= startThread()
  thread.postMessage(
    { id, place, request, isAborted: signal?.aborted },
    request[0] === 'put' && !(request[2].buffer instanceof SharedArrayBuffer) ? [request[2].buffer] : [],
  )
  thread.ref()
  idleTimer?.cancel()
  pending.set(id, reply)
  signal?.addEventListener('abort', abort)
  try {
    return (await reply.promise) as Result
  } finally {
    signal?.removeEventListener('abort', abort)
    pending.delete(id)
    if (pending.size === 0) {
      thread?.unref()
      idleTimer = realClock.after(idleMsMax, endThread)
    }
  }
}

function startThread(): Worker {
  const file = import.meta.url.endsWith('.ts') ? './folder-thread.ts' : './folder-thread.js'
  const options = { resourceLimits: { maxYoungGenerationSizeMb: 2 } }
  const started: Worker = startOwnThread(new URL(file, import.meta.url), options, (cause) => {
    // An idle thread that was ended may already have a successor.
    if (thread !== started) return
    endThread()
    for (const { reject } of pending.values()) reject(cause)
  })
  return started.on('message', ({ id, result, error }: Reply) => {
    if (error === undefined) return pending.get(id)?.resolve(result)
    const { code, retry, message, details } = error
    const coded = retry && Object.assign(new OrbitError(code, { retry, text: message }, details), { message })
    pending.get(id)?.reject(coded || new Error(message))
  })
}

function endThread(): void {
  void thread?.terminate()
  thread = undefined
  spareBuffers.length = 0
}
