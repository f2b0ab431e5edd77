/** The routes from which a tool learns what it can offer: the typed keyspaces, and the caller's rights. */

import { accessKeyOf } from '@orbitkv/kv'
import type { Router } from '@orbitkv/routing'
import * as v from 'valibot'
import { bytes, integer, queryFlag, readQuery } from '../fields.ts'
import { type Route, route } from '../route.ts'
import { keyspaceField, keyspaceQuery, sessionHeader, withSession } from './common.ts'

const noBytes = new Uint8Array(0)
const checksMax = 32

export function keyspacesRoute(router: Router, services: readonly string[] = []): Route {
  const keyspace = v.object({
    name: v.string(),
    keyCodec: v.string(),
    valueCodec: v.optional(v.string()),
    records: integer(),
    bytes: v.pipe(integer(), v.description('An estimate of the size of the keys and values')),
    indexes: v.array(v.object({ name: v.string(), version: integer(), unique: v.boolean(), isBuilt: v.boolean() })),
  })
  return route({
    method: 'GET',
    path: '/v1/keyspaces',
    name: 'listKeyspaces',
    summary: 'List the typed keyspaces that the caller may read whole, or the one with a name',
    query: v.strictObject({ ...readQuery, name: keyspaceQuery.keyspace, withOthers: v.optional(queryFlag) }),
    headers: sessionHeader,
    reply: v.object({
      keyspaces: v.array(keyspace),
      others: v.optional(
        v.pipe(v.array(v.string()), v.description('With withOthers, the data besides these and database 0')),
      ),
    }),
    async handle(request) {
      const { caller, query } = request
      const rootOf = (name: string): Uint8Array => accessKeyOf({ name, keyCodec: '' }, noBytes)
      if (query.name === undefined) caller.authorize('orbit.range')
      else caller.authorizePrefix('orbit.range', rootOf(query.name))
      const all = await withSession(router, request, (session) => session.keyspaces(query.name))
      const keyspaces = all.filter(({ name }) => caller.mayRead('orbit.range', rootOf(name), true))
      if (!query.withOthers) return { json: { keyspaces } }
      const others = new Set(await withSession(router, request, (session) => session.otherData()))
      for (const service of services) others.add(`the ${service} data`)
      if (keyspaces.length < all.length) others.add('the keyspaces that this user may not read')
      return { json: { keyspaces, others: [...others] } }
    },
  })
}

export const rightsRoute: Route = route({
  method: 'POST',
  path: '/v1/rights',
  name: 'checkRights',
  summary: 'Check whether the caller may run commands, each on a key if one is given. No refusal is logged',
  exemptRight: 'client|list',
  body: v.strictObject({
    checks: v.pipe(
      v.array(
        v.strictObject({
          command: v.pipe(v.string(), v.maxLength(64)),
          key: v.optional(bytes),
          ...keyspaceField,
          write: v.optional(v.boolean()),
        }),
      ),
      v.maxLength(checksMax),
    ),
  }),
  reply: v.object({ allowed: v.array(v.boolean()) }),
  handle({ caller, body }) {
    const allowed = body.checks.map(({ command, key, keyspace, write }) => {
      if (key === undefined) return caller.mayRunWithoutKey(command)
      const name = accessKeyOf(keyspace, key)
      return write ? caller.mayWrite(command, name) : caller.mayRead(command, name, false)
    })
    return { json: { allowed } }
  },
})
