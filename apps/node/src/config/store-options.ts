/** Converts a configuration to the options of `open`. */

import { MiB } from '@orbitkv/base'
import { withoutRecording } from '@orbitkv/engine'
import type { S3Config } from '@orbitkv/objects/config'
import { memoryBytes } from '@orbitkv/runtime'
import type { Backend, OpenOptions } from 'orbitkv'
import { s3Settings, storeSettings } from './keys.ts'
import type { Configuration } from './load.ts'
import { tierOptions } from './tier-keys.ts'

/** The approximate memory that a busy worker uses for its code and heap. */
const workerBytes = 128 * MiB

export function storeOptions(config: Configuration): OpenOptions & { backend: Backend } {
  const backend = config.get('persistence.backend')
  const budgetBytes = config.get('store.memory_bytes_max') || memoryBytes()
  // The store tells an unset limit, which follows from the budget, from one that is set to 0.
  const { indexBytesMax, ...settings } = storeSettings(config.get)
  const isIndexLimitSet = config.effective('store.index_bytes_max').origin.kind !== 'default'
  return {
    ...settings,
    ...(isIndexLimitSet && { indexBytesMax: indexBytesMax as number }),
    backend,
    memoryBytesMax: Math.max(Math.ceil(budgetBytes / 4), budgetBytes - config.get('server.workers') * workerBytes),
    // A server records its configuration for the whole directory, and a command records nothing.
    ...withoutRecording,
    // A sync on the event loop would block the server's other clients.
    syncOnLoop: false,
    directCommits: config.get('store.direct_commits') === 'off' ? 'off' : 'on',
    ...(backend === 'rocksdb' && { createIfMissing: config.get('persistence.rocksdb.create_if_missing') }),
    durability: config.get('persistence.mmap.sync_mode'),
    tiering: tierOptions(config.get, s3Options(config)),
  }
}

/** `[persistence.s3]` as options. */
export function s3Options(config: Configuration): Partial<S3Config> {
  return s3Settings(config.get)
}
