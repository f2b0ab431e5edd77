/** The writes of a typed keyspace inside a transaction. */

import { indexErrors, lifetimeOfMerge, merged, sumOf } from '@orbitkv/store/typed-queries'
import { checkOptionNames, optionNames } from '@orbitkv/store/typed-rules'
import { bytesFrom, toBytes } from '../encoding.ts'
import type { RemoteKeyspace } from '../keyspace.ts'
import type { KeyspaceTransaction } from '../keyspace-types.ts'
import type { Bytes, ExpiryOptions } from '../types.ts'
import { asServerError } from './remote-indexes.ts'
import { nameOf, type RemoteTransaction } from './transaction.ts'

export type TypedWrites<Key, Value> = Pick<KeyspaceTransaction<Key, Value>, 'put' | 'delete' | 'merge' | 'increment'>

export function writesIn<Key, Value>(
  handle: RemoteKeyspace<Key, Value>,
  raw: RemoteTransaction,
): TypedWrites<Key, Value> {
  const { codecs, name } = handle
  const { checks, reads, options: call } = raw.execution
  function dependOn(check: Promise<void>): void {
    // The transaction reports it, unless its function fails first.
    check.catch(() => {})
    checks.add(check)
  }
  function put(key: Bytes, value: Bytes, options: ExpiryOptions | undefined): void {
    raw.put(key, value, options)
    const checking = handle.codecChecked(key, call)
    if (checking !== undefined) dependOn(checking)
  }
  const merge: TypedWrites<Key, Value>['merge'] = async (key, change, options = {}) => {
    checkOptionNames(options, optionNames.expiry, 'a merge in a transaction')
    const bytes = bytesFrom(toBytes(codecs.key.encode(key), 'key'))
    const [stored] = await reads.track(Promise.all([raw.getEntry(bytes), handle.codecChecked(bytes, call)]))
    // Another call may have written the key meanwhile.
    const entry = raw.writes.has(nameOf(bytes)) ? raw.ownEntry(nameOf(bytes)) : stored
    const value = merged(
      change,
      () => entry && handle.decodeValue(key, bytesFrom(entry.value)),
      codecs.schema,
      name,
      key,
    )
    if (value === undefined) raw.delete(bytes)
    else put(bytes, handle.encodeValue(key, value), lifetimeOfMerge(options))
    return value
  }
  return {
    put(key, value, options = {}) {
      checkOptionNames(options, [...optionNames.typedExpiry, 'ifAbsent'], 'a put in a transaction')
      const { ifAbsent, ...lifetime } = Object(options)
      const encoded = handle.encode(key, value)
      if (ifAbsent) {
        const check = raw.getEntry(encoded[0]).then((found) => {
          if (found) throw asServerError(412, indexErrors.conflict({ found: found.revision, expected: 0 }))
        })
        dependOn(check)
      }
      put(...encoded, ifAbsent === undefined ? options : lifetime)
    },
    delete: (key, ignored?: never) => raw.delete(codecs.key.encode(key), ignored),
    merge,
    increment: (key, by, options) =>
      merge(key, (value) => sumOf(name, codecs.value, key, value, by) as Value, options) as Promise<Value>,
  }
}
