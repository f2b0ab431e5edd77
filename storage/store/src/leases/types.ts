/** The public interface of leases. leases.ts implements it. */

import type { Keyspace } from '@orbitkv/engine'
import type { WriteOptions } from '../types.ts'

export interface GrantOptions extends WriteOptions {
  /** A positive integer that no other lease uses. Default: random. */
  readonly id?: number
}

/**
 * A lease ends when it is revoked, or not renewed within its time to live. All keys attached to it are then deleted.
 * Granting and renewing do not create a revision.
 */
export interface Leases {
  /**
   * Creates a lease with a time to live in milliseconds, and resolves to its id. Fails with `store.lease_exists` if the id
   * is in use.
   */
  grant(ttl: number, options?: GrantOptions): Promise<number>
  /**
   * Renews the lease, and resolves to its full time to live in milliseconds. Fails with `store.no_such_lease` if the
   * lease has ended.
   */
  keepAlive(id: number): Promise<number>
  /** Ends the lease and resolves once its keys are deleted. Fails with `store.no_such_lease`. */
  revoke(id: number): Promise<void>
  /** Milliseconds until the lease expires, or undefined if it has ended. */
  timeLeft(id: number): number | undefined
  /** The time to live that was granted, or undefined if the lease has ended. */
  ttl(id: number): number | undefined
  /**
   * Lists the keys of one keyspace that are attached to the lease, in key order. Without `keyspace`, it uses the
   * default keyspace.
   */
  keys(id: number, keyspace?: Keyspace): Uint8Array[]
  /** The ids of all live leases, in ascending order. */
  ids(): number[]
}
