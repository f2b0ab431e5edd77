/**
 * Creates the real disk: on the native addon if it loads, otherwise in plain JavaScript. Only `apps` and the embedded
 * package create one; lower layers receive it as a `Disk`.
 */

import { native, nativeProblem, noExternalBuffers, switchedOff } from '@orbitkv/native'
import { warnWithoutAddon } from './addon-warning.ts'
import type { Disk } from './disk.ts'
import { diskErrors } from './errors.ts'
import { JavaScriptDisk } from './javascript-disk.ts'
import { NativeDisk } from './native-disk.ts'
import { threadedDisk } from './write-threads.ts'

/**
 * Creates the disk. `native: true` requires the addon (`disk.failed` if it does not load) and `native: false` disables
 * it. By default the addon is used if it loads. If it does not, a warning goes to stderr once per process, unless
 * ORBIT_NATIVE=0 is set or the runtime rules the addon out. `queuesWrites` asks for write-threads.ts, which needs the addon and
 * Linux.
 */
export function realDisk(options: { native?: boolean; queuesWrites?: boolean } = {}): Disk {
  if (options.native === false) return new JavaScriptDisk()
  if (native !== undefined) return (options.queuesWrites === true && threadedDisk(native)) || new NativeDisk(native)
  const reason = nativeProblem ?? 'unknown'
  if (options.native === true) {
    throw diskErrors.failed({ operation: 'loading', path: 'the native addon', reason })
  }
  if (reason !== switchedOff && reason !== noExternalBuffers) warnWithoutAddon(reason)
  return new JavaScriptDisk()
}
