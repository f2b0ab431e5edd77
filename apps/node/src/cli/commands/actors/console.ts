/**
 * `orbit actors console`: serves the console's page of actors, and passes its requests to the command's client. Every user
 * of the machine can reach a loopback port, so all paths start with a secret.
 */

import { once } from 'node:events'
import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { messageOf } from '@orbitkv/base'
import { errorBody, HttpApi, type Route, rawBody, route } from '@orbitkv/http'
import { realNetwork } from '@orbitkv/runtime'
import { actorsOf, type Client, ServerError } from 'orbitkv/client'
import * as v from 'valibot'
import { fileRoutes } from '../../../server/console/file-routes.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'

const roots = ['actors', 'runs', 'run-counts', 'dead-letters']
const methods = ['GET', 'POST', 'DELETE'] as const

export async function serveConsole({ clock, output, json, interrupts }: Context, client: Client): Promise<number> {
  await actorsOf(client).types()
  const prefix = `/${crypto.randomUUID()}`
  const access = new AccessRegistry(new Catalogue([]))
  const api = new HttpApi({ access, clock, onError: (error) => process.emitWarning(messageOf(error)) })
  const paths = roots.flatMap((root) => [`/v1/${root}`, `/v1/${root}/{rest+}`])
  const routes = paths.flatMap((path) => methods.map((method) => forwarding(client, method, path)))
  api.add(...[...fileRoutes(), ...routes].map((one) => ({ ...one, path: prefix + one.path })))
  const { host, port } = await api.listen({ network: realNetwork, address: { host: '127.0.0.1', port: 0 } })
  const url = `http://${host}:${port}${prefix}/#/actors`
  await (json ? output.json({ url }) : output.lines([url]))
  if (!interrupts.signal.aborted) await once(interrupts.signal, 'abort')
  await api.close()
  return exitCodes.ok.code
}

function forwarding(client: Client, method: Route['method'], path: string): Route {
  return route({
    method,
    path,
    name: 'forward',
    summary: 'Pass a request of the console on',
    body: rawBody,
    reply: v.unknown(),
    async handle({ url, headers, body }) {
      const call = {
        method,
        path: url.slice(url.indexOf('/v1/')),
        body: body.length === 0 ? undefined : JSON.parse(String(body)),
        // The client repeats a request after a handover.
        headers: {
          'idempotency-key': String(headers['idempotency-key'] ?? crypto.randomUUID()),
          ...('orbit-credentials' in headers && { 'orbit-credentials': String(headers['orbit-credentials']) }),
        },
      }
      try {
        return { json: await client.api.call(call) }
      } catch (error) {
        if (!(error instanceof ServerError)) throw error
        const { status } = error
        return { status, json: { error: { ...errorBody(error), status } } }
      }
    },
  })
}
