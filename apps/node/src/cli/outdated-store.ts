/** Keeps commands from mistaking the standalone store that a cluster was created from for the cluster's data. */

import { hasStore } from '@orbitkv/log/layout'
import { realDisk } from '@orbitkv/runtime'
import { isClusterNode, nodeDirectoryError } from '../directory/cluster.ts'
import { hasShards } from '../directory/sharded.ts'
import type { Context } from './context.ts'

/** A command that has the node's settings and no --data means the cluster, so it fails. Any other only warns. */
export function checkOutdatedStore({ args, config, progress }: Context): void {
  const disk = realDisk()
  const path = config.get('persistence.mmap.data_dir')
  if (!isClusterNode(path) || !(hasStore(disk, path) || hasShards(disk, path))) return
  if (config.get('cluster.coordinator') !== '' && !args.typed('data')) throw nodeDirectoryError({ path })
  progress.write(`warning: using the outdated standalone store in ${path}; reach the cluster's data with --url\n`)
}
