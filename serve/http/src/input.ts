/** Reads and validates the URL and body of a request. Every failure is a coded error that names the field. */

import { isUtf8 } from 'node:buffer'
import type { IncomingMessage } from 'node:http'
import type { ClientEntry } from '@orbitkv/access'
import { exceededJsonLimit } from '@orbitkv/base'
import * as v from 'valibot'
import { httpErrors } from './errors.ts'
import type { Route } from './route.ts'

const jsonLimits = { depthMax: 64, valuesMax: 200_000 }
const jsonUnits = { depthMax: 'levels of nesting', valuesMax: 'JSON values' }
const problemCharsMax = 300

/** Decodes to bytes, since keys need not be UTF-8. */
export function percentDecode(text: string): Buffer {
  if (!text.includes('%')) return Buffer.from(text, 'latin1')
  const decoded = text.replace(/%([0-9a-f]{2})?/gi, (_, hex: string | undefined) => {
    if (hex === undefined) throw httpErrors.bad_request({ problem: '% in a URL needs two hexadecimal digits' })
    return String.fromCharCode(Number.parseInt(hex, 16))
  })
  return Buffer.from(decoded, 'latin1')
}

/** A value that is not UTF-8 becomes `{ base64 }`, as in a JSON body. */
export function parseQuery(text: string): Record<string, unknown> {
  const query: Record<string, unknown> = Object.create(null)
  for (const pair of text.replaceAll('+', ' ').split('&')) {
    if (pair === '') continue
    const [name = ''] = pair.split('=', 1)
    if (name in query) throw httpErrors.bad_request({ problem: `query.${name} is given twice` })
    const value = percentDecode(pair.slice(name.length + 1))
    query[name] = isUtf8(value) ? value.toString() : { base64: value.toString('base64') }
  }
  return query
}

export function validate<Output>(schema: v.GenericSchema<unknown, Output>, input: unknown, name: string): Output {
  const result = v.safeParse(schema, input, { abortEarly: true })
  if (result.success) return result.output
  const [issue] = result.issues
  const path = [name, ...(issue.path?.map(({ key }) => key) ?? [])].join('.')
  let problem = `${path}: ${issue.message}`
  if (issue.expected === 'never') problem = `${path} is not a known field`
  else if (issue.input === undefined) problem = `${path} is required`
  throw httpErrors.bad_request({ problem: problem.slice(0, problemCharsMax) })
}

/** Every JSON body is an object. */
export function parseJson(body: Buffer, own?: Route['jsonValues']): unknown {
  if (!isUtf8(body)) throw httpErrors.bad_request({ problem: 'the body is not UTF-8' })
  const limit = exceededJsonLimit(body, own ? { ...jsonLimits, valuesMax: own.max } : jsonLimits)
  if (limit === 'valuesMax' && own !== undefined) throw httpErrors.body_too_large(own)
  if (limit !== undefined) throw httpErrors.body_too_large({ max: jsonLimits[limit], unit: jsonUnits[limit] })
  let value: unknown
  try {
    value = body.length === 0 ? {} : JSON.parse(body.toString())
  } catch (error) {
    throw httpErrors.bad_request({ problem: `the body is not JSON: ${(error as Error).message}` })
  }
  // The schemas would take an empty array for an object without fields.
  if (Array.isArray(value)) throw httpErrors.bad_request({ problem: 'the body must be an object, not an array' })
  return value
}

/** Reads a body, which counts towards the budget of buffers until it is complete. */
export async function readBody(request: IncomingMessage, client: ClientEntry, bytesMax: number): Promise<Buffer> {
  const { 'content-encoding': encoding = 'identity', 'content-length': length = 0 } = request.headers
  if (encoding !== 'identity') throw httpErrors.unsupported_encoding()
  if (Number(length) > bytesMax) throw httpErrors.body_too_large({ max: bytesMax, unit: 'bytes' })
  const chunks: Buffer[] = []
  let bytes = 0
  try {
    for await (const chunk of request.iterator({ destroyOnReturn: false }) as AsyncIterable<Buffer>) {
      if (bytes + chunk.length > bytesMax) throw httpErrors.body_too_large({ max: bytesMax, unit: 'bytes' })
      if (!client.holdInput(chunk.length)) throw httpErrors.unavailable({ reason: 'too many large uploads' })
      bytes += chunk.length
      chunks.push(chunk)
    }
    return Buffer.concat(chunks, bytes)
  } catch (error) {
    throw request.destroyed ? httpErrors.bad_request({ problem: 'the body is incomplete' }, error) : error
  } finally {
    client.holdInput(-bytes)
  }
}
