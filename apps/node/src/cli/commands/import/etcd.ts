/**
 * `orbit import` of etcd data into the etcd shard of a data directory.
 * The shard is built under another name and renamed when it is complete, so a server never sees part of an import.
 */

import { existsSync } from 'node:fs'
import { rename, rm } from 'node:fs/promises'
import { dirname, join } from 'node:path'
import { etcdErrors, type Loaded, loadContents, type Page } from '@orbitkv/etcd'
import { entriesOf } from '@orbitkv/log/layout'
import { realDisk, realRandomUint32 } from '@orbitkv/runtime'
import { open } from 'orbitkv'
import { etcdDirectory } from '../../../config/etcd-keys.ts'
import { isClusterNode } from '../../../directory/cluster.ts'
import { checkCreation } from '../../../directory/creation.ts'
import { folderOptions } from '../../../directory/folder-options.ts'
import { cliErrors } from '../../../errors.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { stoppedError } from '../../interrupts.ts'
import { openFolder, serverOf } from '../../open-target.ts'
import { contentNotes, etcdSource } from './etcd-source.ts'
import { type ImportSummary, noCounts, summaryLines } from './summary.ts'

export async function importEtcd(context: Context): Promise<number> {
  const { args, config, clock, output } = context
  const unusable = serverOf(context) === undefined ? ['on-error', 'rejects'].find((flag) => args.typed(flag)) : 'url'
  if (unusable !== undefined) throw cliErrors.flag_not_here({ flag: `--${unusable}`, what: 'the format etcd' })
  if (config.get('persistence.backend') === 'memory') throw cliErrors.memory_backend()
  checkCreation(config)
  const startedMs = clock.monotonic()
  const directory = config.get('persistence.mmap.data_dir')
  const target = join(directory, etcdDirectory)
  const source = etcdSource(context, args.operand(0) as string, `${target}.snapshot-${process.pid}`)
  if (isClusterNode(directory)) throw etcdErrors.target_in_cluster({ path: directory })
  if (existsSync(target)) throw etcdErrors.target_exists({ path: target })
  // Create the top-level store, because a server rejects a directory that has files but no store.
  if (entriesOf(realDisk(), directory).length === 0) await (await openFolder(context, 'create')).close()
  const loaded = await buildShard(context, source.pages, target)
  const summary: ImportSummary = {
    ...noCounts,
    file: source.name,
    target,
    finished: true,
    records: loaded.keys,
    stored: loaded.keys,
    resumed_at: 0,
    rejects_file: null,
    notes: [...contentNotes(loaded), ...loginNotes(loaded)],
    seconds: Math.round(clock.monotonic() - startedMs) / 1000,
  }
  if (context.json) await output.json(summary)
  else await output.lines(summaryLines(summary, 'key'))
  return exitCodes.ok.code
}

async function buildShard(
  { args, config, interrupts }: Context,
  pages: AsyncIterable<Page>,
  target: string,
): Promise<Loaded> {
  const staging = `${target}.import-${process.pid}`
  await rm(staging, { recursive: true, force: true })
  try {
    const store = await open(staging, await folderOptions(config, { directory: etcdDirectory }))
    const options = { bumpRevision: args.number('bump-revision') }
    const loaded = await loadContents(store, pages, realRandomUint32, options).finally(() => store.close())
    await rename(staging, target)
    await realDisk().syncDirectory(dirname(target))
    return loaded
  } catch (error) {
    await rm(staging, { recursive: true, force: true })
    throw interrupts.signal.aborted ? stoppedError(interrupts, 'nothing imported') : error
  }
}

/**
 * Returns advice on logging in after the import. The users and passwords that an OrbitKV server defines in its
 * configuration are not part of an etcd snapshot, so they are not copied.
 */
function loginNotes({ accounts }: Loaded): string[] {
  if (accounts?.isEnabled !== true) return ['a server password is not copied: if the source had one, set it here too']
  if (accounts.users.some(([, { password, roles }]) => password !== undefined && roles.includes('root'))) return []
  return ['no administrator was copied: give the server a password, and log in as the user default']
}
