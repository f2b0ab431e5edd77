/** Adds single-key writes to a reader of the latest state, for either the raw keys or one typed keyspace. */

import { checkExpiry, checkInteger, checkNames } from './encoding.ts'
import { clientErrors } from './errors.ts'
import { RemoteReader } from './reader.ts'
import type { Bytes, DeleteOptions, PutOptions } from './types.ts'

export class RemoteWriter extends RemoteReader {
  /** This method is not `async`, because the extra promises would account for much of its cost. */
  put(key: Bytes, value: Bytes, options: PutOptions = {}): Promise<number> {
    try {
      const ifRevision = checkPut(options, this.scope.keyspace && 'a typed put')
      const { ttl, lease } = options
      const { keyspace } = this.scope
      return this.remote.batcher.run({ op: 'put', key, value, keyspace, ttl, lease, ifRevision }, options)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async delete(key: Bytes, options: DeleteOptions = {}): Promise<boolean> {
    const ifRevision = checkDelete(options)
    return this.remote.batcher.run({ op: 'delete', key, keyspace: this.scope.keyspace, ifRevision }, options)
  }
}

/** Checks the options, and returns the revision that they require. */
export function checkPut(options: PutOptions, call: 'put' | 'a typed put' = 'put'): number | undefined {
  checkNames(options, call)
  const { ifAbsent = false, ifRevision = ifAbsent ? 0 : undefined } = options
  if (ifAbsent && ifRevision !== 0) throw clientErrors.bad_argument({ name: 'ifRevision', expected: '0 with ifAbsent' })
  checkExpiry(options)
  checkInteger('ifRevision', ifRevision, 0)
  return ifRevision
}

export function checkDelete(options: DeleteOptions): number | undefined {
  checkNames(options, 'delete')
  checkInteger('ifRevision', options.ifRevision, 0)
  return options.ifRevision
}
