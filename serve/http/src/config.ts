/** Limits of the HTTP API, and the web pages that may call it. */

import { bytes, config, count, duration, hour, KiB, MiB, type Setting, second, text, type Values } from '@orbitkv/base'

const origins: Setting<string> = {
  ...text({ default: '', why: 'comma-separated origins whose web pages may call the API with a token' }),
  parse(raw) {
    const list = [raw]
      .flat()
      .join(',')
      .split(/[\s,]+/)
      .filter(Boolean)
    const wrong = list.find((origin) => !isOrigin(origin))
    if (wrong === undefined) return { value: list.join(',') }
    return { fault: `must list origins such as https://app.example, without a path or wildcard; found ${wrong}` }
  },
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
  allowedOrigins: origins,
})

export type HttpLimits = Values<typeof httpConfig.settings>
