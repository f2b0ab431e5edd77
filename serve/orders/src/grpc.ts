/** The gRPC service of orders.proto. Users, passwords and limits on operations are those of the HTTP API. */

import { bidiStream, type Call, GrpcServer, type Method, type Route, serverStream, unary } from '@orbitkv/grpc'
import { Caller, httpErrors, isLoopback, type SharedAccess } from '@orbitkv/http'
import type { OrderFilter, ReadOptions } from '@orbitkv/orders'
import type { Clock, TlsOptions } from '@orbitkv/runtime'
import { ordersMethods as methods } from './messages.ts'
import { type OrdersApi, Session } from './session.ts'
import { toStatus } from './statuses.ts'

export interface OrdersListenerOptions extends OrdersApi {
  readonly host: string
  readonly port: number
  readonly tls: TlsOptions | undefined
  readonly access: SharedAccess
  readonly clock: Clock
  /** Refuses remote callers without credentials. */
  readonly isProtected: boolean
  /** Receives errors without a code. */
  readonly onError: (error: unknown) => void
}

/** Batches of one stream that are in progress. Further ones wait in HTTP/2 flow control. */
const pipelinedMax = 16

export function listenOrders(options: OrdersListenerOptions): Promise<GrpcServer> {
  const { host, port, tls, clock } = options
  return GrpcServer.listen({ host, port, tls, clock, routes: routesOf(options) })
}

function routesOf(options: OrdersListenerOptions): Route[] {
  const guarded = async <Value>(run: () => Promise<Value>): Promise<Value> => {
    try {
      return await run()
    } catch (error) {
      throw toStatus(error, options.onError)
    }
  }
  const sessionOf = (call: Call): Session => {
    const authorization = call.header('authorization')
    if (authorization === undefined && options.isProtected && !isLoopback(call.peer.address))
      throw httpErrors.not_local()
    const request = { headers: { authorization }, socket: { remoteAddress: call.peer.address } }
    const caller = new Caller(options.access, options.clock, request as ConstructorParameters<typeof Caller>[2])
    caller.admit()
    return new Session(options, caller)
  }
  const serve = <Request, Response>(
    method: Method<Request, Response>,
    handle: (session: Session, request: Request) => ReturnType<Parameters<typeof unary<Request, Response>>[1]>,
  ): Route => unary(method, (request, call) => guarded(() => handle(sessionOf(call), request)))

  return [
    serve(methods.submit, (session, command) => session.submit(command)),
    serve(methods.execute, async (session, { commands }) => ({ results: await session.execute(commands) })),
    serve(methods.cancelAll, async (session, filter) => ({
      cancelled: await session.cancelAll(filter as OrderFilter),
    })),
    serve(methods.getOrder, (session, request) => session.get(request, reading(request))),
    serve(methods.listActive, async (session, request) => ({
      orders: await session.active(request, reading(request)),
    })),
    serve(methods.getDepth, (session, request) => session.depth(request.instrument, request.levels, reading(request))),
    serve(methods.listInstruments, async (session, request) => ({
      instruments: await session.instruments(reading(request)),
    })),
    serverStream(methods.watchEvents, (query, call) =>
      guarded(async () => {
        for await (const page of sessionOf(call).pages(query, call.signal)) {
          call.send(page)
          await call.drained()
        }
      }),
    ),
    bidiStream(methods.executeStream, (requests, call) =>
      guarded(async () => {
        const replies: Promise<void>[] = []
        try {
          for await (const { commands } of requests) {
            // Each batch is authenticated and rate-limited like a call of its own.
            const pending = sessionOf(call).execute(commands)
            const reply = Promise.all([pending, replies.at(-1)]).then(([results]) => call.send({ results }))
            // The client may be waiting for this reply before it sends more.
            reply.catch((error: unknown) => call.fail(toStatus(error, options.onError)))
            if (replies.push(reply) >= pipelinedMax) await replies.shift()
            if (call.isFull) await call.drained()
          }
        } finally {
          await replies.at(-1)
        }
      }),
    ),
  ]
}

function reading({ eventual }: { eventual: boolean }): ReadOptions {
  return { consistency: eventual ? 'eventual' : 'strong' }
}
