/**
 * Serves an embedded store to other processes of its user, with the routes and the protocol of a server. Whoever can
 * reach the socket can also read the store's files, so there are no passwords.
 */

import { AccessRegistry, Catalogue } from '@orbitkv/access'
import { minute, OrbitError, second } from '@orbitkv/base'
import { kvService } from '@orbitkv/kv'
import { type Clock, pause } from '@orbitkv/runtime'
import { localNetwork } from '@orbitkv/runtime/local-network'
import { hostStore } from '@orbitkv/shard'
import type { Store } from '@orbitkv/store'
import * as v from 'valibot'
import { HttpApi } from './api.ts'
import { errorBody, httpErrors } from './errors.ts'
import { idempotencyKey } from './fields.ts'
import { type Route, route, type ServerEvent } from './route.ts'
import { addStandardRoutes } from './routes/index.ts'

export interface SharingOptions {
  readonly directory: string
  readonly clock: Clock
  /** Work that the command line asks of the owner, by name. Each job checks its own options. */
  readonly jobs: Readonly<Record<string, (options: never) => Promise<unknown>>>
  /** The routes of what else the process hosts on the store. */
  readonly routes: readonly Route[]
}

const drainMsMax = 2 * second
const jobPollMs = second
const jobsMax = 1000
/** How long the result of a job can be fetched. */
const resultKeptMs = minute
const commands = ['get', 'set', 'del', 'info', 'orbit.range', 'orbit.watch', 'orbit.at']
const actorCommands = ['orbit.actor', 'scan', 'flushdb', 'config|set']

/** Resolves to the function that stops serving. Call it before closing the store. */
export async function shareStore(store: Store, options: SharingOptions): Promise<() => Promise<void>> {
  const { directory, clock } = options
  const onError = (error: unknown): void => process.emitWarning(error instanceof Error ? error : String(error))
  const host = hostStore(store, clock, onError)
  host.register(kvService())
  const rights = [...commands, ...actorCommands].map((name) => ({ name, classes: [], isOpen: false }))
  const access = new AccessRegistry(new Catalogue(rights))
  const api = new HttpApi({ access, clock, onError })
  addStandardRoutes(api, host.router, {
    version: 'embedded',
    nodes: () => [],
    notReady: () => undefined,
    metrics: async () => [],
  })
  api.add(jobRoute(options), pinRoute(store, clock), ...options.routes)
  try {
    await api.listen({ network: localNetwork(directory), address: { host: '127.0.0.1', port: 0 } })
  } catch (error) {
    host.stop()
    throw error
  }
  return () => api.close(drainMsMax).finally(() => host.stop())
}

/** A client's snapshot pins nothing, so a command keeps this stream open while it scans one. */
function pinRoute(store: Store, clock: Clock): Route {
  async function* events(signal: AbortSignal): AsyncIterable<ServerEvent> {
    const snapshot = store.snapshot({ name: 'command' })
    const aborted = new Promise((resolve) => signal.addEventListener('abort', resolve))
    try {
      while (!signal.aborted) {
        yield { event: 'progress', id: `${snapshot.revision}`, data: {} }
        // Unlike `pause`, this timer does not keep the owner alive.
        await Promise.race([aborted, new Promise<void>((resolve) => clock.after(second, resolve))])
      }
    } finally {
      snapshot.close()
    }
  }
  const summary = 'Retain the history from now on, until the stream is closed'
  return route({ method: 'GET', path: '/v1/pin', name: 'pin', summary, reply: 'events', handle: () => ({ events }) })
}

/** A job may outlast any request, so its caller repeats the request, with the same id, until the reply has a result. */
function jobRoute({ clock, jobs }: SharingOptions): Route {
  const started = new Map<string, Promise<object>>()
  async function run(id: string, name: string, options: object): Promise<object> {
    try {
      return { result: await jobs[name](options as never) }
    } catch (error) {
      if (!(error instanceof OrbitError)) throw error
      return { error: errorBody(error) }
    } finally {
      clock.after(resultKeptMs, () => started.delete(id))
    }
  }
  return route({
    method: 'POST',
    path: '/v1/jobs',
    name: 'job',
    summary: 'Start a job in the process that owns the store, or wait for it',
    body: v.strictObject({ id: idempotencyKey, name: v.picklist(Object.keys(jobs)), options: v.looseObject({}) }),
    reply: v.unknown(),
    async handle({ body: { id, name, options } }) {
      if (!started.has(id) && started.size >= jobsMax) throw httpErrors.unavailable({ reason: 'too many jobs' })
      const job = started.get(id) ?? run(id, name, options)
      started.set(id, job)
      const answered = new AbortController()
      const unfinished = pause(clock, jobPollMs, answered.signal).then(() => ({}))
      return { json: await Promise.race([job, unfinished]).finally(() => answered.abort()) }
    },
  })
}
