/**
 * The data directory of a cluster node. The node keeps its files in DATA/cluster, beside any standalone store that
 * provided the cluster's initial data. Spec: docs/formats/cluster-v1.md
 */

import { readFileSync } from 'node:fs'
import { hostname } from 'node:os'
import { OrbitError } from '@orbitkv/base'
import { clusterPath, nodeErrors } from '@orbitkv/cluster/directory'
import { realDisk } from '@orbitkv/runtime'
import type { Configuration } from '../config/load.ts'

export { clusterPath }

interface RecordedNode {
  readonly node: string
  readonly directory: string
  readonly cluster?: { readonly id: string }
}

/** Who the directory's node is. Undefined if it has no readable record, whose damage the start reports. */
export function recordedNode(config: Configuration): RecordedNode | undefined {
  try {
    return JSON.parse(readFileSync(`${clusterPath(config.get('persistence.mmap.data_dir'))}/node.json`, 'utf8')).state
  } catch {
    return undefined
  }
}

export function nodeIdOf(config: Configuration): string {
  return config.get('node.id') || recordedNode(config)?.node || hostname()
}

export function isClusterNode(dataDirectory: string): boolean {
  return realDisk().exists(`${clusterPath(dataDirectory)}/node.json`)
}

/**
 * Throws if the directory belongs to a cluster node. Opened as a standalone store, it would look empty, or show the
 * outdated data that the cluster was created from.
 */
export function assertNotClusterNode(dataDirectory: string): void {
  if (isClusterNode(dataDirectory)) throw nodeErrors.needs_coordinator({ path: dataDirectory })
}

export function nodeDirectoryError(details: OrbitError['details'], cause?: unknown): OrbitError {
  const text = '{path} is the data directory of a cluster node; leave it as it is, and reach its data with --url'
  return new OrbitError('engine.not_a_store', { retry: 'no', text }, details, cause)
}
