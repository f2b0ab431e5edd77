/** Limits of the HTTP API. */

import { bytes, config, count, duration, hour, KiB, MiB, second, type Values } from '@orbitkv/base'

export const httpConfig = config({
  bodyBytesMax: bytes({ default: 24 * MiB, min: KiB, max: 128 * MiB, why: 'largest request body' }),
  requestMsMax: duration({
    default: 30 * second,
    min: 100,
    max: hour,
    why: 'longest wait for the headers of a request, for its body, or for a client to read more of a reply',
  }),
  connectionsMax: count({ default: 10_000, min: 1, max: 1_000_000, why: 'open HTTP connections per worker' }),
})

export type HttpLimits = Values<typeof httpConfig.settings>
