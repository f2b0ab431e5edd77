/** The thread that runs the calls of threaded-folder.ts. */

import { Readable } from 'node:stream'
import { parentPort } from 'node:worker_threads'
import type { OrbitError } from '@orbitkv/base'
import { freeBuffer } from '@orbitkv/bytes'
import { realClock, realDisk, realRandomUint32, resolvePath, UpkeepJob } from '@orbitkv/runtime'
import { assertNoStore, FolderObjects } from './folder.ts'

/** `owner` is the same for an opened folder and its subfolders. */
export interface Place {
  readonly owner: number
  readonly path: string
}

export type Call =
  | readonly ['open']
  | readonly ['put', key: string, body: Uint8Array, { ifAbsent: boolean; isPaced: boolean }]
  | readonly ['get' | 'head' | 'delete' | 'sweep', key: string]
  | readonly ['getRange', key: string, start: number, end: number]
  | readonly ['list', prefix: string, shallow: boolean, wantsSizes: boolean]

export interface Reply {
  readonly id: number
  readonly result?: unknown
  readonly error?: Pick<OrbitError, 'code' | 'retry' | 'message' | 'details'>
}

type Message =
  | { id: number; place: Place; request: Call; isAborted?: boolean }
  | { aborted: number }
  | { closed: number }

const options = { disk: realDisk(), clock: realClock, randomUint32: realRandomUint32, recreatesFolders: true }
const foldersByOwner = new Map<number, Map<string, FolderObjects>>()
const running = new Map<number, AbortController>()

parentPort?.on('message', async (message: Message) => {
  if ('aborted' in message) return running.get(message.aborted)?.abort()
  if ('closed' in message) return void foldersByOwner.delete(message.closed)
  const { id, place, request, isAborted } = message
  const stop = new AbortController()
  if (isAborted) stop.abort()
  running.set(id, stop)
  try {
    const result = await run(place, request, stop.signal)
    parentPort?.postMessage({ id, result }, result instanceof Uint8Array ? [result.buffer as ArrayBuffer] : [])
  } catch (error) {
    const { code, retry, message, details } = error as OrbitError
    parentPort?.postMessage({ id, error: { code, retry, message, details } } satisfies Reply)
  }
  running.delete(id)
})

function run({ owner, path }: Place, request: Call, signal: AbortSignal): unknown {
  if (request[0] === 'open') {
    assertNoStore(options.disk, path)
    return resolvePath(options.disk, path)
  }
  const folders = foldersByOwner.get(owner) ?? new Map<string, FolderObjects>()
  const folder = folders.get(path) ?? new FolderObjects(path, options)
  foldersByOwner.set(owner, folders.set(path, folder))
  switch (request[0]) {
    case 'put': {
      const [, key, body, { ifAbsent, isPaced }] = request
      const upkeep = new UpkeepJob(realClock, { share: () => (isPaced ? 1 / 2 : 1), signal })
      return folder.put(key, body, { ifAbsent, upkeep, signal }).finally(() => {
        if (!(body.buffer instanceof SharedArrayBuffer)) freeBuffer(body as Uint8Array<ArrayBuffer>)
      })
    }
    case 'getRange':
      return folder.getRange(request[1], request[2], request[3])
    case 'list': {
      const sizes = request[3] ? new Map<string, number>() : undefined
      const listed = Readable.from(folder.list(request[1], { shallow: request[2], signal, sizes })).toArray()
      return listed.then((keys) => ({ keys, sizes }))
    }
    default:
      return folder[request[0]](request[1])
  }
}
