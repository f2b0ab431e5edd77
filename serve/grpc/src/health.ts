/** The standard gRPC health service, for the server as a whole (the empty service name). */

import type { Clock } from '@orbitkv/runtime'
import { enumeration, string } from './fields.ts'
import { message } from './message.ts'
import { type Route, serverStream, unary } from './route.ts'
import { GrpcError, status } from './status.ts'

const pollMs = 1000

export const healthCheck = {
  path: '/grpc.health.v1.Health/Check',
  request: message({ service: string(1) }),
  response: message({ status: enumeration(1, ['UNKNOWN', 'SERVING', 'NOT_SERVING', 'SERVICE_UNKNOWN']) }),
}

export function healthRoutes(clock: Clock, isServing: () => Promise<boolean>): Route[] {
  const current = async (): Promise<'SERVING' | 'NOT_SERVING'> => ((await isServing()) ? 'SERVING' : 'NOT_SERVING')
  return [
    unary(healthCheck, async ({ service }) => {
      if (service !== '') throw new GrpcError(status.notFound, 'unknown service')
      return { status: await current() }
    }),
    serverStream({ ...healthCheck, path: '/grpc.health.v1.Health/Watch' }, async ({ service }, call) => {
      let sent: string | undefined
      while (!call.signal.aborted) {
        const now = service === '' ? await current() : 'SERVICE_UNKNOWN'
        if (now !== sent) call.send({ status: now })
        sent = now
        await clock.sleep(pollMs)
      }
    }),
  ]
}
