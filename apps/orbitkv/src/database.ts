/** The full types of a store's and a client's keyspaces. `Store` and `Client` keep theirs, because programs implement them. */

import type { Client, ClientDatabase } from '@orbitkv/client'
import type {
  KeyspaceReader,
  KeyspaceTransaction,
  Snapshot,
  Transaction,
  TypedEntry,
  TypedKeyspace,
} from '@orbitkv/store'
import type {
  DatabaseIndex,
  DatabaseIndexReads,
  DatabaseKeyspace,
  IndexKey,
  IndexKeyRange,
  KeyspaceDefinition,
} from '@orbitkv/store/typed-codec'
import type { Store } from './store.ts'

export interface EmbeddedIndexReads<Key, Value> extends DatabaseIndexReads<Key, Value> {
  /** The first entry with exactly this index key. */
  get(by: IndexKey): TypedEntry<Key, Value> | undefined
  /** Iterates in order of index key, then of primary key. */
  range(options?: IndexKeyRange): Iterable<TypedEntry<Key, Value>>
}

export interface EmbeddedIndex<Key, Value>
  extends EmbeddedIndexReads<Key, Value>,
    Pick<DatabaseIndex<Key, Value>, 'ready' | 'count' | 'page'> {}

export interface Indexed<IndexName, Index> {
  /** Returns a reader of a declared index. */
  index(name: IndexName): Index
}

export interface EmbeddedKeyspace<Key, Value, IndexName extends string = never>
  extends TypedKeyspace<Key, Value, IndexName>,
    Pick<DatabaseKeyspace<Key, Value>, 'count' | 'page' | 'clear' | 'watch'> {
  /** Returns a reader of a declared index. */
  index(name: IndexName): EmbeddedIndex<Key, Value>
  /** Returns a reader of this keyspace as of a snapshot. */
  at(snapshot: Snapshot): Indexed<IndexName, EmbeddedIndex<Key, Value>> & KeyspaceReader<Key, Value, IndexName>
  /** Returns a view that reads and writes this keyspace inside a transaction. */
  in(tx: Transaction): Indexed<IndexName, EmbeddedIndexReads<Key, Value>> & KeyspaceTransaction<Key, Value, IndexName>
}

/** A store whose keyspaces have the types of counts, pages and watches. It satisfies `Database`. */
export interface EmbeddedDatabase extends Store {
  /** Opens a typed keyspace, and declares its indexes. */
  keyspace<Key, Value, IndexName extends string = never>(
    name: string,
    definition: KeyspaceDefinition<Key, Value, IndexName>,
  ): EmbeddedKeyspace<Key, Value, IndexName>
}

/**
 * Returns the same store or client, with a type that satisfies `Database`. JavaScript programs do not need it.
 *
 * @example
 * import { asDatabase, type Database, open } from 'orbitkv'
 *
 * const db: Database = asDatabase(await open('./data'))
 */
export function asDatabase(store: Store): EmbeddedDatabase
export function asDatabase(client: Client): ClientDatabase
export function asDatabase(opened: Store | Client): Store | Client {
  return opened
}
