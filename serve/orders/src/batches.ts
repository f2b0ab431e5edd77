/** `Execute` and `ExecuteStream`, which carry nearly all of the traffic. Their requests and responses stay bytes. */

import { OrbitError } from '@orbitkv/base'
import type { Infer, StreamCall } from '@orbitkv/grpc'
import type { Pipeline } from '@orbitkv/orders'
import { TimeSlice } from '@orbitkv/runtime'
import type { CallOptions, OrdersCall } from './grpc-call.ts'
import { decodeRequest, ordersMethods } from './messages.ts'
import type { CommandInput } from './session.ts'
import { toStatus } from './statuses.ts'

const { request: requestType, response: responseType } = ordersMethods.execute

/** The most batches of one stream in progress. Further ones wait in HTTP/2 flow control. */
const pipelinedMax = 16
/** The size of a typical command, from which the work of a batch is estimated before it is decoded. */
const commandBytes = 32

interface Started {
  readonly reply: Promise<Uint8Array>
  /** False if the next batch of its stream must wait for the reply. */
  readonly keepsOrder: boolean
}

/** On the wire, 0 stands for no expiry. */
export function commandOf(decoded: Infer<typeof ordersMethods.submit.request>): CommandInput {
  return Object.assign(decoded, { expiresAt: decoded.expiresAt || undefined })
}

export async function executeBatch(options: CallOptions, call: OrdersCall, request: Uint8Array): Promise<Uint8Array> {
  return call.counted(responseType, await start(options, call, request, undefined).reply)
}

/** Each batch is authorized and rate-limited like a call of its own. */
export async function executeStream(
  options: CallOptions,
  call: OrdersCall,
  requests: AsyncIterable<Uint8Array>,
  stream: StreamCall<Infer<typeof responseType>>,
): Promise<void> {
  const pipeline = options.encoded?.pipeline()
  const replies: Promise<void>[] = []
  const slice = new TimeSlice(options.clock, stream.peer)
  call.endWhenRevoked(stream)
  let refusal: Error | undefined
  stream.onServerClose = (error) => {
    refusal = error
    void Promise.allSettled(replies).then(() => stream.fail(error))
  }
  try {
    for await (const request of requests) {
      // Queued batches yield, so that earlier ones commit and are answered, and other requests are served.
      if (slice.isOver(0, request.length / commandBytes)) await slice.next()
      if (stream.signal.aborted) break
      if (refusal !== undefined) throw refusal
      const { reply, keepsOrder } = start(options, call, request, pipeline)
      const sent = Promise.all([reply, replies.at(-1)]).then(([bytes]) =>
        stream.send(call.counted(responseType, bytes)),
      )
      // The client may be waiting for this reply before it sends more.
      sent.catch((error: unknown) => stream.fail(toStatus(error, options.onError)))
      if (replies.push(sent) >= pipelinedMax) await replies.shift()
      if (!keepsOrder) await sent
      if (stream.isFull) await stream.drained()
    }
  } finally {
    await replies.at(-1)
  }
}

/** Throws if the caller may not send the batch. */
function start(options: CallOptions, call: OrdersCall, request: Uint8Array, pipeline: Pipeline | undefined): Started {
  let started: Started | undefined
  void call.serve('Execute', () => {
    started = execute(options, call, request, pipeline)
    return started.reply
  })
  return started!
}

function execute(
  { encoded }: CallOptions,
  call: OrdersCall,
  request: Uint8Array,
  pipeline: Pipeline | undefined,
): Started {
  call.admit(request)
  if (encoded !== undefined) {
    const reply = call.session.executeEncoded(encoded, request, pipeline)
    return { reply: reply.catch(failureResponse), keepsOrder: true }
  }
  const { commands, atomic } = decodeRequest(requestType, request)
  const pending = call.session.execute(commands.map(commandOf), { atomic })
  const reply = pending.then((results) => responseType.encode({ results }), failureResponse)
  return { reply, keepsOrder: false }
}

/** The failure of an atomic batch is a response, so that its stream goes on. */
function failureResponse(error: unknown): Uint8Array {
  if (!(error instanceof OrbitError)) throw error
  const { code, message, retry, details } = error
  return responseType.encode({ error: { code, message, retry }, errorIndex: details.index as number | undefined })
}
