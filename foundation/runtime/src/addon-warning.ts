/** Tells the user, once per process, what running without the native addon costs and how to get it. */

import { getEnvironmentData, setEnvironmentData } from 'node:worker_threads'
import { MiB } from '@orbitkv/base'
import { nativeProblem, noExternalBuffers } from '@orbitkv/native'

/**
 * The key of a flag in worker_threads' environment data. Threads that start later inherit it, and do not warn again.
 */
const warnedKey = 'orbitkv: warned about the missing addon'

const loadedBytesQuietMax = 128 * MiB

/** Warns if a large store is held in memory because its disk cannot map files. `bytes` is the size of the store. */
export function noteLoadedStore(bytes: number): void {
  const isRuledOut = nativeProblem === noExternalBuffers
  if (bytes > loadedBytesQuietMax) warnWithoutAddon(isRuledOut ? noExternalBuffers : 'the addon is turned off')
}

export function warnWithoutAddon(reason: string): void {
  if (getEnvironmentData(warnedKey) === true) return
  setEnvironmentData(warnedKey, true)
  process.stderr.write(
    `orbitkv: using the plain JavaScript disk, which is slower and loads the whole store into memory (${reason}). ` +
      'In a bundle, mark orbitkv as external (docs/bundling.md); otherwise it is compiled at the next start once that is corrected. ' +
      'ORBIT_NATIVE=0 turns the addon off and silences this for stores under 128 MiB.\n',
  )
}
