/**
 * Limits the size of V8's young generation. Under steady HTTP/2 traffic it otherwise reaches 128 MiB, and as much
 * memory again is held by dead buffers until the next collection.
 *
 * V8 reads the size limit only at startup, but reads the growth factor each time the generation grows. The factor
 * applies to every thread.
 */

import { getHeapSpaceStatistics, setFlagsFromString } from 'node:v8'
import { MiB } from '@orbitkv/base'
import type { Clock } from '@orbitkv/runtime'

/** The limit for both semi-spaces together. */
const bytesMax = 16 * MiB
const checkMs = 100

/** Applies the limit until the signal is aborted. Does nothing if Node was given a semi-space size or growth factor. */
export function limitYoungGeneration(clock: Clock, signal: AbortSignal): void {
  if (/semi.space/.test([...process.execArgv, process.env.NODE_OPTIONS].join())) return
  let factor = 2
  function check(): void {
    const young = getHeapSpaceStatistics().find(({ space_name }) => space_name === 'new_space')
    // A growth factor of 1 stops growth. Restore it below the limit, since the young generation shrinks while the
    // server is idle and must be able to grow back.
    const wanted = signal.aborted || (young?.space_size ?? 0) < bytesMax ? 2 : 1
    if (wanted !== factor) setFlagsFromString(`--semi-space-growth-factor=${wanted}`)
    factor = wanted
    if (!signal.aborted) clock.after(checkMs, check)
  }
  check()
}
