/** Handlers for the MemberList, Status, MoveLeader and Snapshot RPCs. */

import { type Call, type Peer, type Route, serverStream, unary } from '@orbitkv/grpc'
import type { RangePart } from '../shard/range.ts'
import type { KeyPages, Page } from '../transfer/contents.ts'
import { encodeSnapshot } from '../transfer/snapshot.ts'
import { failures } from '../wire/failures.ts'
import { RangeResponse, type ResponseHeader } from '../wire/kv.ts'
import { rpc } from '../wire/methods.ts'
import type { Backend } from './backend.ts'
import { memberIdOf } from './members.ts'
import { remainingParts } from './ranges.ts'

export function maintenanceRoutes(backend: Backend, clientUrls: (peer: Peer) => string[]): Route[] {
  const { members, access } = backend
  const { cluster } = members

  /**
   * Builds a response header with the cluster and member ids but no revision. The cluster id is missing only if this
   * listener has never reached a replica.
   */
  async function identity(): Promise<Partial<ResponseHeader>> {
    if (backend.lastHeader === undefined) await backend.callReplica('header', {}, 'server').catch(() => {})
    return { member_id: members.ownId ?? 0n, ...backend.lastHeader, revision: 0 }
  }

  return [
    // As in the etcd version that we report, MemberList needs no login, because clients call it before they log in.
    unary(rpc.memberList, async (_, { peer }) => {
      const header = await identity()
      const nodes = cluster?.nodes().map(({ name, peerUrls, clientUrls }) => ({
        ID: memberIdOf(name),
        name,
        peerURLs: peerUrls,
        clientURLs: clientUrls,
      }))
      return { header, members: nodes ?? [{ ID: header.member_id, name: 'orbitkv', clientURLs: clientUrls(peer) }] }
    }),

    unary(rpc.status, async (_, call) => {
      const status = await backend.callReplica('status', {}, backend.callerOf(call))
      if (cluster === undefined) return status
      const leader = cluster.leader()
      const raftTerm = Math.max(status.raftTerm, cluster.epoch() + 1)
      if (leader !== undefined) return { ...status, raftTerm, leader: memberIdOf(leader) }
      return { ...status, raftTerm, leader: 0n, errors: [failures.noLeader().message, ...status.errors] }
    }),

    unary(rpc.moveLeader, async (request, call) => {
      const { header, user = '' } = await backend.call('checkAdmin', {}, backend.callerOf(call), call.remainingMs)
      const by = { user, address: call.peer.address }
      try {
        if (cluster !== undefined || request.targetID !== header.member_id) {
          await members.moveLeader(request.targetID, call.signal)
        }
      } catch (error) {
        access.record('moveLeader', request, by, (error as Error).message)
        throw error
      }
      access.record('moveLeader', request, by)
      return { header }
    }),

    serverStream(rpc.snapshot, async (_, call) => {
      for await (const blob of encodeSnapshot(snapshotPages(backend, call))) {
        call.send({ blob })
        await call.drained()
      }
    }),
  ]
}

/** Yields the keys, leases and accounts at one revision, reading only as fast as the client consumes them. */
async function* snapshotPages(backend: Backend, call: Call): AsyncGenerator<Page> {
  const caller = backend.callerOf(call)
  const first = await backend.call('beginSnapshot', {}, caller)
  let others: Pick<Page, 'leases' | 'accounts'> = { leases: first.leases, accounts: first.accounts }
  for await (const page of keyPages(backend, first, call)) {
    await backend.call('checkAdmin', {}, { ...caller, startedAt: 0 })
    yield { ...page, ...others }
    others = { leases: [] }
  }
}

/** Yields a snapshot's keys page by page. The shard keeps the snapshot's revision readable even if it is compacted. */
async function* keyPages(backend: Backend, first: RangePart & { header: ResponseHeader }, call: Call): KeyPages {
  const { revision } = first.header
  yield { revision, kvs: first.kvs }
  for await (const { page } of remainingParts(backend, first.rest, call)) {
    yield { revision, kvs: RangeResponse.decode(page).kvs }
  }
}
