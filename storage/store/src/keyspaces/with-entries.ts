/** The type of `getEntry`. The types of keyspaces do not declare that method, because programs implement them. */

import type { KeyspaceEntry } from './codec-types.ts'
import type { Awaitable } from './database-types.ts'

interface AnyKeyspace {
  has(key: never): Awaitable<boolean>
  at(snapshot: never): unknown
  in(tx: never): unknown
}

/** `Result`, as a promise if `Answer` is one. */
type AnsweredLike<Answer, Result> = Answer extends boolean ? Result : Promise<Result>

interface EntryReads<Space extends AnyKeyspace, Key, Value> {
  /** The value with its revision and expiry, or undefined if the key does not exist. It takes the options of `has`. */
  getEntry(
    ...args: Parameters<Space['has']>
  ): AnsweredLike<ReturnType<Space['has']>, KeyspaceEntry<Key, Value> | undefined>
}

/** A keyspace whose type, and that of its views, includes `getEntry`. */
export type WithEntries<Space extends AnyKeyspace, Key, Value> = EntryReads<Space, Key, Value> & {
  /** Returns a reader of this keyspace as of a snapshot. */
  at(snapshot: Parameters<Space['at']>[0]): ReturnType<Space['at']> & EntryReads<Space, Key, Value>
  /** Returns a view that reads and writes this keyspace inside a transaction. */
  in(tx: Parameters<Space['in']>[0]): ReturnType<Space['in']> & EntryReads<Space, Key, Value>
} & Space

/**
 * Returns the same keyspace, with a type that includes `getEntry`. JavaScript programs do not need it.
 *
 * @example
 * import { withEntries } from 'orbitkv'
 *
 * const entry = await withEntries(users).getEntry('ann')
 * console.log(entry?.revision, entry?.expiresAt)
 */
export function withEntries<Space extends AnyKeyspace, Key, Value>(
  keyspace: Space & { getAsync(key: Key): Promise<Value | undefined> },
): WithEntries<Space, Key, Value> {
  return keyspace as unknown as WithEntries<Space, Key, Value>
}
