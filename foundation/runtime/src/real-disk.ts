/**
 * The real disk: on the native addon where it loads, in plain JavaScript where it does not. `apps` and the embedded
 * package make one; everything below is handed it as a Disk.
 */

import { native, nativeProblem, switchedOff } from '@orbitkv/native'
import { warnWithoutAddon } from './addon-warning.ts'
import type { Disk } from './disk.ts'
import { diskErrors } from './errors.ts'
import { JavaScriptDisk } from './javascript-disk.ts'
import { NativeDisk } from './native-disk.ts'

/**
 * `native`: true demands the addon (`disk.failed` where it does not load), false does without. By default the addon is
 * used if it loads; if not, that is said once a process on stderr, unless it was switched off by ORBIT_NATIVE=0.
 */
export function realDisk(options: { native?: boolean } = {}): Disk {
  if (options.native === false) return new JavaScriptDisk()
  if (native !== undefined) return new NativeDisk(native)
  const reason = nativeProblem ?? 'unknown'
  if (options.native === true) {
    throw diskErrors.failed({ operation: 'loading', path: 'the native addon', reason })
  }
  if (reason !== switchedOff) warnWithoutAddon(reason)
  return new JavaScriptDisk()
}
