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
  /** The total number of keys. It is present only if `entries` lists just the changes, which may omit deletions. */
  readonly count?: number | undefined
}

export interface Coordinator {
  /** A linearizable read of every key. With `after`, it may leave out those that have not changed since that revision. */
  list(after?: number): Promise<Listing>
  /** Compares and swaps. Returns the new revision, or undefined on a mismatch. A failed call may still take effect. */
  swap(swap: Swap): Promise<number | undefined>
  /** Reports the changes after `revision` until the watch breaks or the caller calls the returned function. */
  watch(revision: number, onEntries: (entries: readonly Entry[]) => void, onBreak: () => void): () => void
  /** Whether a past revision has not been compacted. Only a direct connection can tell. */
  retains?(revision: number): Promise<boolean>
  grant(ttlMs: number): Promise<string>
  /** False if the lease has expired. */
  renew(lease: string): Promise<boolean>
  revoke(lease: string): Promise<void>
  close(): void
}

/** A swap that never matches. etcd checks its rights, size and quota like any other's, but stores no revision for it. */
export const testSwap: Swap = { key: 'test/write', expected: 'never stored', value: '{}' }
