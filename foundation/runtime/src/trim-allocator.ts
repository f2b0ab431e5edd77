/**
 * glibc's allocator keeps freed pages inside its heaps, so a process would stay as large as its worst moment, and a
 * longer life brings worse moments. Most of those pages held buffers that waited for a garbage collection.
 */

import { minute } from '@orbitkv/base'
import { native } from '@orbitkv/native'
import type { Clock, Timer } from './clock.ts'
import { every } from './ticker.ts'

/** Returns the allocator's free pages to the system once a minute. It affects the whole process, and needs the addon. */
export function keepAllocatorTrimmed(clock: Clock): Timer {
  return every(clock, minute, () => void native?.trimAllocator().catch(() => {}))
}
