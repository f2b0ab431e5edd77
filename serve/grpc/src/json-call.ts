/**
 * One call as JSON over HTTP, in the format of grpc-gateway. A streaming method takes a sequence of JSON values and answers
 * with lines of `{"result": ...}`.
 */

import { Readable } from 'node:stream'
import { exceededJsonLimit } from '@orbitkv/base'
import { GrowingBuffer } from './growing-buffer.ts'
import type { Message } from './message.ts'
import type { Route } from './route.ts'
import { ServerCall } from './server-call.ts'
import { GrpcError, status, toGrpcError } from './status.ts'

// An `import` of node:http also loads Node's WebSocket client, which adds a tenth to the start of a server.
const { STATUS_CODES } = process.getBuiltinModule('node:http')

/** Indexed by gRPC status code. */
const httpStatuses = [200, 408, 500, 400, 504, 404, 409, 403, 429, 412, 409, 400, 501, 500, 503, 500, 401]
const headers = { 'content-type': 'application/json', 'x-content-type-options': 'nosniff' }
/** Deep enough for transactions nested as far as etcd allows. */
const jsonLimits = { depthMax: 512, valuesMax: 50_000 }

export class JsonCall extends ServerCall {
  #responseType: Message<unknown> | undefined
  #isStream = false

  /** The gateway also takes metadata with a prefix. */
  override header(name: string): string | undefined {
    return super.header(name) ?? super.header(`grpc-metadata-${name}`)
  }

  async run(route: Route, bodyBytesMax: number): Promise<void> {
    // Any web page can make a browser POST to a loopback port. Browsers always add this header; API clients do not.
    if (this.header('origin') !== undefined) {
      throw new GrpcError(status.permissionDenied, 'requests from web pages are not accepted')
    }
    this.startDeadline(status.invalidArgument)
    const values = splitValues(await this.#readBody(bodyBytesMax))
    const { request, response } = route.method
    if (this.phase === 'ended') return
    this.phase = 'running'
    this.#responseType = response
    // The gateway ignores what follows the first value of a unary request.
    if (route.kind === 'unary') return this.#reply(response, await route.handle(parse(request, values[0]!), this))
    const requests = values.map((value) => parse(request, value))
    this.#isStream = true
    await route.handle(Readable.from(requests), this)
    this.end(200)
  }

  async #reply(type: Message<unknown>, response: unknown): Promise<void> {
    const paged = await this.paged(type, response)
    if (paged === undefined) return this.end(200, this.#toJson(response))
    if (this.phase === 'ended') return
    this.stream.respond({ ':status': 200, ...headers }, false)
    await this.writeParts(type.jsonParts(paged.message))
    this.stream.write('\n')
    this.end(200)
  }

  async #readBody(bytesMax: number): Promise<string> {
    const received = new GrowingBuffer()
    for await (const chunk of this.chunks()) {
      const bytes = received.length + chunk.length
      if (bytes > bytesMax) throw new GrpcError(status.resourceExhausted, `request body exceeds ${bytesMax} bytes`)
      this.holdInput(bytes)
      received.append(chunk, bytesMax)
    }
    this.holdInput(0)
    const body = received.take()
    if (exceededJsonLimit(body, jsonLimits) !== undefined) {
      const { valuesMax, depthMax } = jsonLimits
      throw new GrpcError(status.resourceExhausted, `request body exceeds ${valuesMax} values or ${depthMax} levels`)
    }
    return body.toString()
  }

  send(response: unknown): void {
    this.#write(200, { result: this.#toJson(response) })
  }

  fail(error: unknown): void {
    const { status: code, message } = toGrpcError(error)
    const httpStatus = httpStatuses[code] ?? 500
    const body =
      this.#isStream || this.stream.hasResponded
        ? { error: { grpc_code: code, http_code: httpStatus, message, http_status: STATUS_CODES[httpStatus] } }
        : { error: message, code, message }
    this.end(httpStatus, body, code)
  }

  end(httpStatus: number, body?: unknown, code: number = status.ok): void {
    if (this.phase === 'ended') return
    if (body !== undefined) this.#write(httpStatus, body)
    this.markEnded(code)
    this.stream.end()
  }

  endWithText(httpStatus: number, text: string): void {
    if (this.phase === 'ended') return
    this.stream.respond({ ':status': httpStatus, ...headers, 'content-type': 'text/plain; charset=utf-8' }, false)
    this.write(text)
    this.end(httpStatus)
  }

  #toJson(response: unknown): unknown {
    const type = this.#responseType as Message<unknown>
    return type.toJson(response instanceof Uint8Array ? type.decode(response) : response)
  }

  #write(httpStatus: number, body: unknown): void {
    if (this.phase === 'ended') return
    const line = `${JSON.stringify(body)}\n`
    if (!this.stream.hasResponded) this.stream.respond({ ':status': httpStatus, ...headers }, false)
    this.write(line)
    this.observer?.sent(line.length)
  }
}

/** Cuts text after each top-level object. At least one value; JSON.parse judges whether they are valid. */
function splitValues(text: string): string[] {
  const values: string[] = []
  let start = 0
  let depth = 0
  let isInString = false
  for (let at = 0; at < text.length; at++) {
    const character = text[at]
    if (character === '"') isInString = !isInString
    else if (isInString) at += Number(character === '\\')
    else if (character === '{') depth++
    else if (character === '}' && --depth === 0) {
      values.push(text.slice(start, at + 1))
      start = at + 1
    }
  }
  const rest = text.slice(start)
  if (rest.trim() !== '') values.push(rest)
  return values.length === 0 ? ['{}'] : values
}

function parse(type: Message<unknown>, text: string): unknown {
  try {
    return type.fromJson(JSON.parse(text.trim(), keepLargeIntegers) ?? {})
  } catch (error) {
    throw toGrpcError(error, status.invalidArgument)
  }
}

/** A 64-bit id written as a JSON number must not be rounded to a different id. */
function keepLargeIntegers(_name: string, value: unknown, context?: { source?: string }): unknown {
  return typeof value === 'number' && !Number.isSafeInteger(value) ? (context?.source ?? value) : value
}
