/** Which requests a shard refuses while it lacks copies. Losing a new token or the renewal of a lease loses no data. */

import { changesIndexes } from './indexes/build.ts'
import type { KvRequest } from './messages.ts'

export function isWrite(request: KvRequest): boolean {
  switch (request.kind) {
    case 'write':
      // A transaction that only reads ends with a write of nothing.
      return request.mutations.length > 0
    case 'writes':
      return true
    case 'batch':
      return request.requests.some(isWrite)
    case 'lease':
      return request.action === 'grant' || request.action === 'revoke'
    case 'token':
      return request.action === 'delete'
    case 'keyspace':
      return changesIndexes(request)
    default:
      return false
  }
}
