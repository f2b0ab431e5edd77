/** The options of the embedded store's writes. They are apart from options.ts, which browser bundles include. */

import { storeErrors } from './errors.ts'

/** The options that each kind of write takes. */
export const writeOptionNames = {
  commit: ['durability'],
  delete: ['durability', 'ifRevision', 'ifAbsent'],
  put: ['durability', 'ttl', 'lease', 'ifRevision', 'ifAbsent'],
  typedPut: ['durability', 'ttl', 'lease', 'ifRevision', 'ifAbsent', 'keepExpiry'],
  merge: ['durability', 'ttl', 'lease', 'ifRevision'],
  transact: ['durability', 'attempts', 'readOnly', 'signal'],
} as const

/** The lease id in a put's options, or 0 for none. The lease's existence is checked when the put is appended. */
export function leaseOf({ lease = 0 }: { readonly lease?: number }): number {
  if (Number.isSafeInteger(lease) && lease >= 0) return lease
  throw storeErrors.no_such_lease({ id: lease })
}
