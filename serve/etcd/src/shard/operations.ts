/** The operations on keys, leases and history, with the rights that each needs. Requests are already validated. */

import { assert } from '@orbitkv/base'
import { readTogether } from '@orbitkv/engine'
import type { Accounts } from '../auth/accounts.ts'
import { adminOnly } from '../auth/operations.ts'
import type { Access, Rights } from '../auth/rights.ts'
import { allKeys, type Interval, type KeyRange, singleKey } from '../key-range.ts'
import { type DeleteRangeRequest, type PutRequest, RangeRequest, type TxnRequest } from '../wire/kv.ts'
import type { RequestOf } from '../wire/methods.ts'
import type { Compaction } from './compaction.ts'
import type { EventLog, EventQuery } from './event-log.ts'
import type { Leases } from './leases.ts'
import type { Maintenance } from './maintenance.ts'
import type { MayPage, PagedReads, PageRequest } from './paged-reads.ts'
import { type RangeRest, ReadBudget, readRange } from './range.ts'
import type { State } from './state.ts'
import { flattenTxn, isSerializable, runTxn } from './txn.ts'
import { WriteSet } from './write-set.ts'

interface ReadParts {
  readonly state: State
  readonly pages: PagedReads
  readonly maintenance: Maintenance
  /** A value that changes whenever any user's rights may have changed. */
  readonly accessVersion: () => string
}

interface Parts extends ReadParts {
  readonly accounts: Accounts
  readonly leases: Leases
  readonly events: EventLog
  readonly compaction: Compaction
}

/**
 * Operations that any replica can serve from its committed state. The exception is `alarm` when it changes an alarm.
 */
export function readOperations({ state, pages, maintenance, accessVersion }: ReadParts) {
  return {
    range(request: RangeRequest & MayPage, rights: Rights) {
      rights.assert('READ', request)
      if (request.revision > 0) state.assertReadable(request.revision)
      const budget = new ReadBudget()
      return request.mayPage ? pages.first(request, budget) : readRange(state, request, budget)
    },
    rangePage: adminOnly((request: PageRequest) => pages.next(request)),
    serializableTxn(request: TxnRequest & MayPage, rights: Rights) {
      assert(isSerializable(request), 'the transaction only reads')
      for (const range of request.compare) rights.assert('READ', range)
      for (const { request_range } of [...request.success, ...request.failure]) rights.assert('READ', request_range!)
      return readTogether(() => runTxn(state, { assertAttachable() {} }, request, pages))
    },
    alarm(request: RequestOf<'alarm'>, rights: Rights) {
      if (request.action !== 'GET') rights.assertAdmin()
      return maintenance.alarm(request)
    },
    status: () => maintenance.status(),
    /** Authenticates the caller and returns only the header. */
    header: () => {},
    openWatch(range: KeyRange, rights: Rights) {
      rights.assert('READ', range)
      return { compactRevision: state.metadata.compactRevision, accessVersion: accessVersion() }
    },
  }
}

export function dataOperations(parts: Parts) {
  const { state, accounts, leases, events, compaction, maintenance, pages, accessVersion } = parts

  function write<Result>(change: (writes: WriteSet) => Result): Result {
    maintenance.assertNotCorrupt()
    const writes = new WriteSet(state)
    const result = change(writes)
    writes.commit()
    return result
  }

  function authorizeLease(access: Access, id: bigint, rights: Rights): void {
    if (!rights.isAdmin && id !== 0n) for (const key of leases.keys(id)) rights.assert(access, singleKey(key))
  }

  function authorizeWrite(request: PutRequest | DeleteRangeRequest, rights: Rights): void {
    const range = 'range_end' in request ? request : singleKey(request.key)
    rights.assert('WRITE', range)
    if (request.prev_kv) rights.assert('READ', range)
    if ('lease' in request) authorizeLease('WRITE', request.lease, rights)
  }

  return {
    ...readOperations(parts),
    endRange: adminOnly(({ hold }: RangeRest) => compaction.release(hold)),
    put(request: PutRequest, rights: Rights) {
      authorizeWrite(request, rights)
      leases.assertAttachable(request.lease)
      return maintenance.grow(() => write((writes) => writes.put(request)))
    },
    deleteRange(request: DeleteRangeRequest, rights: Rights) {
      authorizeWrite(request, rights)
      return write((writes) => writes.deleteRange(request))
    },
    txn(request: TxnRequest & MayPage, rights: Rights) {
      let hasPut = false
      for (const { compare, success, failure } of flattenTxn(request)) {
        for (const range of compare) rights.assert('READ', range)
        for (const { request_range, request_put, request_delete_range } of [...success, ...failure]) {
          if (request_range) rights.assert('READ', request_range)
          if (request_delete_range) authorizeWrite(request_delete_range, rights)
          if (request_put) authorizeWrite(request_put, rights)
          hasPut ||= request_put !== undefined
        }
      }
      maintenance.assertNotCorrupt()
      const run = () => readTogether(() => runTxn(state, leases, request, request.mayPage ? pages : undefined))
      return hasPut ? maintenance.grow(run) : run()
    },
    compact: adminOnly(({ revision }: RequestOf<'compact'>) => compaction.compact(revision)),

    leaseGrant: (request: RequestOf<'leaseGrant'>) => maintenance.grow(() => leases.grant(request)),
    leaseRevoke({ ID }: RequestOf<'leaseRevoke'>, rights: Rights) {
      authorizeLease('WRITE', ID, rights)
      leases.revoke(ID)
    },
    leaseKeepAlive: ({ ID }: RequestOf<'leaseKeepAlive'>) => leases.keepAlive(ID),
    leaseTimeToLive(request: RequestOf<'leaseTimeToLive'>, rights: Rights) {
      if (request.keys) authorizeLease('READ', request.ID, rights)
      return leases.timeToLive(request)
    },
    leaseLeases: () => leases.list(),

    defragment: adminOnly(() => compaction.defragment()),
    hash: adminOnly(() => maintenance.hash(0)),
    hashKv: adminOnly(({ revision }: RequestOf<'hashKv'>) => maintenance.hash(revision)),

    /** Returns the leases, the accounts and the first keys, all at one revision. */
    beginSnapshot: adminOnly(() => ({
      ...pages.first(RangeRequest.create(allKeys), new ReadBudget()),
      leases: leases.all(),
      accounts: accounts.stored,
    })),
    /** Fails unless the caller may still read all of these intervals. */
    checkWatch(intervals: readonly Interval[], rights: Rights) {
      for (const interval of intervals) rights.assertInterval('READ', interval)
    },
    checkAdmin: adminOnly(() => {}),
    events: adminOnly(async (query: EventQuery) => ({ ...(await events.poll(query)), accessVersion: accessVersion() })),
  }
}
