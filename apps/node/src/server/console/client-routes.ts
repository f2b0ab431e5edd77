/** The routes that list and close client connections. They need the rights of CLIENT LIST and CLIENT KILL. */

import { clientProtocols } from '@orbitkv/access'
import { fields, httpErrors, type Route, route } from '@orbitkv/http'
import * as v from 'valibot'
import { clusterOf } from '../cluster/handle.ts'
import type { WorkerContext } from '../component.ts'
import { clientsHandle } from '../components/clients.ts'
import { ownNodeId } from './every-node.ts'

const limitDefault = 100
const limitMax = 10_000
const text = v.optional(v.string())
const filterFields = { node: text, user: text, address: text, protocol: v.optional(v.picklist(clientProtocols)) }
const reply = v.object({
  count: fields.integer(),
  clients: v.array(
    v.object({
      ...v.entriesFromList(['node', 'protocol', 'address'], v.string()),
      ...v.entriesFromList(['id', 'ageMs', 'bufferedBytes'], fields.integer()),
      user: text,
    }),
  ),
  unreachableNodes: v.array(v.string()),
})

export function clientRoutes(worker: WorkerContext): Route[] {
  const find = worker.shared(clientsHandle).find!
  return [
    route({
      method: 'GET',
      path: '/v1/clients',
      name: 'listClients',
      summary: 'List the client connections of every protocol and node',
      exemptRight: 'client|list',
      query: v.strictObject({
        ...filterFields,
        id: v.optional(fields.queryInteger()),
        limit: v.optional(fields.queryInteger(1, limitMax)),
      }),
      reply,
      async handle({ caller, query }) {
        caller.authorize('client|list')
        return { json: await find({ ...query, limit: query.limit ?? limitDefault }) }
      },
    }),
    route({
      method: 'POST',
      path: '/v1/clients/kill',
      name: 'killClients',
      summary: 'Close the client connections that match every given field, except this one',
      exemptRight: 'client|kill',
      isAudited: true,
      body: v.strictObject({ ...filterFields, id: v.optional(fields.integer()) }),
      reply: v.omit(reply, ['clients']),
      async handle({ caller, body }) {
        caller.authorize('client|kill')
        if (Object.keys(body).length === 0) {
          throw httpErrors.bad_request({ problem: 'name the connections by id, user, address, protocol or node' })
        }
        if (body.id !== undefined && body.node === undefined && clusterOf(worker) !== undefined) {
          throw httpErrors.bad_request({ problem: 'each node numbers its own connections, so an id needs a node' })
        }
        const kill = { byNode: ownNodeId(worker), byId: caller.client?.id }
        const { count, unreachableNodes } = await find({ ...body, limit: 0, kill })
        return { json: { count, unreachableNodes } }
      },
    }),
  ]
}
