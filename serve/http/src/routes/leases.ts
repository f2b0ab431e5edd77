/** Leases. The client chooses the id, which makes every route safe to repeat. */

import type { LeaseRequest } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import { storeErrors } from '@orbitkv/store'
import * as v from 'valibot'
import { callQuery, integer, queryDuration, queryInteger, ttlMsMax } from '../fields.ts'
import { validate } from '../input.ts'
import { type Route, route } from '../route.ts'
import { type CallRequest, withSession } from './common.ts'

const path = '/v1/leases/{id}'
const query = v.strictObject(callQuery)
const idSchema = queryInteger(1)

export function leaseRoutes(router: Router): Route[] {
  const idOf = (request: CallRequest): number => validate(idSchema, request.param('id').toString(), 'id')
  const send = async <Value>(request: CallRequest, lease: LeaseRequest): Promise<Value[]> =>
    withSession(router, request, (session) => session.lease<Value>(lease))

  /** Renewing or revoking a lease changes its keys, so it needs the right to write each of them. */
  async function authorizeKeys(request: CallRequest, command: string): Promise<void> {
    const { caller } = request
    caller.authorize(command)
    if (command === 'del') caller.noteDelete({ lease: String(idOf(request)) })
    if (caller.mayDoAll) return
    const keys = await send<Uint8Array[]>(request, { kind: 'lease', action: 'keys', id: idOf(request) })
    for (const key of keys.flat()) caller.authorize(command, key, 'write')
  }

  return [
    route({
      method: 'PUT',
      path,
      name: 'grantLease',
      summary: 'Grant a lease',
      query: v.strictObject({ ...callQuery, ttl: queryDuration(ttlMsMax) }),
      reply: v.object({ ttl: integer() }),
      async handle(request) {
        const { ttl } = request.query
        request.caller.authorize('set')
        await send(request, { kind: 'lease', action: 'grant', id: idOf(request), ttl })
        return { json: { ttl } }
      },
    }),
    route({
      method: 'GET',
      path,
      name: 'getLease',
      summary: 'Read the milliseconds that a lease has left',
      query,
      reply: v.object({ timeLeft: v.number() }),
      async handle(request) {
        const id = idOf(request)
        request.caller.authorize('get')
        const times = await send<number | undefined>(request, { kind: 'lease', action: 'timeLeft', id })
        if (!times.every((time) => time !== undefined)) throw storeErrors.no_such_lease({ id })
        return { json: { timeLeft: Math.min(...times) } }
      },
    }),
    route({
      method: 'POST',
      path: `${path}/keepalive`,
      name: 'keepLeaseAlive',
      summary: 'Restart the time to live of a lease',
      query,
      reply: v.object({ ttl: integer() }),
      async handle(request) {
        await authorizeKeys(request, 'set')
        const ttls = await send<number>(request, { kind: 'lease', action: 'keepAlive', id: idOf(request) })
        return { json: { ttl: Math.min(...ttls) } }
      },
    }),
    route({
      method: 'DELETE',
      path,
      name: 'revokeLease',
      summary: 'End a lease and delete its keys',
      query,
      reply: v.object({}),
      async handle(request) {
        await authorizeKeys(request, 'del')
        await send(request, { kind: 'lease', action: 'revoke', id: idOf(request) })
        return { json: {} }
      },
    }),
  ]
}
