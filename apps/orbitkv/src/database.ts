/** `asDatabase`, for a store or a client. */

import type { Client } from '@orbitkv/client'
import type { Store } from './store.ts'

/** Returns its argument. Every store and every client has the types of `Database`. */
export function asDatabase<Handle extends Store | Client>(handle: Handle): Handle {
  return handle
}
