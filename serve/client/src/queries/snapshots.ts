/** Asks the server for a snapshot. */

import { indexErrors } from '@orbitkv/store/typed-queries'
import { searchesMax } from '../limits.ts'
import { type Remote, RemoteSnapshot } from '../reader.ts'
import type { ApiCall, Bytes, CallOptions, Query } from '../types.ts'

interface SnapshotReply {
  readonly snapshot: string
  readonly whole?: boolean
  readonly retry?: boolean
}

export async function takeSnapshot(remote: Remote, query: Query, options: CallOptions): Promise<RemoteSnapshot> {
  // The server searches for a whole snapshot, so it must know how long a request may take.
  const timeout = remote.transport.readQuery({ timeout: options.timeout }).timeout as number
  const call: ApiCall = { method: 'GET', path: '/v1/snapshot', query: { ...query, timeout }, key: query.key as Bytes }
  let reply = await remote.transport.call<SnapshotReply>(call, options)
  let searches = Math.min(searchesMax, remote.transport.timeoutOf(options) / timeout)
  while (reply.retry && --searches >= 1)
    reply = await remote.transport.call<SnapshotReply>(call, { ...options, timeout }).catch(() => reply)
  options.signal?.throwIfAborted()
  return new RemoteSnapshot(remote, reply.snapshot, reply.whole)
}

export async function takeWholeSnapshot(
  remote: Remote,
  at: Date | undefined,
  options: CallOptions,
): Promise<RemoteSnapshot> {
  const snapshot = await takeSnapshot(remote, { time: at?.getTime() }, options)
  if (snapshot.isWhole === false) throw indexErrors.snapshot_not_whole()
  return snapshot
}
