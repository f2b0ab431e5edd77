/** `orbit backup now` on a directory that a program shares: that program makes the backup. */

import type { BackupReport } from '@orbitkv/backup'
import { describeBackup } from '@orbitkv/restore'
import { realDisk, resolvePath } from '@orbitkv/runtime'
import type { Backup } from 'orbitkv'
import { s3Options } from '../../../config/store-options.ts'
import { type Repository, readKey } from '../../../directory/backup/repository.ts'
import { cliErrors } from '../../../errors.ts'
import type { BackupResult } from '../../../server/jobs.ts'
import type { Context } from '../../context.ts'
import { askOwner } from '../../owner.ts'

export async function backUpByOwner(context: Context, repository: Repository, refusal: unknown): Promise<BackupResult> {
  const { args, config, env } = context
  const key = readKey(config, env)
  const { storeId, sequence, because } = await askOwner<Backup>(context, refusal, 'backup', {
    target: resolvePath(realDisk(), config.get('backup.target')),
    kind: args.on('full') ? 'full' : undefined,
    bytesPerSecond: config.get('backup.bytes_per_second'),
    key: key && Buffer.from(key).toString('hex'),
    s3: s3Options(config),
  })
  const manifest = (await repository.top.history(storeId)).manifests.find((one) => one.sequence === sequence)
  if (manifest === undefined) throw cliErrors.backup_elsewhere({ target: repository.where })
  const stores = [describeBackup('', { manifest, because } as BackupReport)]
  return { path: config.get('persistence.mmap.data_dir'), target: repository.where, stores }
}
