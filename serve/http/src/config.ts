/** Limits of the HTTP API, the web pages that may call it, and the proxies before it. */

import { bytes, config, count, duration, hour, KiB, MiB, type Setting, second, text, type Values } from '@orbitkv/base'
import { parseNetwork } from './proxies.ts'

function listOf(
  isValid: (item: string) => unknown,
  { why, expected }: { why: string; expected: string },
): Setting<string> {
  return {
    ...text({ default: '', why }),
    parse(raw) {
      const list = [raw]
        .flat()
        .join(',')
        .split(/[\s,]+/)
        .filter(Boolean)
      const wrong = list.find((item) => !isValid(item))
      return wrong === undefined ? { value: list.join(',') } : { fault: `must list ${expected}; found ${wrong}` }
    },
  }
}

/** Whether the text is an origin in the form that browsers send. */
function isOrigin(text: string): boolean {
  const url = URL.parse(text)
  return url !== null && url.host !== '' && !text.includes('*') && text === `${url.protocol}//${url.host}`
}

export const httpConfig = config({
  bodyBytesMax: bytes({ default: 24 * MiB, min: KiB, max: 128 * MiB, why: 'largest request body' }),
  requestMsMax: duration({
    default: 30 * second,
    min: 100,
    max: hour,
    why: 'longest wait for the headers of a request, for its body, or for a client to read more of a reply',
  }),
  connectionsMax: count({ default: 20_000, min: 1, max: 1_000_000, why: 'open HTTP connections per worker' }),
  allowedOrigins: listOf(isOrigin, {
    why: 'comma-separated origins whose web pages may call the API with a token',
    expected: 'origins such as https://app.example, without a path or wildcard',
  }),
  trustedProxies: listOf(parseNetwork, {
    why: 'comma-separated addresses or CIDR ranges of the proxies whose X-Forwarded-For names the client',
    expected: 'addresses or ranges such as 127.0.0.1 or 10.0.0.0/8',
  }),
})

export type HttpLimits = Values<typeof httpConfig.settings>
