/** `orbit import` from a running Redis server, using `@orbitkv/transfer`. */

import {
  decodeProgress,
  encodeProgress,
  type KeyFault,
  Ledger,
  Mirror,
  type MirrorProgress,
  type MirrorResult,
  type MirrorView,
  type ProgressRecord,
  parseSourceAddress,
  progressKey,
  Rejects,
  type SourceAddress,
} from '@orbitkv/transfer'
import { jsonFromBytes } from '@orbitkv/transfer/basics'
import { isOwnKey } from '@orbitkv/transfer/targets'
import { cliErrors } from '../../../errors.ts'
import { counted, shortText, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { identityOf } from '../../credentials.ts'
import { exitCodes } from '../../exit-codes.ts'
import { stoppedError } from '../../interrupts.ts'
import { Progress } from '../../terminal/progress.ts'
import { type RedisTarget, withRedisTarget } from './redis-target.ts'
import { type ImportSummary, noCounts, rejectsPathOf, summaryLines } from './summary.ts'

interface RedisProgress extends ProgressRecord, MirrorProgress {
  readonly source: string
}

interface RedisSummary extends ImportSummary {
  readonly verified: number
  readonly mended: number
  readonly followed: number
  readonly followed_by: 'events' | 'comparisons' | null
}

export async function importRedis(context: Context): Promise<number> {
  const { args, env, notes, output, json, interrupts } = context
  const address = {
    ...parseSourceAddress(args.operand(0) as string, args.text('source-password')),
    ...identityOf(env),
  }
  const summary = await withRedisTarget(context, (target) => importInto(context, address, target))
  const { finished, mended, records, file } = summary
  if (json) await output.json(summary)
  else if (finished) await output.lines(redisLines(summary))
  if (!finished) {
    throw stoppedError(interrupts, `${counted(records, 'key')} of ${file} imported; run the same command to continue`)
  }
  if (mended === 0) return exitCodes.ok.code
  if (args.on('follow')) throw cliErrors.source_still_written({ source: file, mended })
  if (!json) notes.line(`${file} changed during the import; --follow --replace keeps copying until nothing differs`)
  return exitCodes.ok.code
}

async function importInto(context: Context, address: SourceAddress, target: RedisTarget): Promise<RedisSummary> {
  const { args, clock, interrupts } = context
  const startedAt = clock.monotonic()
  const key = progressKey(address.url)
  const options = `--format redis --on-error ${args.text('on-error') ?? 'stop'}`
  const earlier = await target.connection.bytes('GET', key)
  const from = await earlierProgress(context, address, target, earlier, options)
  const ledgerKey = Buffer.concat([key, Buffer.from('\0ledger')])
  const ledger = await ledgerOf(context, target, ledgerKey, earlier)
  const rejects = rejectsOf(context, address)
  let isOver = false
  let refused = 0
  let result: MirrorResult
  const mirror = new Mirror({
    address,
    target: target.connection,
    valueBytesMax: target.valueBytesMax,
    clock,
    signal: interrupts.signal,
    follows: args.on('follow'),
    from,
    ledger,
    view: viewOf(context),
    async save(progress) {
      const record: RedisProgress = { version: 1, source: address.url, options, ...noCounts, ...progress }
      await rejects?.current.flush()
      await ledger?.save()
      await target.connection.call('SET', key, encodeProgress(record))
    },
    refuse(fault) {
      if (rejects === undefined)
        throw cliErrors.bad_entry({ source: address.url, key: shortText(fault.key), problem: fault.problem })
      rejects.current.add(fault)
      refused++
    },
    async stageBegins() {
      refused = 0
      await rejects?.begin()
    },
  })
  interrupts.beforeStoppingNow = () => mirror.restoreSource()
  // The end of the terminal must not end the process before the source is restored.
  if (args.on('follow')) interrupts.onHangup(() => interrupts.abandon())
  try {
    result = await mirror.run()
    await rejects?.current.flush()
    const { finished, comparison } = result
    if (comparison?.foreignKey !== undefined) {
      const details = { target: target.label, source: address.url, key: shortText(comparison.foreignKey) }
      throw cliErrors.target_written(details)
    }
    isOver = finished && (comparison?.repaired === 0 || !args.on('follow'))
    if (isOver) {
      await target.connection.call('DEL', key)
      await ledger?.remove()
    }
  } finally {
    // The first error matters more.
    if (!isOver) await ledger?.save().catch(() => undefined)
    await rejects?.current.close()
  }
  const { finished, comparison } = result
  const { verified = 0, repaired: mended = 0, expired = 0 } = comparison ?? {}
  const rejected = comparison?.refused ?? refused
  return {
    file: address.url,
    target: target.label,
    finished,
    records: comparison === undefined ? result.records : verified + rejected + expired,
    resumed_at: from?.records ?? 0,
    stored: comparison === undefined ? result.records - rejected : verified,
    replaced: 0,
    rejected,
    expired,
    rejects_file: rejected > 0 ? (rejects?.current.path ?? null) : null,
    notes: result.otherDatabases.map((keys) => `not imported: ${keys}`),
    verified,
    mended,
    followed: result.followed,
    followed_by: result.followedBy ?? null,
    seconds: Math.round(clock.monotonic() - startedAt) / 1000,
  }
}

/** Loads the progress of an interrupted copy. If there is none, the target must be empty unless --replace is given. */
async function earlierProgress(
  { args, notes, json }: Context,
  { url }: SourceAddress,
  { connection, label }: RedisTarget,
  value: Uint8Array | null,
  options: string,
): Promise<MirrorProgress | undefined> {
  if (value === null) {
    const keys = await keysOf(connection)
    if (keys > 0 && !args.on('replace')) throw cliErrors.target_not_empty({ target: label, keys })
    return undefined
  }
  if (args.on('restart')) return undefined
  const record = decodeProgress<RedisProgress>(value, url, options)
  if (!json) notes.line(`continuing ${url} after ${counted(record.records, 'key')}`)
  return record
}

/**
 * Returns undefined if the import may change any key. An import that has no ledger was begun with --replace or by release
 * 0.7.0, and continues without one. That release also left its record behind after a successful import of a busy source,
 * which only a run without --follow can be repeating.
 */
async function ledgerOf(
  { args }: Context,
  { connection }: RedisTarget,
  key: Uint8Array,
  earlier: Uint8Array | null,
): Promise<Ledger | undefined> {
  const hasLedger = (await connection.number('EXISTS', key)) > 0
  if (hasLedger && (args.on('replace') || earlier === null)) await connection.call('DEL', key)
  if (args.on('replace')) return undefined
  if (earlier !== null && !hasLedger) {
    const { isCopied }: RedisProgress = JSON.parse(Buffer.from(earlier).toString())
    if (!isCopied || args.on('follow')) return undefined
  }
  return Ledger.load(connection, key)
}

/** The number of keys in the target, excluding reserved keys. */
async function keysOf(connection: RedisTarget['connection']): Promise<number> {
  const all = await connection.number('DBSIZE')
  const { items } = await connection.scan('SCAN', '0', 'COUNT', '512')
  return all - items.filter((key) => isOwnKey(key)).length
}

/**
 * Creates the rejects file, if the import has one. Each stage (the copy and every comparison) rewrites the file from
 * the start, because each stage encounters all rejected keys again.
 */
function rejectsOf(context: Context, address: SourceAddress): CurrentRejects | undefined {
  const path = rejectsPathOf(context, address.url.replace(/^rediss?:\/\//, '').replaceAll(/[^\w.-]/g, '-'))
  return path === undefined ? undefined : new CurrentRejects(path, address.url)
}

class CurrentRejects {
  readonly #path: string
  readonly #source: string
  current: Rejects<KeyFault>

  constructor(path: string, source: string) {
    this.#path = path
    this.#source = source
    this.current = this.#open()
  }

  async begin(): Promise<void> {
    await this.current.close()
    this.current = this.#open()
  }

  #open(): Rejects<KeyFault> {
    return new Rejects(this.#path, ({ key, problem }) => ({
      file: this.#source,
      key: jsonFromBytes(key),
      problem,
    }))
  }
}

function viewOf({ progress: surface, notes, clock, json }: Context): MirrorView {
  return {
    stage(label, unit, total) {
      const progress = new Progress({ surface, clock, label, unit, total })
      return {
        update: (count) => progress.update(count, total === undefined ? 0 : count),
        finish: () => progress.finish(),
      }
    },
    note(text) {
      if (!json) notes.line(text)
    },
  }
}

function redisLines(summary: RedisSummary): string[] {
  const { file, target, verified, mended, followed, followed_by } = summary
  const lines = summaryLines(summary, 'key')
  if (followed_by !== null) lines.push(`${counted(followed, 'change')} followed by ${followed_by}`)
  lines.push(
    mended === 0
      ? `verified: ${counted(verified, 'key')} compared, ${file} and ${target} are equal`
      : `${counted(verified, 'key')} compared, of which ${thousands(mended)} differed and were copied again`,
  )
  return lines
}
