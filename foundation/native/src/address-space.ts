/** The limit on the process's address space. Reading it does not need the addon. */

import { readFileSync } from 'node:fs'

/** Under `ulimit -v`, a reservation that succeeds may leave too little for the heap and for the store's files. */
export function isAddressSpaceLimited(): boolean {
  try {
    return /^Max address space +\d/m.test(readFileSync('/proc/self/limits', 'latin1'))
  } catch {
    // Only Linux has this file.
    return false
  }
}
