/**
 * Sends a worker's spans to an OpenTelemetry collector. The official packages are optional peers, and only this file loads
 * them.
 *
 * Invariant: no request waits for the collector. A slow or dead one costs spans, which a metric counts.
 */

import { hostname } from 'node:os'
import type { SpanExporter, SpanProcessor } from '@opentelemetry/sdk-trace'
import { messageOf, minute, second } from '@orbitkv/base'
import { counter, samplesBy } from '@orbitkv/metrics'
import { assertPeerVersion } from '@orbitkv/runtime'
import type { Env } from '../../config/load.ts'
import { cliErrors } from '../../errors.ts'
import { version } from '../../version.ts'
import { accessRegistry } from '../access.ts'
import type { Component, WorkerContext } from '../component.ts'
import { type Sampling, Tracer, tracerHandle } from '../tracer.ts'

const queuedSpansMax = 2048
const attributeCharsMax = 256
const exportDelayMs = second
/** Includes the exporter's retries. */
const exportMsMax = 5 * second
/** How long a stopping server waits for its last export. */
const flushMsMax = 2 * second
const packages = ['api', 'sdk-trace', 'resources', 'exporter-trace-otlp-proto'].map((name) => `@opentelemetry/${name}`)

export async function start(worker: WorkerContext): Promise<Component> {
  if (isTurnedOff(worker.env)) return {}
  const { config, env, logger } = worker
  if (config.get('monitoring.traces.endpoint') !== '') {
    const url = new URL(config.get('monitoring.traces.endpoint'))
    if (url.pathname === '/') url.pathname = '/v1/traces'
    return exportTo(url, worker)
  }
  // Platforms set the standard variables for every process, so a server that cannot follow them still starts.
  const decline = (reason: string): Component => {
    if (worker.index === 0) logger.log('warn', `the endpoint in OTEL_EXPORTER_OTLP_* gets no traces: ${reason}`)
    return {}
  }
  const url = URL.parse(
    env.OTEL_EXPORTER_OTLP_TRACES_ENDPOINT || `${env.OTEL_EXPORTER_OTLP_ENDPOINT?.replace(/\/$/, '')}/v1/traces`,
  )
  const protocol = env.OTEL_EXPORTER_OTLP_TRACES_PROTOCOL || env.OTEL_EXPORTER_OTLP_PROTOCOL
  if (url === null || !/^https?:$/.test(url.protocol) || protocol === 'grpc') {
    return decline("set monitoring.traces.endpoint to the URL of the collector's HTTP port")
  }
  return exportTo(url, worker).catch((error: unknown) => decline(messageOf(error)))
}

type Packages = [
  typeof import('@opentelemetry/api'),
  Tracing,
  typeof import('@opentelemetry/resources'),
  typeof import('@opentelemetry/exporter-trace-otlp-proto'),
]

async function loadPackages(): Promise<Packages> {
  for (const name of packages) assertPeerVersion(name, import.meta.url)
  return Promise.all([
    import('@opentelemetry/api'),
    loadSdk(),
    import('@opentelemetry/resources'),
    import('@opentelemetry/exporter-trace-otlp-proto'),
  ]).catch((error: unknown) => {
    throw cliErrors.tracing_missing({ reason: messageOf(error).split('\n', 1)[0], names: packages.join(' ') }, error)
  })
}

/** Throws if tracing is on, and its packages are missing. */
export async function checkPackages(env: Env): Promise<void> {
  if (!isTurnedOff(env)) await loadPackages()
}

function isTurnedOff({ OTEL_SDK_DISABLED: disabled, OTEL_TRACES_EXPORTER: exporter }: Env): boolean {
  return disabled?.trim().toLowerCase() === 'true' || exporter?.trim().toLowerCase() === 'none'
}

async function exportTo(url: URL, worker: WorkerContext): Promise<Component> {
  const { config, clock } = worker
  const [api, sdk, { detectResources, envDetector, resourceFromAttributes }, { OTLPTraceExporter }] =
    await loadPackages()
  const counts = new SpanCounts(worker)
  const exporter = counts.afterQueue(new OTLPTraceExporter({ url: url.href, timeoutMillis: exportMsMax }))
  const queue = sdk.newQueue(exporter, { maxQueueSize: queuedSpansMax, scheduledDelayMillis: exportDelayMs })
  const provider = new sdk.TracerProvider({
    resource: resourceFromAttributes({
      'service.name': 'orbitkv',
      'service.version': version,
      'service.instance.id': config.get('node.id') || hostname(),
    }).merge(detectResources({ detectors: [envDetector] })),
    sampler: new sdk.AlwaysOnSampler(),
    spanLimits: { attributeValueLengthLimit: attributeCharsMax },
    spanProcessors: [counts.beforeQueue(queue)],
  })
  const sampling = samplingOf(worker.env, Number.parseFloat(config.get('monitoring.traces.sample')) / 100)
  const byRatio = new sdk.TraceIdRatioBasedSampler(sampling.sampledShare)
  const isTraceSampled = (traceId: string): boolean =>
    byRatio.shouldSample(api.ROOT_CONTEXT, traceId).decision === sdk.SamplingDecision.RECORD_AND_SAMPLED
  const tracer = new Tracer({ api, isTraceSampled, spans: provider.getTracer('orbitkv', version), clock, ...sampling })
  worker.shared(tracerHandle).tracer = tracer
  worker.shared(accessRegistry).requests.onEnd = tracer.endRequest
  worker.onStop(() => Promise.race([provider.shutdown().catch(() => {}), clock.sleep(flushMsMax)]))
  return {
    metrics: () => [
      counter(
        'orbit_trace_spans_total',
        'Spans that the collector accepted (exported), whose export failed, or that found the queue full (dropped).',
        samplesBy('outcome', counts.byOutcome),
      ),
    ],
  }
}

/** `OTEL_TRACES_SAMPLER` overrides the setting. As the specification asks, a value that is not understood is ignored. */
export function samplingOf(env: WorkerContext['env'], sampledShare: number): Sampling {
  const [, parentBased, name] =
    /^(parentbased_)?(always_on|always_off|traceidratio)$/.exec(env.OTEL_TRACES_SAMPLER?.trim().toLowerCase() ?? '') ??
    []
  if (name === undefined) return { sampledShare }
  const ratio = Number(env.OTEL_TRACES_SAMPLER_ARG || 1)
  const share = name === 'always_off' ? 0 : name === 'traceidratio' && ratio >= 0 && ratio <= 1 ? ratio : 1
  return { sampledShare: share, ignoresParents: parentBased === undefined }
}

type Sdk = typeof import('@opentelemetry/sdk-trace')
type QueueOptions = { readonly maxQueueSize: number; readonly scheduledDelayMillis: number }

interface Tracing
  extends Pick<Sdk, 'TracerProvider' | 'AlwaysOnSampler' | 'TraceIdRatioBasedSampler' | 'SamplingDecision'> {
  newQueue(exporter: SpanExporter, options: QueueOptions): SpanProcessor
}

/** Most releases of SDK 2 have `sdk-trace-base` in place of `sdk-trace`. */
async function loadSdk(): Promise<Tracing> {
  try {
    const sdk = await import('@opentelemetry/sdk-trace')
    return { ...sdk, newQueue: (exporter, options) => new sdk.BatchSpanProcessor({ exporter, ...options }) }
  } catch (error) {
    assertPeerVersion('@opentelemetry/sdk-trace-base', import.meta.url)
    // The cast keeps the compiler from looking for a package that the repository does not install.
    const base = await import('@opentelemetry/sdk-trace-base' as string).catch(() => Promise.reject(error))
    return {
      ...base,
      TracerProvider: base.BasicTracerProvider,
      newQueue: (exporter, options) => new base.BatchSpanProcessor(exporter, options),
    }
  }
}

/** Watches both ends of the SDK's queue, which by itself loses spans silently. */
class SpanCounts {
  readonly byOutcome = { exported: 0, failed: 0, dropped: 0 }
  readonly #worker: WorkerContext
  #queued = 0
  #nextWarningMs = 0

  constructor(worker: WorkerContext) {
    this.#worker = worker
  }

  beforeQueue(queue: SpanProcessor): SpanProcessor {
    return {
      onStart: (span, context) => queue.onStart(span, context),
      onEnd: (span) => {
        if (this.#queued === queuedSpansMax) this.byOutcome.dropped++
        else {
          this.#queued++
          queue.onEnd(span)
        }
      },
      forceFlush: () => queue.forceFlush(),
      shutdown: () => queue.shutdown(),
    }
  }

  afterQueue(exporter: SpanExporter): SpanExporter {
    return {
      export: (spans, done) => {
        this.#queued -= spans.length
        exporter.export(spans, (result) => {
          const isExported = result.code === 0
          this.byOutcome[isExported ? 'exported' : 'failed'] += spans.length
          if (!isExported) this.#warn(result.error)
          done(result)
        })
      },
      shutdown: () => exporter.shutdown(),
    }
  }

  #warn(error: unknown): void {
    const { clock, logger } = this.#worker
    if (clock.monotonic() < this.#nextWarningMs) return
    this.#nextWarningMs = clock.monotonic() + minute
    logger.log('warn', 'could not export traces; check the collector and monitoring.traces.endpoint', error)
  }
}
