/** The type of `getEntry`. The types of keyspaces do not declare that method, because programs implement them. */

import type { KeyspaceEntry } from './codec-types.ts'
import type { Awaitable } from './database-types.ts'

/** The methods of a keyspace from which `WithEntries` derives its own. */
export interface AnyKeyspace {
  /** Whether the key exists. */
  has(key: never): Awaitable<boolean>
  /** Returns a reader as of a snapshot. */
  at(snapshot: never): unknown
  /** Returns a view inside a transaction. */
  in(tx: never): unknown
}

/** The method that `withEntries` adds to a type. */
export interface EntryReads<Space extends AnyKeyspace, Key, Value> {
  /** The value with its revision and expiry, or undefined if the key does not exist. It takes the options of `has`. */
  getEntry(
    ...args: Parameters<Space['has']>
  ): AnsweredLike<ReturnType<Space['has']>, KeyspaceEntry<Key, Value> | undefined>
}

/** `Result`, as a promise if `Answer` is one. */
export type AnsweredLike<Answer, Result> = Answer extends boolean ? Result : Promise<Result>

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
