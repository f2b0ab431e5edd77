/** Where a command runs when there are several shards, and how their replies are merged. */

/** How the replies of several shards are merged. The names follow Redis's response policies where one exists. */
export type MergeKind =
  /** Use the first reply; all are the same. */
  | 'all_succeeded'
  | 'agg_sum'
  | 'agg_min'
  /** Element-wise AND of arrays of numbers. */
  | 'agg_logical_and'
  /** Concatenate the arrays. */
  | 'concatenate'
  /** Concatenate the arrays and remove duplicates. */
  | 'union'
  /** Replies alternate names and numbers; sum the numbers for each name. */
  | 'sum_of_names'
  /** Concatenate the strings. */
  | 'texts'
  /** CLIENT KILL: sum the counts. The form that takes an address succeeds if any worker found the connection. */
  | 'kills'
  /** Pick one of the non-null replies at random. */
  | 'any'
  /** Sort entries by their second field, a timestamp, newest first, and keep the requested number. */
  | 'newest'
  /** Like `newest`, for entries whose third-to-last field is their age. */
  | 'youngest'
  /** INFO: see merge-info.ts. */
  | 'info'

export type Spread =
  /** Run on the worker that holds the connection. */
  | { readonly kind: 'here' }
  /** Run on the shard of the single key. This common case is separate from `keys` for speed. */
  | { readonly kind: 'key'; readonly index: number }
  /** Run on the shard of the keys. If they span shards, run as a transaction. */
  | { readonly kind: 'keys' }
  /** Like `keys`, for a command that treats each key alone, so that the replies of several shards can be merged. */
  | { readonly kind: 'split'; readonly merge: 'agg_sum' | 'in_key_order' }
  /**
   * Send to all shards, to all workers of this node, to all nodes, or to all workers that keep their own copy of the
   * users (`registries`). Then merge the replies.
   */
  | { readonly kind: 'all'; readonly of: 'shards' | 'workers' | 'nodes' | 'registries'; readonly merge: MergeKind }
  /** Run on the shard that the cursor identifies. */
  | { readonly kind: 'cursor' }
  /** Run on the shard that owns the slot given as an argument. */
  | { readonly kind: 'slot'; readonly index: number }
  /** Run on the worker that holds the connection, but only after its earlier commands have been answered. */
  | { readonly kind: 'barrier' }
  | { readonly kind: 'publish' }
  | { readonly kind: 'exec' }
  | { readonly kind: 'refused'; readonly error: string }
