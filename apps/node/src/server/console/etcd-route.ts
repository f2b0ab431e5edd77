/**
 * Lists the keys of the etcd API for the console. The etcd shard checks the caller's password and permissions as for
 * any client.
 */

import { messageOf } from '@orbitkv/base'
import { type ApiRequest, fields, httpErrors, parseCredentials, type Route, route } from '@orbitkv/http'
import * as v from 'valibot'
import { accessRegistry } from '../access.ts'
import type { WorkerContext } from '../component.ts'

const pageKeys = 100
/**
 * The gRPC codes that mean access was denied: INVALID_ARGUMENT (etcd's code for a failed login), PERMISSION_DENIED and
 * UNAUTHENTICATED.
 */
const refusals: readonly unknown[] = [3, 7, 16]

export function etcdRoute(worker: WorkerContext): Route {
  const bytes = v.union([v.string(), v.object({ base64: v.string() })])
  const numbers = v.entriesFromList(['createRevision', 'revision', 'version'], v.number())
  return route({
    method: 'POST',
    path: '/v1/etcd/keys',
    name: 'consoleEtcd',
    summary: `Read one key of the etcd API with its value, or list ${pageKeys} keys of a prefix after a key`,
    body: v.union([
      v.strictObject({
        key: v.pipe(
          fields.bytes,
          v.check(({ length }) => length > 0, 'expected a key'),
        ),
      }),
      v.strictObject({ prefix: fields.bytes, after: v.optional(fields.bytes) }),
    ]),
    reply: v.object({
      entries: v.array(v.object({ key: bytes, value: bytes, lease: v.string(), ...numbers })),
      hasMore: v.boolean(),
    }),
    async handle(request) {
      const { body, caller } = request
      const { allKeys, prefixRange, readKeys } = await import('@orbitkv/etcd')
      const whole = 'key' in body ? { key: body.key } : body.prefix.length === 0 ? allKeys : prefixRange(body.prefix)
      const rest = 'after' in body && body.after ? { key: Buffer.concat([body.after, Buffer.of(0)]) } : {}
      const range = { ...whole, ...rest, limit: pageKeys, keys_only: !('key' in body) }
      const context = { router: worker.router, clock: worker.clock, registry: worker.shared(accessRegistry) }
      const { kvs, more } = await readKeys(context, { address: caller.address, login: loginOf(request) }, range).catch(
        (error) => {
          if (!refusals.includes(error.status)) throw httpErrors.unavailable({ reason: messageOf(error) })
          throw httpErrors.forbidden({ user: caller.user.name, what: `these etcd keys (${messageOf(error)})` })
        },
      )
      const entries = kvs.map(({ key, value, lease, create_revision, mod_revision, version }) => ({
        key: fields.toJsonBytes(key),
        value: fields.toJsonBytes(value),
        lease: lease.toString(16),
        createRevision: create_revision,
        revision: mod_revision,
        version,
      }))
      return { json: { entries, hasMore: more } }
    },
  })
}

function loginOf({
  caller,
  headers,
}: Pick<ApiRequest, 'caller' | 'headers'>): { name: string; password: string } | undefined {
  if (caller.hasToken) throw httpErrors.forbidden({ user: caller.user.name, what: 'etcd keys, with a token' })
  if (headers.authorization === undefined) return undefined
  const { name, password } = parseCredentials(headers.authorization)
  return { name: Buffer.from(name, 'latin1').toString(), password: Buffer.from(password).toString() }
}
