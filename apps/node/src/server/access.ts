/** Builds the access control settings and the user registry from the configuration. */

import { type AccessRegistry, accessConfig, type ClientTableOptions } from '@orbitkv/access'
import { GiB, MiB, minute } from '@orbitkv/base'
import { type AccessSettings, createAccessRegistry } from '@orbitkv/redis'
import { memoryBytes } from '@orbitkv/runtime'
import { accessSettings } from '../config/keys.ts'
import type { Configuration } from '../config/load.ts'
import { auditFile } from './audit-file.ts'
import type { WorkerContext } from './component.ts'
import { nodeWarnings } from './monitoring/warnings.ts'
import { usersFile } from './users/file.ts'

/** The protocols need room for their largest requests. */
const buffersBytesMin = 128 * MiB
/** What the default budget allows the other protocols, beside all that Redis's own limit allows. */
const otherBuffersBytes = 1 * GiB

/**
 * Creates the registry of users and their permissions. Get it with `worker.shared(accessRegistry)`, so that all
 * components of a worker use the same one.
 */
export function accessRegistry(worker: WorkerContext): AccessRegistry {
  const { config } = worker
  const registry = createAccessRegistry({ ...accessOf(config), clients: clientTableOptions(worker) })
  const auditPath = config.get('access.audit_file')
  if (auditPath !== '') {
    const file = auditFile(auditPath, worker)
    registry.audit.write = file
    registry.audit.sync = file.sync
    worker.shared(nodeWarnings).sources.push(file.warnings)
  }
  return registry
}

export function clientTableOptions(worker: WorkerContext): ClientTableOptions {
  const { config, clock, logger, workerCount, clientCounters } = worker
  const redisBytes = config.get('redis.buffers_bytes_max')
  const wantedBytes = config.get('server.buffers_bytes_max') || redisBytes + otherBuffersBytes
  const shareBytes = Math.floor((config.get('store.memory_bytes_max') || memoryBytes()) / 4 / workerCount)
  let loggedMs = Number.NEGATIVE_INFINITY
  return {
    clock,
    counters: clientCounters,
    buffersBytesMax: Math.max(buffersBytesMin, wantedBytes),
    // Pausing a stream refuses nothing, so it may follow the memory budget.
    congestedBytes: Math.max(buffersBytesMin, Math.min(wantedBytes, shareBytes, GiB)) / 4,
    onEviction({ protocol, user = '', remote, bufferedBytes }, reason) {
      if (clock.monotonic() < loggedMs + minute) return
      loggedMs = clock.monotonic()
      const fields = { protocol, user, address: remote.host, bufferedBytes, code: reason.code }
      logger.tell('warn', `closing connections: ${reason.message}`, fields)
    },
  }
}

export function accessOf(config: Configuration): AccessSettings {
  const path = config.get('redis.acl_file')
  return {
    limits: accessConfig.parse(accessSettings(config.get)),
    password: config.get('redis.requirepass'),
    previousPassword: config.get('redis.previous_requirepass'),
    hasChannelsAtFirst: config.get('redis.acl_pubsub_default') === 'allchannels',
    ...(path === '' ? {} : { file: usersFile(path, config.get('redis.requirepass') !== '') }),
  }
}
