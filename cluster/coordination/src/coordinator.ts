/** What the cluster needs from etcd. Keys are relative to the cluster's prefix. Every call ends within a deadline. */

export interface Entry {
  readonly key: string
  /** Undefined for a deletion. */
  readonly value: string | undefined
  readonly revision: number
}

export interface Swap {
  readonly key: string
  /** Undefined if the key must be absent. Values are compared because revisions repeat after etcd is restored. */
  readonly expected: string | undefined
  readonly value: string
  readonly lease?: string | undefined
}

export interface Listing {
  readonly entries: readonly Entry[]
  readonly revision: number
  /** Present if `entries` has only the changes, which may omit deletions: the number of all keys. */
  readonly count?: number | undefined
}

export interface Coordinator {
  /** A linearizable read of every key. With `after`, it may leave out those that have not changed since that revision. */
  list(after?: number): Promise<Listing>
  /** Compare-and-swap: the new revision, or undefined on a mismatch. After an error it may still take effect. */
  swap(swap: Swap): Promise<number | undefined>
  /** Reports changes after a revision until it breaks or the returned function is called. */
  watch(revision: number, onEntries: (entries: readonly Entry[]) => void, onBreak: () => void): () => void
  grant(ttlMs: number): Promise<string>
  /** False if the lease has expired. */
  renew(lease: string): Promise<boolean>
  revoke(lease: string): Promise<void>
  close(): void
}
