/**
 * What an import from Redis keeps in its target until it succeeds: a progress record and a ledger, under reserved keys.
 * docs/operating/moving.md has the table of states and endings.
 */

import {
  decodeProgress,
  encodeProgress,
  Ledger,
  type MirrorProgress,
  type ProgressRecord,
  progressKey,
} from '@orbitkv/transfer'
import { cliErrors } from '../../../errors.ts'
import { counted } from '../../../text.ts'
import type { Context } from '../../context.ts'
import type { RedisTarget } from './redis-target.ts'
import { noCounts } from './summary.ts'

interface RedisProgress extends ProgressRecord, MirrorProgress {
  readonly source: string
}

type Connection = RedisTarget['connection']

const ledgerSuffix = '\0ledger'

export interface ImportRecord {
  /** The progress of the earlier run that this one continues. */
  readonly from: MirrorProgress | undefined
  /** Undefined if the import may change any key. */
  readonly ledger: Ledger | undefined
  save(progress: MirrorProgress): Promise<void>
  /** Keeps what the run has done, after it has stopped or failed. A run that never began stores nothing. */
  keep(): Promise<void>
  /** Removes the records of this and of all earlier imports from Redis, which describe the target no longer. */
  remove(): Promise<void>
}

/** Loads the record of an earlier run. If there is none, the target must be empty unless --replace is given. */
export async function openRecord(context: Context, source: string, target: RedisTarget): Promise<ImportRecord> {
  const { args, notes, json } = context
  const { connection, label } = target
  const key = progressKey(source)
  const options = `--format redis --on-error ${args.text('on-error') ?? 'stop'}`
  const value = await connection.bytes('GET', key)
  const isNew = value === null && !args.on('replace')
  const keys = isNew ? await countKeys(connection) : 0
  if (args.on('replace') && value === null) await refuseOtherDatabase(target)
  if (value === null && keys > 0) throw cliErrors.target_not_empty({ target: label, keys })
  const ledgerKey = Buffer.concat([key, Buffer.from(ledgerSuffix)])
  const stored = await Ledger.load(connection, ledgerKey)
  const earlier: RedisProgress | undefined = value === null ? undefined : JSON.parse(Buffer.from(value).toString())
  const startsOver = value === null || args.on('restart')
  const from = startsOver ? undefined : decodeProgress<RedisProgress>(value, source, options)
  if (from !== undefined && !json) notes.line(`continuing ${source} after ${counted(from.records, 'key')}`)
  const ledger = await ledgerOf(context, connection, ledgerKey, stored, earlier)
  let saved = value
  return {
    from,
    ledger,
    async save(progress) {
      const record: RedisProgress = { version: 1, source, options, ...noCounts, ...progress }
      await ledger?.save()
      const encoded = encodeProgress(record)
      await connection.call('SET', key, encoded)
      saved = encoded
    },
    async keep() {
      if (saved !== null) await ledger?.save()
    },
    async remove() {
      await connection.call('DEL', key)
      await ledger?.remove()
      for (const other of await ownKeys(connection)) await removeLeftover(connection, other)
    },
  }
}

/**
 * Returns undefined if the import may change any key. An import that has no ledger was begun with --replace or by release
 * 0.7.0, and continues without one. That release also left its record behind after a successful import of a busy source,
 * which only a run without --follow can be repeating.
 */
async function ledgerOf(
  { args }: Context,
  connection: Connection,
  key: Uint8Array,
  ledger: Ledger,
  earlier: RedisProgress | undefined,
): Promise<Ledger | undefined> {
  if (earlier === undefined || args.on('replace')) {
    await ledger.remove()
    return args.on('replace') ? undefined : Ledger.load(connection, key)
  }
  return ledger.isStored || (earlier.isCopied && !args.on('follow')) ? ledger : undefined
}

/** Keeps --replace from deleting keys in a database that the URL does not name. */
async function refuseOtherDatabase({ connection, label, ignoredDatabase }: RedisTarget): Promise<void> {
  if (ignoredDatabase === undefined || (await countKeys(connection)) === 0) return
  const fault = `--replace would replace the keys of database 0, not ${ignoredDatabase}; if that is intended, remove ?db=`
  throw cliErrors.bad_url({ url: label, fault })
}

async function countKeys(connection: Connection): Promise<number> {
  return (await connection.number('DBSIZE')) - (await ownKeys(connection)).length
}

async function ownKeys(connection: Connection): Promise<Uint8Array[]> {
  const keys: Uint8Array[] = []
  let cursor = '0'
  do {
    const page = await connection.scan('SCAN', cursor, 'MATCH', '\0orbit\0*', 'COUNT', '4096')
    keys.push(...page.items)
    cursor = page.cursor
  } while (cursor !== '0')
  return keys
}

/** Removes a reserved key if it belongs to an import from Redis. The progress of a file stays. */
async function removeLeftover(connection: Connection, key: Uint8Array): Promise<void> {
  const name = Buffer.from(key).toString('latin1')
  if (name.endsWith(ledgerSuffix)) return (await Ledger.load(connection, key)).remove()
  const value = await connection.try(['GET', key])
  const isProgress = value instanceof Uint8Array && Buffer.from(value).includes('"runId":')
  if (isProgress) await connection.call('DEL', key)
}
