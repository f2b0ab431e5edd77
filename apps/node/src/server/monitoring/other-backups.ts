/** Warns if a server has created its store beside the backups of another, as it does when its volume is not mounted. */

import type { Repository } from '../../directory/backup/repository.ts'
import type { WorkerContext } from '../component.ts'
import { otherBackupsWarning } from '../verdict/directory.ts'
import { nodeWarnings, type Warning } from './warnings.ts'

/**
 * Lists the target once, while the server serves. Its own first backup may be there by then, so `ownSet` gives the id of its
 * store or sharded directory. Call the result once the server has joined. Spec of the names: docs/formats/backup-v1.md
 */
export function warnOfOtherBackups(
  worker: WorkerContext,
  { top }: Repository,
  ownSet: () => Promise<string>,
): () => void {
  const stop = new AbortController()
  worker.onStop(() => stop.abort())
  const find = async (): Promise<Warning[]> => {
    const own = await ownSet()
    for (const prefix of ['', 'sets/']) {
      for await (const key of top.objects.list(prefix, { shallow: true, signal: stop.signal })) {
        const [, store, set = store] = /^(?:([\da-f]{32})\/|sets\/(.+)-\d+-[\da-f]{32})$/.exec(key) ?? []
        if (set !== undefined && set !== own) return [otherBackupsWarning(worker.config)]
      }
    }
    return []
  }
  let found: Promise<Warning[]> | undefined
  // The backups themselves report a target that fails.
  const source = (): Promise<Warning[]> => (found ??= find().catch(() => []))
  const warnings = worker.shared(nodeWarnings)
  warnings.sources.push(source)
  return () => warnings.refresh(source)
}
