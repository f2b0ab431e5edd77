/** Where a command runs when there are several shards, and how their replies are merged. */

/** How replies become one; the names of Redis's response policies where it has one. */
export type MergeKind =
  /** The first: all say the same. */
  | 'all_succeeded'
  | 'agg_sum'
  | 'agg_min'
  /** Of each place of arrays of numbers. */
  | 'agg_logical_and'
  /** The elements of all, one after the other. */
  | 'concatenate'
  /** The elements of all, each once. */
  | 'union'
  /** Names and numbers alternate: the numbers of a name are added. */
  | 'sum_of_names'
  /** Texts, one after the other. */
  | 'texts'
  /** CLIENT KILL: numbers are added; by address, one that found the connection is enough. */
  | 'kills'
  /** One that is not null. */
  | 'any'
  /** Entries with their time in second place, newest first: as many as were asked for. */
  | 'newest'
  /** The same, where the last but two of their fields is their age. */
  | 'youngest'
  /** INFO: merge-info.ts. */
  | 'info'

export type Spread =
  /** On the worker that has the connection. */
  | { readonly kind: 'here' }
  /** Where its one key is; the usual case, apart so that it is quick. */
  | { readonly kind: 'key'; readonly place: number }
  /** Where its keys are. They must share a slot, except for WATCH, MSET, MSETNX and blocking pops. */
  | { readonly kind: 'keys' }
  /** Each key where it is; the replies become one. */
  | { readonly kind: 'split'; readonly merge: 'agg_sum' | 'by_place' }
  /** To all shards, all workers of this node, all nodes, or all workers that have their own users; the replies become one. */
  | { readonly kind: 'all'; readonly of: 'shards' | 'workers' | 'nodes' | 'registries'; readonly merge: MergeKind }
  /** To the shard that a cursor names. */
  | { readonly kind: 'cursor' }
  /** To the shard of a slot. */
  | { readonly kind: 'slot'; readonly place: number }
  /** As `here`, once the connection's earlier commands have been answered. */
  | { readonly kind: 'barrier' }
  | { readonly kind: 'publish' }
  | { readonly kind: 'exec' }
  | { readonly kind: 'refused'; readonly error: string }
