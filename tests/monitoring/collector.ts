/** An OTLP receiver on loopback. It decodes spans with protobufjs, independently of the exporter's encoder. */

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { buffer } from 'node:stream/consumers'
import protobuf from 'protobufjs'
import { eventually } from '../support/wait.ts'

/** The fields of opentelemetry/proto/trace/v1/trace.proto that the tests read. */
const exportRequest = protobuf
  .parse(`syntax = "proto3";
    message Request { repeated ResourceSpans resources = 1; }
    message ResourceSpans { Resource resource = 1; repeated ScopeSpans scopes = 2; }
    message Resource { repeated Attribute attributes = 1; }
    message ScopeSpans { repeated Span spans = 2; }
    message Span {
      bytes trace = 1; bytes id = 2; string state = 3; bytes parent = 4; string name = 5; int32 kind = 6;
      fixed64 start = 7; fixed64 end = 8; repeated Attribute attributes = 9; Status status = 15;
    }
    message Status { int32 code = 3; }
    message Attribute { string key = 1; Value value = 2; }
    message Value { oneof value { string text = 1; int64 integer = 3; double number = 4; } }`)
  .root.lookupType('Request')

type Attributes = Record<string, string | number>

export interface Span {
  readonly trace: string
  readonly id: string
  readonly parent: string
  readonly state: string | undefined
  readonly name: string
  readonly kind: number
  readonly startedMs: number
  readonly endedMs: number
  readonly isError: boolean
  /** With those of its resource. */
  readonly attributes: Attributes
}

export class Collector {
  readonly spans: Span[] = []
  url = ''
  authorization: string | undefined
  /** `silent` leaves exports unanswered. */
  state: 'working' | 'silent' | 'refusing' = 'working'
  readonly #server = createServer(async (request, response) => {
    const body = await buffer(request).catch(() => undefined)
    if (body === undefined || this.state === 'silent') return
    this.authorization = request.headers.authorization
    if (this.state === 'working' && request.url === '/v1/traces') this.spans.push(...spansIn(body))
    else response.statusCode = 404
    response.end()
  })

  async start(): Promise<this> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    this.url = `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
    return this
  }

  /** Waits until a trace has at least `count` spans. */
  async trace(id: string, count: number): Promise<Span[]> {
    const spans = (): Span[] => this.spans.filter(({ trace }) => trace === id)
    await eventually(() => spans().length >= count)
    return spans()
  }

  close(): void {
    this.#server.close()
    this.#server.closeAllConnections()
  }
}

function* spansIn(body: Buffer): Generator<Span> {
  const hex = (bytes: Buffer | undefined): string => bytes?.toString('hex') ?? ''
  const { resources } = exportRequest.toObject(exportRequest.decode(body), { longs: Number, arrays: true })
  for (const { resource, scopes } of resources) {
    for (const { trace, id, state, parent, name, kind, start, end, status, attributes } of scopes[0].spans) {
      const pairs = [...resource.attributes, ...attributes].map(({ key, value }) => [key, Object.values(value)[0]])
      yield {
        trace: hex(trace),
        id: hex(id),
        parent: hex(parent),
        state,
        name,
        kind,
        startedMs: start / 1e6,
        endedMs: end / 1e6,
        isError: status?.code === 2,
        attributes: Object.fromEntries(pairs),
      }
    }
  }
}
