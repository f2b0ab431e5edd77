/** `orbit convert --shards`: copies a single store into a new directory that several workers can serve. */

import { updateSettingsRecord } from '@orbitkv/engine'
import { entriesOf } from '@orbitkv/log/layout'
import { makeDurableDirectory, realDisk } from '@orbitkv/runtime'
import { type Backend, divideStore } from 'orbitkv'
import { storeSettings } from '../../../config/keys.ts'
import { storeOptions } from '../../../config/store-options.ts'
import { assertNotClusterNode } from '../../../directory/cluster.ts'
import { compressionWarning, optionsFromRecord, storeRecord } from '../../../directory/recorded.ts'
import { createShardsFile, markShardsCreated, shardPath } from '../../../directory/sharded.ts'
import { readDirectory, total } from '../../../directory/stores.ts'
import { cliErrors } from '../../../errors.ts'
import { counted } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { folderError } from '../../open-target.ts'

export async function divide(context: Context): Promise<number> {
  const { args, config, output, clock } = context
  const shards = args.number('shards')
  const into = args.text('into')
  if (shards === undefined || !into) {
    throw cliErrors.missing_argument({ argument: into ? '--shards N' : '--into DIR', command: 'convert' })
  }
  const disk = realDisk()
  const { path, stores, sharded } = await readDirectory(config)
  assertNotClusterNode(path)
  if (sharded !== undefined || stores.length > 1) {
    throw cliErrors.flag_not_here({ flag: '--shards', what: 'a directory that has shards or etcd data' })
  }
  if (entriesOf(disk, into).length > 0) throw cliErrors.not_empty({ path: into })
  await makeDurableDirectory(disk, into)
  const targets = Array.from({ length: shards }, (_, shard) => shardPath(into, shard))
  const backend = args.text('to') as Backend | undefined
  const options = {
    ...storeSettings(config.get),
    ...optionsFromRecord(config),
    ...(backend && { backend }),
    tiering: storeOptions(config).tiering,
  }
  const reports = await divideStore(path, targets, options).catch((error) =>
    Promise.reject(folderError(context, stores[0], error)),
  )
  // `shards.json` comes last, so no server accepts the directory of an interrupted copy.
  await markShardsCreated(disk, into)
  await createShardsFile(disk, into, { workers: 1, shards, now: clock.now() })
  await updateSettingsRecord(disk, into, { options: storeRecord(config)?.options ?? {} })
  const ofCompression = compressionWarning(config, reports[0].to, into)
  if (ofCompression !== undefined) context.notes.line(ofCompression)
  if (context.json) {
    await output.json({
      path: into,
      backend: reports[0].to,
      stores: reports.map((report, shard) => ({ path: targets[shard], ...report })),
    })
  } else {
    await output.lines([
      `${output.styles.good('copied')}: ${path} to ${counted(shards, 'shard')} in ${into}, ${counted(total(reports, 'records'), 'record')} verified`,
      `serve it with: orbit serve --data ${into} --workers ${shards}`,
    ])
    context.notes.line('the copy has a new id: give it a new backup target, or run orbit backup adopt on it')
  }
  return exitCodes.ok.code
}
