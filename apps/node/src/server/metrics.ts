/**
 * A node's metrics endpoint, and the machine-level metrics.
 *
 * If the default address is in use, the server logs a warning and runs without metrics. Failure to listen on an
 * explicitly configured address is an error.
 */

import { statfsSync } from 'node:fs'
import { OrbitError } from '@orbitkv/base'
import type { MachineResources } from '@orbitkv/metrics'
import { counter, type Family, type MetricsPage, samplesBy, startMetrics } from '@orbitkv/metrics'
import { type Clock, diskSpace, memoryBytes, type Network } from '@orbitkv/runtime'
import type { Configuration } from '../config/load.ts'
import { portOf } from './listener.ts'
import type { Logger } from './log.ts'

export interface NodeMetricsOptions {
  readonly config: Configuration
  readonly network: Network
  readonly clock: Clock
  readonly logger: Logger
  /** Called for each scrape. */
  readonly collect: (machine: MachineResources) => readonly Family[] | Promise<readonly Family[]>
  /**
   * Backs the readiness probe. Resolves to the reason why the node should get no traffic, or undefined if it is ready.
   */
  readonly notReady?: () => Promise<string | undefined>
  /** The data directory; undefined for the memory backend. */
  readonly folder: string | undefined
}

/** Starts the metrics endpoint. Resolves to undefined if metrics are disabled or the default address is unavailable. */
export async function startNodeMetrics(options: NodeMetricsOptions): Promise<MetricsPage | undefined> {
  const { config, network, clock, logger, collect, folder } = options
  const wanted = portOf(config, 'metrics')
  if (wanted === undefined) return undefined
  const { host, port, isOptional } = wanted
  try {
    const page = await startMetrics({
      network,
      clock,
      host,
      port,
      collect: () => collect(machineResources(folder)),
      notReady: options.notReady,
      onError: (error) => logger.log('error', 'cannot collect the metrics', error),
    })
    logger.tell('debug', 'metrics', { url: `http://${page.address.host}:${page.address.port}/metrics` })
    return page
  } catch (error) {
    if (!isOptional || !(error instanceof OrbitError)) throw error
    logger.log(
      'warn',
      'metrics are disabled: the default address is unavailable (choose another with --metrics-port)',
      error,
    )
    return undefined
  }
}

export function turnedAwayFamily(countByListener: Readonly<Record<string, number>>): Family {
  return counter(
    'orbit_listener_dropped_total',
    'Connections that a listener has closed at once because it was full.',
    samplesBy('listener', countByListener),
  )
}

export function machineResources(folder: string | undefined): MachineResources {
  return { memoryTotalBytes: memoryBytes(), storageFreeBytes: folder === undefined ? 0 : freeBytesOf(folder) }
}

/** NaN if the folder is gone or its disk has failed. The other metrics report that, so they must still be collected. */
function freeBytesOf(folder: string): number {
  try {
    return diskSpace(folder, statfsSync(folder)).freeBytes
  } catch {
    return Number.NaN
  }
}

/** Adds the processes that run actor code to the node's memory. It takes merged metrics, since each worker knows only its own. */
export function withActorMemory(families: readonly Family[]): Family[] {
  const actorBytes = families.find(({ name }) => name === 'orbit_actor_memory_bytes')?.samples[0].value ?? 0
  return families.map((family) =>
    family.name === 'orbit_memory_usage_bytes'
      ? { ...family, samples: [{ value: family.samples[0].value + actorBytes }] }
      : family,
  )
}
