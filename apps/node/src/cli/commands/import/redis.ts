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
  type SourceSurvey,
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
  const summary = await withRedisTarget(context, (target) => importInto(context, address, target))
  const { finished, mended, records, file } = summary
  printAdvice(context, summary)
  if (json) await output.json(summary)
  else if (finished) await output.lines(redisLines(summary))
  if (!finished) {
    throw stoppedError(interrupts, `${counted(records, 'key')} of ${file} imported; run the same command to continue`)
  }
  if (mended === 0) return exitCodes.ok.code
  throw cliErrors.source_still_written({ source: file, mended })
}

async function importInto(context: Context, address: SourceAddress, target: RedisTarget): Promise<RedisSummary> {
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
    admit: (survey) => refuseOmissions(context, address, omissionsOf(address, survey)),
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
    if (result.finished) refuseOmissions(context, address, omissionsOf(address, result, result.comparison))
  } catch (error) {
    // The first error matters more.
    await record.keep().catch(() => undefined)
    throw error
  } finally {
    await rejects?.current.close()
  }
  const { finished, comparison } = result
  await (finished && comparison?.repaired === 0 ? record.remove() : record.keep())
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
    notes: omissionsOf(address, result, comparison).map((part) => `not imported: ${part}`),
    advice:
      result.users > 0
        ? [`the source has ${counted(result.users, 'user')} besides the default one; create them in the target`]
        : [],
    verified,
    mended,
    followed: result.followed,
    followed_by: result.followedBy ?? null,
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

/** What the target lacks, or has in another form. */
function omissionsOf({ namesDatabase }: SourceAddress, survey: SourceSurvey, comparison?: Comparison): string[] {
  const { otherDatabases, expiringHashes, besidesKeys, primary } = survey
  const { removed = 0, pendingLeftOut = 0 } = comparison ?? {}
  const { handedBack = 0, idempotency = 0 } = comparison?.streamGaps ?? {}
  return [
    ...(namesDatabase ? [] : otherDatabases),
    ...besidesKeys,
    expiringHashes > 0 && `the expiry of hash fields in ${counted(expiringHashes, 'key')}`,
    handedBack > 0 && `the state of the messages that XNACK handed back in ${counted(handedBack, 'stream')}`,
    idempotency > 0 && `the idempotency IDs of ${counted(idempotency, 'stream')}`,
    pendingLeftOut > 0 && `the pending state of ${counted(pendingLeftOut, 'deleted stream message')}`,
    removed > 0 && `${counted(removed, 'key')} that this cache may have evicted`,
    primary !== undefined && `any writes of the primary ${primary} that have not reached this replica`,
  ].filter((part) => part !== false)
}

function refuseOmissions({ args }: Context, { url }: SourceAddress, omissions: readonly string[]): void {
  if (omissions.length === 0 || args.text('on-error') === 'skip') return
  const choose = / in database \d+$/.test(omissions[0]) ? 'end the URL with /0 to copy only that database, or ' : ''
  const fromPrimary = omissions.at(-1)!.endsWith('this replica') ? 'import from the primary, or ' : ''
  const advice = `${choose}${fromPrimary}pass --on-error skip to accept that`
  throw cliErrors.left_out({ what: `the import of ${url}`, parts: omissions.join(', and '), advice })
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
  const { file, target, verified, mended, followed, followed_by, rejected, notes } = summary
  const lines = summaryLines(summary, 'key')
  if (followed_by !== null) lines.push(`${counted(followed, 'change')} followed by ${followed_by}`)
  const compared = `${counted(verified, 'key')} compared`
  if (mended > 0) lines.push(`${compared}, of which ${thousands(mended)} differed and were copied again`)
  else if (rejected > 0 || notes.length > 0)
    lines.push(`${compared}; ${target} has all but what --on-error skip has accepted`)
  else lines.push(`verified: ${compared}, ${file} and ${target} are equal`)
  return lines
}
