/** The flags of a packed operation. */

export const keysOnly = 1
export const ttl = 2
export const lease = 4
export const ifRevision = 8
export const keyspace = 16
/** These two are of a read. */
export const at = 32
export const takesSnapshot = 64
/** These three are of a put or delete. */
export const indexed = 32
export const keepExpiry = 64
export const idempotencyKey = 128
