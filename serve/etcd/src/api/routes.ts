/** The route table: each RPC is validated here and then sent to the shard that holds the data. */

import { Readable } from 'node:stream'
import { bidiStream, GrpcError, type Method, type Peer, type Route, reserveReply, status, unary } from '@orbitkv/grpc'
import { type WatchContext, WatchStream } from '../watch/watch-stream.ts'
import { failures } from '../wire/failures.ts'
import { rpc, unsupportedRpcs } from '../wire/methods.ts'
import type { Backend, Input, Operation } from './backend.ts'
import { concurrencyRoutes } from './concurrency.ts'
import { maintenanceRoutes } from './maintenance.ts'
import { entriesListedBy, Ranges } from './ranges.ts'
import { checkKeyRange, checkPut, checkRange, checkTxn } from './validate.ts'

/** These RPCs are forwarded to the shard unchanged. */
const forwarded = [
  'compact',
  'leaseGrant',
  'leaseRevoke',
  'leaseTimeToLive',
  'leaseLeases',
  'alarm',
  'defragment',
  'hash',
  'hashKv',
  'authEnable',
  'authDisable',
  'authStatus',
  'userAdd',
  'userGet',
  'userList',
  'userDelete',
  'userChangePassword',
  'userGrantRole',
  'userRevokeRole',
  'roleAdd',
  'roleGet',
  'roleList',
  'roleDelete',
  'roleGrantPermission',
  'roleRevokePermission',
] as const

const keepAlivesInFlightMax = 1024

export function etcdRoutes(context: WatchContext, clientUrls: (peer: Peer) => string[]): Route[] {
  const { backend, limits } = context
  const ranges = new Ranges(backend)

  function checkSize(bytes: number): void {
    if (bytes > limits.requestBytesMax) throw failures.requestTooLarge()
  }

  function forward<Name extends Operation & keyof typeof rpc>(
    name: Name,
    check?: (request: Input<Name>) => number,
  ): Route {
    return unary(rpc[name] as Method<unknown, unknown>, (request, call) => {
      if (check) checkSize(check(request as Input<Name>))
      return backend.call(name, request as Input<Name>, backend.callerOf(call), call.remainingMs, call.job)
    })
  }

  return [
    unary(rpc.range, (request, call) => {
      checkSize(checkRange(request))
      return ranges.range(request, call)
    }),
    forward('put', checkPut),
    forward('deleteRange', checkKeyRange),
    unary(rpc.txn, (request, call) => {
      checkSize(checkTxn(request, limits))
      return ranges.txn(request, call)
    }),
    ...forwarded.map((name) => forward(name)),
    ...concurrencyRoutes(context),
    ...maintenanceRoutes(backend, clientUrls),
    ...unsupportedRpcs.map((method) => unary(method, refuseRaftCall)),

    bidiStream(rpc.watch, (requests, call) => new WatchStream(context, call, backend.callerOf(call)).run(requests)),

    bidiStream(rpc.leaseKeepAlive, async (requests, call) => {
      let caller = backend.callerOf(call)
      // A client renews all its leases on one stream. Renew them concurrently, or each would wait for its own commit.
      const renew = (request: Input<'leaseKeepAlive'>): unknown => backend.call('leaseKeepAlive', request, caller)
      for await (const response of Readable.from(requests).map(renew, { concurrency: keepAlivesInFlightMax })) {
        caller = { ...caller, startedAt: 0 }
        call.send(response)
        await call.drained()
      }
    }),

    unary(rpc.authenticate, (request, { peer }) => backend.call('authenticate', { ...request, peer }, 'server')),
  ].map((route) => admitted(route, backend))
}

/**
 * Wraps a route with the rate limits and the check of etcd's `hasleader` metadata. Each message of a stream counts as
 * one request.
 */
function admitted(route: Route, { members, access }: Backend): Route {
  if (route.kind === 'unary') {
    const operation = route.method.path.slice(route.method.path.lastIndexOf('/') + 1)
    return unary(route.method, (request, call) => {
      members.admit(call)
      return access.identified(call, () => {
        access.admit(call)
        const serve = () => access.serve(operation, request, call, () => route.handle(request, call))
        const entriesMax = entriesListedBy(operation, request)
        if (entriesMax === 0) return serve()
        return reserveReply(call, entriesMax).then(serve, () => Promise.reject(failures.tooManyRequests()))
      })
    })
  }
  return bidiStream(route.method, (requests, call) => {
    async function* counted(): AsyncGenerator<unknown> {
      for await (const request of requests) {
        access.admit(call)
        yield request
      }
    }
    members.admit(call)
    members.track(call)
    return route.handle(counted(), call)
  })
}

function refuseRaftCall(): never {
  throw new GrpcError(status.unimplemented, 'OrbitKV has no Raft members; manage nodes with `orbit cluster`')
}
