/** Issues and revokes tokens. Both are writes without a key, as granting a lease is. */

import { hour, minute } from '@orbitkv/base'
import * as v from 'valibot'
import type { Caller } from '../access.ts'
import { httpErrors } from '../errors.ts'
import { integer } from '../fields.ts'
import { type Route, route } from '../route.ts'
import { type Tokens, tokenPattern } from '../tokens.ts'

const rules = v.pipe(
  v.array(v.pipe(v.string(), v.maxLength(256))),
  v.maxLength(32),
  v.description('ACL rules for keys and commands, such as ~user:7:* and +@read'),
)

export function tokenRoutes(tokens: Tokens): Route[] {
  const authorize = (caller: Caller): void => {
    caller.authorize('set')
    // A token that could issue tokens could extend its own life.
    if (caller.hasToken) throw httpErrors.forbidden({ user: caller.user.name, what: 'managing tokens with a token' })
  }
  return [
    route({
      method: 'POST',
      path: '/v1/tokens',
      isAudited: true,
      name: 'issueToken',
      summary: "Obtain a short-lived token with some of the caller's rights",
      body: v.strictObject({ rules, ttl: v.optional(integer(1, 12 * hour), 15 * minute) }),
      reply: v.object({ token: v.string(), ttl: integer() }),
      async handle({ caller, body: { rules, ttl } }) {
        authorize(caller)
        return { json: { token: await tokens.issue(caller.user, rules, ttl), ttl } }
      },
    }),
    route({
      method: 'POST',
      path: '/v1/tokens/revoke',
      isAudited: true,
      name: 'revokeToken',
      summary: 'End a token before it expires',
      body: v.strictObject({ token: v.pipe(v.string(), v.maxLength(256)) }),
      reply: v.object({}),
      async handle({ caller, body }) {
        authorize(caller)
        if (!tokenPattern.test(body.token))
          throw httpErrors.bad_request({ problem: 'body.token: expected a token as it was issued' })
        await tokens.revoke(body.token)
        return { json: {} }
      },
    }),
  ]
}
