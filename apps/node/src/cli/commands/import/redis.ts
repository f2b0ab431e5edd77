/** `orbit import` from a running Redis server, using `@orbitkv/transfer`. */

import {
  type Comparison,
  type KeyFault,
  Mirror,
  type MirrorResult,
  type MirrorView,
  parseSourceAddress,
  Rejects,
  type SourceAddress,
} from '@orbitkv/transfer'
import { jsonFromBytes } from '@orbitkv/transfer/basics'
import { queriedDatabases } from '@orbitkv/transfer/targets'
import { cliErrors } from '../../../errors.ts'
import { counted, shortText, thousands } from '../../../text.ts'
import type { Context } from '../../context.ts'
import { identityOf } from '../../credentials.ts'
import { exitCodes } from '../../exit-codes.ts'
import { stoppedError } from '../../interrupts.ts'
import { Progress } from '../../terminal/progress.ts'
import { watchAbandonment } from './redis-abandonment.ts'
import { openRecord } from './redis-record.ts'
import { type RedisTarget, withRedisTarget } from './redis-target.ts'
import { type ImportSummary, printAdvice, rejectsPathOf, summaryLines } from './summary.ts'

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
  for (const other of queriedDatabases(args.operand(0) as string).filter((one) => one !== address.database))
    notes.line(
      `this command ignores ?db=${other}, and copies database ${address.database}; for the other, end the URL with /${other}`,
    )
  const { isCutOff, ...summary } = await withRedisTarget(context, (target) => importInto(context, address, target))
  const { finished, mended, records, file } = summary
  printAdvice(context, summary)
  if (json) await output.json(summary)
  else if (finished) await output.lines(redisLines(summary, isCutOff))
  if (!finished) {
    throw stoppedError(interrupts, `${counted(records, 'key')} of ${file} imported; run the same command to continue`)
  }
  if (mended === 0) return exitCodes.ok.code
  if (args.on('follow')) throw cliErrors.source_still_written({ source: file, mended })
  if (!json)
    notes.line(`${file} changed during the import; stop its writers and run the same command again to copy the rest`)
  return exitCodes.ok.code
}

async function importInto(
  context: Context,
  address: SourceAddress,
  target: RedisTarget,
): Promise<RedisSummary & { readonly isCutOff: boolean }> {
  const { args, clock, interrupts } = context
  const startedAt = clock.monotonic()
  const record = await openRecord(context, address.url, target)
  const { from, ledger } = record
  const rejects = rejectsOf(context, address)
  let refused = 0
  let result: MirrorResult
  const mirror = new Mirror({
    address,
    target: target.connection,
    valueBytesMax: target.valueBytesMax,
    clock,
    signal: interrupts.signal,
    follows: args.on('follow'),
    ...(args.on('follow') && { isAbandoned: watchAbandonment(context) }),
    mayHaveEvicted: () => mayHaveEvicted(target, from !== undefined),
    from,
    isRepeated: record.isRepeated,
    ledger,
    view: viewOf(context),
    async save(progress) {
      await rejects?.current.flush()
      await record.save(progress)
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
  try {
    result = await mirror.run()
    await rejects?.current.flush()
    if (result.comparison !== undefined) await refuseWritten(address, target, result.comparison, from !== undefined)
  } catch (error) {
    // The first error matters more.
    await record.keep().catch(() => undefined)
    throw error
  } finally {
    await rejects?.current.close()
  }
  const { finished, comparison } = result
  const notes = omissionsOf(result)
  const { lostPrimary } = result
  if (lostPrimary !== undefined)
    notes.push(`${address.url} is a replica without a link to its primary ${lostPrimary}, so it may lack later writes`)
  if (!finished) await record.keep()
  else if (comparison?.repaired === 0) await record.remove()
  else if (args.on('follow')) await record.keep()
  else notes.push(...(await record.park()))
  const { verified = 0, repaired: mended = 0, expired = 0, removed = 0 } = comparison ?? {}
  const rejected = comparison?.refused ?? refused
  return {
    file: address.url,
    target: target.label,
    finished,
    records: comparison === undefined ? result.records : verified + rejected + expired + removed,
    resumed_at: from?.records ?? 0,
    stored: comparison === undefined ? result.records - rejected : verified,
    replaced: 0,
    rejected,
    expired,
    rejects_file: rejected > 0 ? (rejects?.current.path ?? null) : null,
    notes,
    advice: result.besidesKeys.map((part) => `not imported, since only keys are: ${part}`),
    verified,
    mended,
    followed: result.followed,
    followed_by: result.followedBy ?? null,
    isCutOff: lostPrimary !== undefined,
    seconds: Math.round(clock.monotonic() - startedAt) / 1000,
  }
}

/** Throws `cli.target_written` if others have changed keys of the target. A cache's evictions do not count. */
async function refuseWritten(
  { url }: SourceAddress,
  target: RedisTarget,
  { foreign, foreignKey, removed, removedKey }: Comparison,
  isResumed: boolean,
): Promise<void> {
  const isEvicted = removed > 0 && (await mayHaveEvicted(target, isResumed))
  const key = foreignKey ?? (isEvicted ? undefined : removedKey)
  if (key === undefined) return
  const keys = counted(foreign + (isEvicted ? 0 : removed), 'key')
  throw cliErrors.target_written({ target: target.label, source: url, key: shortText(key), keys })
}

async function mayHaveEvicted({ connection }: RedisTarget, isResumed: boolean): Promise<boolean> {
  const reply = await connection.try(['INFO'])
  const info = reply instanceof Uint8Array ? Buffer.from(reply).toString() : ''
  const isCache = /^maxmemory_policy:(?!noeviction)/m.test(info) && /^maxmemory:[1-9]/m.test(info)
  // A restart since the earlier run has reset the count of evictions.
  return /^evicted_keys:[1-9]/m.test(info) || (isResumed && isCache)
}

function omissionsOf({ otherDatabases, expiringHashes, comparison }: MirrorResult): string[] {
  const { removed = 0, pendingLeftOut = 0 } = comparison ?? {}
  const { handedBack = 0, idempotency = 0 } = comparison?.streamGaps ?? {}
  const notes = otherDatabases.map((keys) => `not imported: ${keys}`)
  if (handedBack > 0)
    notes.push(
      `in ${counted(handedBack, 'stream')}, the messages that XNACK handed back now belong to a consumer with an empty name; XAUTOCLAIM takes them`,
    )
  if (idempotency > 0) notes.push(`not imported: the idempotency IDs of ${counted(idempotency, 'stream')}`)
  if (pendingLeftOut > 0)
    notes.push(`not imported: the pending state of ${counted(pendingLeftOut, 'deleted stream message')}`)
  if (expiringHashes > 0) notes.push(`not imported: the expiry of hash fields in ${counted(expiringHashes, 'key')}`)
  if (removed > 0) notes.push(`missing in the target: ${counted(removed, 'key')}, which this cache may have evicted`)
  return notes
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

function redisLines(summary: RedisSummary, isCutOff: boolean): string[] {
  const { file, target, verified, mended, followed, followed_by } = summary
  const lines = summaryLines(summary, 'key')
  if (followed_by !== null) lines.push(`${counted(followed, 'change')} followed by ${followed_by}`)
  const exception =
    summary.rejected > 0 || summary.notes.some((note) => !/ in database \d+$/.test(note))
      ? ', except as noted above'
      : ''
  const compared = `${counted(verified, 'key')} compared`
  if (mended > 0) lines.push(`${compared}, of which ${thousands(mended)} differed and were copied again`)
  else if (isCutOff)
    lines.push(`${compared} with the replica only; if its primary still runs, import that with --replace`)
  else lines.push(`verified: ${compared}, ${file} and ${target} are equal${exception}`)
  return lines
}
