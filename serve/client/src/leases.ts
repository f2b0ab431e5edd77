/**
 * The lease API. Each attempt of a grant picks a new id at random, so that its late copy cannot bring back a lease that has ended.
 * An attempt without a reply leaves at most an empty lease, which expires.
 */

import { hasCode } from '@orbitkv/base'
import { realRandomUint32 } from '@orbitkv/runtime/portable'
import { checkInteger, checkNames } from './encoding.ts'
import type { Transport } from './transport.ts'
import type { ApiCall, CallOptions, Leases } from './types.ts'

export function remoteLeases(transport: Transport): Leases {
  function call<Reply>(request: ApiCall, options: CallOptions | undefined): Promise<Reply> {
    checkNames(options, 'a call of leases')
    return transport.call(request, options)
  }
  return {
    async grant(ttl, options) {
      const request = { method: 'PUT' as const, path: '', query: { ttl }, runAttempt }
      async function runAttempt<Reply>(send: (headers: Record<string, string>) => Promise<Reply>): Promise<Reply> {
        const id = (realRandomUint32() >>> 12) * 2 ** 32 + realRandomUint32() + 1
        request.path = pathOf(id)
        await send({})
        return id as Reply
      }
      return call<number>(request, options)
    },
    async keepAlive(id, options) {
      return (await call<{ ttl: number }>({ method: 'POST', path: `${pathOf(id)}/keepalive` }, options)).ttl
    },
    async revoke(id, options) {
      await call({ method: 'DELETE', path: pathOf(id) }, options)
    },
    async timeLeft(id, options) {
      try {
        return (await call<{ timeLeft: number }>({ method: 'GET', path: pathOf(id) }, options)).timeLeft
      } catch (error) {
        if (hasCode(error, 'store.no_such_lease')) return undefined
        throw error
      }
    },
  }
}

function pathOf(id: number): string {
  checkInteger('lease', id, 1)
  return `/v1/leases/${id}`
}
