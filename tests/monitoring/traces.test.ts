/** Traces from real servers, as an OTLP receiver gets them. */

import assert from 'node:assert/strict'
import { AsyncLocalStorage } from 'node:async_hooks'
import { randomBytes } from 'node:crypto'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { credentials, Client as GrpcClient, Metadata } from '@grpc/grpc-js'
import { ROOT_CONTEXT } from '@opentelemetry/api'
import { TraceIdRatioBasedSampler } from '@opentelemetry/sdk-trace'
import { Redis } from 'ioredis'
import { actorsOf, type Client, connect } from 'orbitkv/client'
import { missingEtcd, TestCluster } from '../cluster/harness.ts'
import { root, temporaryFolder } from '../support/files.ts'
import { orbit, startServer } from '../support/orbit.ts'
import { nodeFlags } from '../support/process.ts'
import { eventually } from '../support/wait.ts'
import { Collector, type Span } from './collector.ts'
import { Relay } from './relay.ts'

const actorFlags = ['--actors', join(root, 'tests/monitoring/relay.ts')]
const callerSpan = '00f067aa0ba902b7'
const context = new AsyncLocalStorage<string>()
const newTrace = (): string => randomBytes(16).toString('hex')
const parentIn = (trace: string): string => `00-${trace}-${callerSpan}-01`

/** Runs `run` in a new trace, and resolves to its id. */
async function traced(run: () => Promise<unknown>): Promise<string> {
  const trace = newTrace()
  await context.run(parentIn(trace), run)
  return trace
}

/** Calls a relay in a new trace that has a `tracestate`, and resolves to the trace's id. */
async function callWithState(url: string, path: string, args: unknown[], tracestate: string): Promise<string> {
  const trace = newTrace()
  const init = { method: 'POST', body: JSON.stringify({ args }), headers: { traceparent: parentIn(trace), tracestate } }
  const reply = await fetch(`${url}/v1/actors/relay/${path}`, init)
  assert.ok(reply.ok, await reply.text())
  return trace
}

/** The spans from the caller's child downwards, which must form one chain. */
function chainOf(spans: readonly Span[], parent = callerSpan): Span[] {
  const children = spans.filter((span) => span.parent === parent)
  assert.ok(children.length <= 1)
  return children.flatMap((child) => [child, ...chainOf(spans, child.id)])
}

async function startCollector(t: TestContext): Promise<Collector> {
  const collector = await new Collector().start()
  t.after(() => collector.close())
  return collector
}

async function clientOf(t: TestContext, url: string, transport: 'http' | 'websocket' = 'websocket'): Promise<Client> {
  const client = await connect(url, { transport, timeout: 60_000, traceparent: () => context.getStore() })
  t.after(() => client.close())
  return client
}

async function serve(t: TestContext, collector: Collector, sample: string, flags: readonly string[], more = {}) {
  const env = {
    ...more,
    ORBIT_MONITORING_TRACES_ENDPOINT: collector.url,
    ORBIT_MONITORING_TRACES_SAMPLE: sample,
    OTEL_EXPORTER_OTLP_HEADERS: 'authorization=Bearer%20abc',
  }
  const server = await startServer(['--data', temporaryFolder(t).path, '--http-port=0', ...flags], { env })
  t.after(() => server.stop('SIGKILL'))
  return server
}

test("requests join their callers' traces", async (t) => {
  const collector = await startCollector(t)
  const server = await serve(t, collector, '0%', [...actorFlags, '--etcd-port=0', '--workers=2'])
  const { http, etcd } = server.listeners

  for (const transport of ['websocket', 'http'] as const) {
    await t.test(`calls that overlap keep their own traces over ${transport}`, async (t) => {
      const client = await clientOf(t, http.url, transport)
      const startedMs = Date.now()
      const [put, get, call] = await Promise.all([
        traced(() => client.put('secret', 'secret')),
        traced(() => client.get('secret')),
        traced(() => actorsOf(client).get(Relay, 'secret').pass(['b', 'c'])),
        client.put('untraced', 'value'),
      ])
      const [write] = await collector.trace(put, 1)
      assert.deepEqual([write.parent, write.kind, write.isError], [callerSpan, 2, false])
      assert.ok(
        write.startedMs > startedMs - 1000 && write.endedMs > write.startedMs && write.endedMs < Date.now() + 1000,
      )
      assert.equal(write.attributes['user.name'], 'default')
      assert.equal(write.attributes['orbit.protocol'], transport)
      assert.ok(Number(write.attributes['orbit.running_ms']) > 0)
      assert.ok(Number(write.attributes['orbit.committing_ms']) > 0)
      assert.equal((await collector.trace(get, 1))[0].parent, callerSpan)
      const names = chainOf(await collector.trace(call, 4)).map(({ name }) => name)
      assert.deepEqual(names, [`${transport} callActor`, 'relay.pass', 'relay.pass', 'relay.pass'])
      assert.equal(collector.authorization, 'Bearer abc')
    })
  }

  await t.test('a trace continues through messages, reminders and runs, but not forever', async (t) => {
    const actors = actorsOf(await clientOf(t, http.url))
    const trace = await callWithState(http.url, 'sender/post', [], 'vendor=kept')
    await collector.trace(trace, 18)
    await eventually(async () => (await actors.inspect(Relay, 'receiver')).reminders.length === 0)
    // The receiver's worker exports its spans in order.
    await collector.trace(await traced(() => actors.get(Relay, 'receiver').pass([])), 2)
    const chain = chainOf(await collector.trace(trace, 18))
    assert.deepEqual(new Set(chain.map(({ state }) => state)), new Set(['vendor=kept']))
    const names = chain.map(({ name }) => name)
    assert.deepEqual(names.slice(1), ['relay.post', 'relay.plan', 'relay.begin', ...Array(14).fill('relay.loop')])
  })

  await t.test('tracestate reaches nested calls, without invalid entries and unless it is too long', async () => {
    const statesOf = async (tracestate: string): Promise<unknown[]> => {
      const spans = await collector.trace(await callWithState(http.url, 'a/pass', [['b']], tracestate), 3)
      return spans.map(({ state }) => state || undefined)
    }
    assert.deepEqual(await statesOf('a=1,invalid,b=2'), Array(3).fill('a=1,b=2'))
    assert.deepEqual(await statesOf('a=1,'.repeat(200)), Array(3).fill(undefined))
  })

  await t.test('a failed actor call marks its spans', async (t) => {
    const actors = actorsOf(await clientOf(t, http.url))
    const trace = await traced(() => assert.rejects(actors.get(Relay, 'a').fail()))
    const errors = chainOf(await collector.trace(trace, 2)).map((span) => [span.attributes['error.type'], span.isError])
    // The route answers with a 4xx status, which is no fault of a server's span.
    assert.deepEqual(errors, [
      ['failed', false],
      ['actors.method_failed', true],
    ])
  })

  await t.test('gRPC metadata carries the context', async (t) => {
    const trace = newTrace()
    const client = new GrpcClient(`127.0.0.1:${etcd.port}`, credentials.createInsecure())
    t.after(() => client.close())
    const metadata = new Metadata()
    metadata.set('traceparent', parentIn(trace))
    const [put, same] = [Buffer.from('\n\x06secret'), (bytes: Buffer) => bytes]
    await new Promise((resolve) => client.makeUnaryRequest('/etcdserverpb.KV/Put', same, same, put, metadata, resolve))
    const [span] = await collector.trace(trace, 1)
    assert.deepEqual([span.name, span.parent, span.isError], ['etcd Put', callerSpan, false])
  })

  await t.test(
    'an invalid or unsampled traceparent is served without a span, and stopping exports the rest',
    async (t) => {
      const client = await clientOf(t, http.url, 'http')
      const before = collector.spans.length
      const [id, last] = [newTrace(), newTrace()]
      const ignored = [
        'nonsense',
        `00-${id}-${callerSpan}-00`,
        `ff-${id}-${callerSpan}-01`,
        `00-${id}-${'0'.repeat(16)}-01`,
        parentIn('0'.repeat(32)),
        parentIn('A'.repeat(32)),
        `${parentIn(id)}-more`,
      ]
      for (const traceparent of [...ignored, `01-${last}-${callerSpan}-01-more`]) {
        const reply = await fetch(`${http.url}/v1/kv/a`, { method: 'PUT', body: 'x', headers: { traceparent } })
        assert.ok(reply.ok, await reply.text())
      }
      await context.run('line\nbreak', () => client.put('a', 'y'))
      assert.equal((await server.stop()).code, 0)
      await collector.trace(last, 1)
      assert.deepEqual(
        collector.spans.slice(before).map(({ trace }) => trace),
        [last],
      )
      assert.doesNotMatch(JSON.stringify(collector.spans), /secret/)
    },
  )
})

test('sampled requests start traces, and a broken collector costs only spans', async (t) => {
  const collector = await startCollector(t)
  const server = await serve(t, collector, '100%', ['--workers=1'])
  const redis = new Redis(server.port, '127.0.0.1')
  t.after(() => redis.disconnect())
  const counted = async (outcome: string): Promise<number> => {
    const metrics = await (await fetch(server.listeners.metrics)).text()
    return Number(new RegExp(`^orbit_trace_spans_total\\{outcome="${outcome}"\\} (\\d+)`, 'm').exec(metrics)?.[1])
  }
  const client = await clientOf(t, server.listeners.http.url)

  collector.state = 'refusing'
  await client.put('a', 'b')
  await server.run.says(/could not export traces/, 'stderr')
  assert.ok((await counted('failed')) > 0)

  collector.state = 'working'
  const span = await eventually(async () => {
    await redis.set('a', 'b')
    return collector.spans.find(({ name }) => /^redis set$/i.test(name))
  })
  assert.equal(span.parent, '')
  await eventually(() => counted('exported'))
  redis.disconnect()

  collector.state = 'silent'
  await eventually(async () => {
    await Promise.all(Array.from({ length: 1000 }, () => traced(() => client.get('a'))))
    return counted('dropped')
  })
  const { code, stderr } = await server.stop()
  assert.equal(code, 0)
  assert.equal(stderr.match(/could not export traces/g)?.length, 1)
})

test('a trace crosses nodes, also through one that does not trace', { skip: missingEtcd }, async (t) => {
  const collector = await startCollector(t)
  const env = { ORBIT_MONITORING_TRACES_ENDPOINT: collector.url, ORBIT_MONITORING_TRACES_SAMPLE: '0%' }
  const cluster = await new TestCluster(t, { args: actorFlags }).start((index) => (index < 2 ? { env } : {}))
  const ids = Array.from({ length: 14 }, (_, index) => `relay ${index}`)
  const trace = await eventually(async () => {
    const trace = newTrace()
    const init = { method: 'POST', body: JSON.stringify({ args: [ids] }), headers: { traceparent: parentIn(trace) } }
    const reply = await fetch(`${cluster.nodes[0].url}/v1/actors/relay/first/pass`, init)
    assert.ok(reply.ok, await reply.text())
    return trace
  })
  // Each node exports on its own, and the chain has a gap until both have.
  const spans = await eventually(async () => {
    const spans = await collector.trace(trace, 3)
    const nodes = new Set(spans.map(({ attributes }) => attributes['service.instance.id']))
    return nodes.has('n1') && nodes.has('n2') && chainOf(spans).length === spans.length ? spans : undefined
  })
  assert.ok(spans.length < ids.length + 2, 'some of the actors are on the third node')
})

test('a bad endpoint or a missing package stops the start, with the remedy', async (t) => {
  const args = ['serve', '--data', temporaryFolder(t).path, '--redis-port=0', '--metrics-port=0', '--workers=1']
  const failure = async (endpoint: string, flags = nodeFlags): Promise<string> => {
    const { code, stderr } = await orbit(args, {
      env: { ORBIT_MONITORING_TRACES_ENDPOINT: endpoint },
      nodeFlags: flags,
    })
    assert.notEqual(code, 0)
    return stderr
  }
  const { url } = await startCollector(t)
  assert.match(await failure(url.replace('http://', '')), /must be a URL/)
  const withPassword = await failure(url.replace('//', '//ann:hunter2@'))
  assert.match(withPassword, /OTEL_EXPORTER_OTLP_HEADERS/)
  assert.doesNotMatch(withPassword, /hunter2/)
  const hide = `import { registerHooks } from 'node:module'
    registerHooks({ resolve: (name, context, next) => next(name.replace('@opentelemetry/', '@absent/'), context) })`
  const flags = [...nodeFlags, `--import=data:text/javascript,${encodeURIComponent(hide)}`]
  assert.match(await failure(url, flags), /npm install @opentelemetry\/api @opentelemetry\/sdk-trace /)
  // The standard variable may be meant for another process.
  const server = await startServer(args.slice(1, 3), { env: { OTEL_EXPORTER_OTLP_ENDPOINT: url }, nodeFlags: flags })
  assert.match((await server.stop()).stderr, /gets no traces: .*npm install/)
})

test("a server follows OpenTelemetry's variables, a parent's state and decision, and the rules for a status", async (t) => {
  const collector = await new Collector().start()
  t.after(() => collector.close())
  const server = await serve(t, collector, '0%', [], {
    OTEL_RESOURCE_ATTRIBUTES: 'deployment.environment.name=staging,service.name=loses',
    OTEL_SERVICE_NAME: 'wins',
    OTEL_TRACES_SAMPLER: 'parentbased_always_on',
  })
  const { url } = server.listeners.http
  const id = newTrace()
  const client = await connect(url, { traceparent: () => `00-${newTrace()}-${callerSpan}-00` })
  await Promise.all([client.get('a'), client.get('b'), client.put('c', 'value')])
  await client.close()
  const headers = { traceparent: parentIn(id), tracestate: 'vendor=kept' }
  const refused = await fetch(`${url}/v1/kv/c`, {
    method: 'PUT',
    body: 'x',
    headers: { ...headers, 'if-none-match': '*' },
  })
  assert.ok(refused.status >= 400 && refused.status < 500, String(refused.status))
  await fetch(`${url}/v1/kv/c`, { method: 'DELETE' })
  await server.stop()
  const [{ state, isError, attributes }] = await collector.trace(id, 1)
  assert.deepEqual(
    [state, isError, attributes['error.type'], attributes['service.name'], attributes['deployment.environment.name']],
    ['vendor=kept', false, 'failed', 'wins', 'staging'],
  )
  const names = collector.spans.map(({ name }) => name).filter((name) => /get|put|delete|batch|packed/i.test(name))
  assert.equal(names.length, 2, `only the request with a sampled parent and the one without a parent: ${names}`)

  const disabled = await serve(t, collector, '100%', [], { OTEL_SDK_DISABLED: 'true' })
  const before = collector.spans.length
  await fetch(`${disabled.listeners.http.url}/v1/kv/c`, { headers })
  await disabled.stop()
  assert.equal(collector.spans.length, before)
})

test("the standard endpoint applies, a trace's id decides its sampling, and only failures are errors", async (t) => {
  const collector = await startCollector(t)
  const env = {
    OTEL_EXPORTER_OTLP_ENDPOINT: collector.url,
    OTEL_TRACES_SAMPLER: 'traceidratio',
    OTEL_TRACES_SAMPLER_ARG: '0.5',
  }
  const server = await startServer(
    ['--data', temporaryFolder(t).path, '--http-port=0', '--etcd-port=0', '--workers=2'],
    { env },
  )
  t.after(() => server.stop('SIGKILL'))
  const { http, etcd } = server.listeners
  const redis = new Redis(server.url)
  const traces = Array.from({ length: 40 }, newTrace)
  for (const trace of traces) {
    const headers = { traceparent: parentIn(trace) }
    await fetch(`${http.url}/v1/kv/absent`, { headers })
    await fetch(`${etcd.url}/v3/kv/put`, { method: 'POST', body: '{}', headers })
    // Half of these keys belong to the other worker.
    await assert.rejects(redis.eval('error("broken")', 1, trace))
    await redis.call('eval_ro', 'redis.pcall("nonsense") return 1', 1, trace)
  }
  redis.disconnect()
  await server.stop()
  const application = new TraceIdRatioBasedSampler(0.5)
  assert.deepEqual(
    traces.map((id) => collector.spans.filter(({ trace }) => trace === id).length),
    traces.map((id) => (application.shouldSample(ROOT_CONTEXT, id).decision === 0 ? 0 : 2)),
  )
  const outcomes = collector.spans
    .filter(({ name }) => /get|Put|eval/.test(name))
    .map(({ name, isError, attributes }) => `${name} ${isError} ${attributes['error.type']}`)
  assert.deepEqual([...new Set(outcomes)].sort(), [
    'etcd Put false failed',
    'http get false undefined',
    'redis eval true failed',
    'redis eval_ro false undefined',
  ])
})
