/** Copies this node's replica of a shard that has no leader, for the recovery of a shard that was split off it. */

import type { ClusterClient } from '../client.ts'
import type { NodeOptions } from '../options.ts'
import { type SourceProtocol, sourceMethod } from './source.ts'

/** Writes a closed store at `path`. A recovery keeps the batches that are not known to be committed, so it has those too. */
export async function copyWhole(
  { client, nodeId, storage }: Pick<NodeOptions, 'nodeId' | 'storage'> & { readonly client: ClusterClient },
  { shard, parent, path }: { readonly shard: number; readonly parent: number; readonly path: string },
): Promise<void> {
  const ask = (method: keyof SourceProtocol, head = 0): Promise<Uint8Array | undefined> =>
    client.callShard(nodeId, parent, sourceMethod, [parent, method, { head }])
  async function* chunks(): AsyncGenerator<Uint8Array> {
    for (let chunk = await ask('chunk'); chunk !== undefined; chunk = await ask('chunk')) yield chunk
  }
  await ask('begin')
  await storage.install(path, chunks()).finally(() => ask('release'))
  const store = await storage.open(shard, path, false)
  try {
    const { log } = store
    for (let rest = await ask('rest', log.head); rest !== undefined; rest = await ask('rest', log.head))
      log.append(rest)
    await log.sync()
  } finally {
    await store.close()
  }
}
