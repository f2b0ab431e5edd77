/** The gRPC service of orders.proto. Users, passwords and rate limits are those of the HTTP API. */

import {
  bidiStream,
  GrpcServer,
  type Http2Implementation,
  healthRoutes,
  type Init,
  type Message,
  type Method,
  type Route,
  reserveReply,
  serverStream,
  unary,
} from '@orbitkv/grpc'
import type { InstrumentRules, OrderFilter, ReadOptions } from '@orbitkv/orders'
import type { TlsOptions } from '@orbitkv/runtime'
import { commandOf, executeBatch, executeStream } from './batches.ts'
import { type CallOptions, OrdersCall } from './grpc-call.ts'
import { decodeRequest, ordersMethods as methods } from './messages.ts'
import type { Session } from './session.ts'

export interface OrdersListenerOptions extends CallOptions {
  readonly host: string
  readonly port: number
  readonly tls: TlsOptions | undefined
  readonly http2?: Http2Implementation | undefined
  /** The answer to the standard health check. Default: true. */
  readonly isServing?: () => boolean
}

/** The methods whose replies may be large. */
const listings = /^(List|GetSnapshot)/

export function listenOrders(options: OrdersListenerOptions): Promise<GrpcServer> {
  const { host, port, tls, http2, clock, access } = options
  return GrpcServer.listen({
    host,
    port,
    tls,
    http2,
    clock,
    clients: access.clients,
    protocol: 'orders',
    routes: [...routesOf(options), ...healthRoutes(clock, async () => options.isServing?.() ?? true)],
  })
}

function routesOf(options: CallOptions): Route[] {
  const serve = <Request, Response>(
    method: Method<Request, Response>,
    handle: (session: Session, request: Request) => Promise<NoInfer<Init<Response>>>,
  ): Route =>
    unary(undecoded(method), (bytes, grpcCall) =>
      OrdersCall.run(options, grpcCall, async (call) => {
        call.admit(bytes)
        if (listings.test(nameOf(method))) await reserveReply(grpcCall)
        const response = await call.serve(nameOf(method), () =>
          handle(call.session, decodeRequest(method.request, bytes)),
        )
        return call.counted(method.response, response)
      }),
    )
  const watch = <Request, Response>(
    method: Method<Request, Response>,
    open: (session: Session, request: Request, signal: AbortSignal) => AsyncIterable<NoInfer<Init<Response>>>,
  ): Route =>
    serverStream(undecoded(method), (bytes, stream) =>
      OrdersCall.run(options, stream, async (call) => {
        call.admit(bytes)
        const responses = await call.serve(nameOf(method), async () =>
          open(call.session, decodeRequest(method.request, bytes), stream.signal),
        )
        call.endWhenRevoked(stream)
        for await (const response of responses) {
          stream.send(call.counted(method.response, response))
          await stream.drained()
        }
      }),
    )

  return [
    serve(methods.submit, (session, command) => session.submit(commandOf(command))),
    unary(undecoded(methods.execute), (bytes, grpcCall) =>
      OrdersCall.run(options, grpcCall, (call) => executeBatch(options, call, bytes)),
    ),
    bidiStream(undecoded(methods.executeStream), (requests, stream) =>
      OrdersCall.run(options, stream, (call) => executeStream(options, call, requests, stream)),
    ),
    serve(methods.cancelAll, async (session, filter) => ({
      cancelled: await session.cancelAll(filter as OrderFilter),
    })),
    serve(methods.getOrder, (session, { eventual, ...ref }) => session.get(ref, reading(eventual))),
    serve(methods.listActive, async (session, { eventual, ...query }) => ({
      orders: await session.active(query, reading(eventual)),
    })),
    serve(methods.listOrderHistory, (session, { eventual, ...query }) =>
      session.orderHistory(query, reading(eventual)),
    ),
    ...(['listOpen', 'listFinished'] as const).map((name) =>
      serve(methods[name], (session, { eventual, ...query }) => session.list(name, query, reading(eventual))),
    ),
    serve(methods.listTrades, (session, { eventual, ...query }) =>
      session.list('listTrades', query, reading(eventual)),
    ),
    serve(methods.listExecutions, async (session, { eventual, ...query }) => ({
      executions: await session.executions(query, reading(eventual)),
    })),
    serve(methods.getSnapshot, (session, { eventual, ...query }) => session.snapshot(query, reading(eventual))),
    serve(methods.getDepth, (session, { instrument, levels, eventual }) =>
      session.depth(instrument, levels, reading(eventual)),
    ),
    watch(methods.watchEvents, (session, query, signal) => session.pages(query, signal)),
    serve(methods.listEvents, (session, query) => session.history(query)),
    watch(methods.watchDepth, (session, query, signal) => session.depthChanges(query, signal)),
    serve(methods.listInstruments, async (session, { eventual }) => ({
      instruments: await session.instruments(reading(eventual)),
    })),
    serve(methods.getRules, (session, { instrument }) => session.rules(instrument)),
    serve(methods.configureInstrument, (session, { instrument, rules }) =>
      session.configure(instrument, rules as InstrumentRules | undefined).then(empty),
    ),
    serve(methods.haltInstrument, (session, { instrument }) => session.halt(instrument).then(empty)),
    serve(methods.resumeInstrument, (session, { instrument }) => session.resume(instrument).then(empty)),
    serve(methods.retireInstrument, (session, { instrument }) => session.retire(instrument).then(empty)),
    serve(methods.archiveNow, (session) => session.archiveNow().then(empty)),
  ]
}

/** The method for a handler that reads its requests itself, once it knows who sent them. */
function undecoded<Response>(method: Omit<Method<unknown, Response>, 'request'>): Method<Uint8Array, Response> {
  return { ...method, request: { decode: (bytes) => bytes } as Message<Uint8Array> }
}

function nameOf({ path }: { readonly path: string }): string {
  return path.slice(path.lastIndexOf('/') + 1)
}

const empty = (): object => ({})

function reading(eventual: boolean): ReadOptions {
  return { consistency: eventual ? 'eventual' : 'strong' }
}
