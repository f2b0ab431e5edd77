/** The writes of a typed keyspace inside a transaction. */

import { indexErrors, lifetimeOfMerge, merged, sumOf } from '@orbitkv/store/typed-queries'
import { checkOptionNames, optionNames } from '@orbitkv/store/typed-rules'
import { bytesFrom, toBytes } from '../encoding.ts'
import { type RemoteKeyspace, TypedReader } from '../keyspace.ts'
import type { KeyspaceTransaction } from '../keyspace-types.ts'
import type { Bytes, Entry, ExpiryOptions } from '../types.ts'
import { asServerError } from './remote-indexes.ts'
import { asStored } from './stored-records.ts'
import { nameOf, type RemoteTransaction } from './transaction.ts'

type TypedWrites<Key, Value> = Pick<KeyspaceTransaction<Key, Value>, 'put' | 'delete' | 'merge' | 'increment'>

export function keyspaceIn<Key, Value>(
  handle: RemoteKeyspace<Key, Value>,
  raw: RemoteTransaction,
): TypedReader<Key, Value> & TypedWrites<Key, Value> {
  return Object.assign(new TypedReader(handle.declaration, handle.codecs, raw), writesIn(handle, raw))
}

function writesIn<Key, Value>(handle: RemoteKeyspace<Key, Value>, raw: RemoteTransaction): TypedWrites<Key, Value> {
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
      () => entry && asStored(handle).decodeValue(key, bytesFrom(entry.value)),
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
      const [bytes, encoded, passing] = handle.encode(key, value)
      const over = passing?.()
      const reading = (ifAbsent || over) && raw.getEntry(bytes)
      put(bytes, encoded, ifAbsent === undefined ? options : lifetime)
      if (!reading) return
      const written = raw.writes.get(nameOf(bytes))!
      written.settled = reading.then((found: Entry | undefined) => {
        if (found && ifAbsent) throw asServerError(412, indexErrors.conflict({ found: found.revision, expected: 0 }))
        if (found) Object.assign(written, { value: over!(found.value) })
      })
      dependOn(written.settled!)
    },
    delete: (key, ignored?: never) => raw.delete(codecs.key.encode(key), ignored),
    merge,
    increment: (key, by, options) =>
      merge(key, (value) => sumOf(name, codecs.value, key, value, by) as Value, options) as Promise<Value>,
  }
}
