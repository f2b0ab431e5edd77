/**
 * Copies the keys of a Redis server to a target and keeps them in sync until cut-over. There are three phases:
 *
 * 1. Copy every key.
 * 2. Follow changes until cut-over is requested, by notifications or, without them, by repeated comparison.
 * 3. Compare both sides until nothing differs.
 *
 * Invariant: after the last notification, every source key is checked in the target and vice versa. This is what
 * repairs missed changes (a lost connection, FLUSHALL).
 *
 * Apart from the ledger, memory is bounded by one SCAN page, `keysAtOnce` keys in flight and `dirtyMax` queued key names. If the queue
 * overflows, a full comparison replaces it. Rationale: docs/decisions/redis.md.
 */

import { forEachConcurrently, second } from '@orbitkv/base'
import { awaited, type Clock } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'
import type { KeyFault } from '../folder-records.ts'
import { isOwnKey } from '../targets/target.ts'
import type { SourceAddress } from './address.ts'
import type { StreamGap } from './collections.ts'
import { type RedisConnection, ReplyError } from './connection.ts'
import { GuardedSync } from './guarded-sync.ts'
import { KeyEvents, readSetting, withAllEvents, writeSetting } from './key-events.ts'
import { KeySync, type Outcome } from './key-sync.ts'
import type { Ledger } from './ledger.ts'
import { type DeferredKey, PageSync, type SyncedKey } from './page-sync.ts'
import { openConnection, type RedisSource, sourceError } from './source.ts'
import { SourceLink } from './source-link.ts'
import { emptySurvey, type SourceSurvey, surveySource } from './source-survey.ts'

const keysAtOnce = 128
const pageKeys = '4096'
const groupKeys = 512
const dirtyMax = 1_000_000
const dirtyAtOnce = 512
/** The maximum number of comparison passes at cut-over. Passes repeat while they find differences. */
const comparisonsMax = 3
/**
 * How long the follow phase waits while idle. It then pings the notification connection or, if the source sends no
 * notifications, starts another comparison.
 */
const idleMs = 5 * second

/** The progress display. */
export interface MirrorView {
  /** Starts a stage and returns its progress handle. */
  stage(label: string, unit: string, total: number | undefined): { update(count: number): void; finish(): void }
  note(text: string): void
}

/** The resume position of an interrupted copy. */
export interface MirrorProgress {
  readonly cursor: string
  readonly runId: string
  readonly isCopied: boolean
  readonly records: number
  /** The source's own `notify-keyspace-events`, while the import may have changed it. */
  readonly settingBefore?: string | undefined
}

export interface MirrorOptions {
  readonly address: SourceAddress
  readonly target: RedisConnection
  readonly valueBytesMax: number | undefined
  readonly clock: Clock
  readonly signal: AbortSignal
  readonly follows: boolean
  /** Whether nobody attends the import any more, as after a hangup. The signal then requests no cut-over. */
  readonly isAbandoned?: () => boolean
  /** Whether the target is a cache that may have evicted keys. */
  readonly mayHaveEvicted?: () => Promise<boolean>
  readonly from: MirrorProgress | undefined
  /** Called before anything is written. It throws to refuse a source that has more than the import can copy. */
  readonly admit?: (survey: SourceSurvey) => void
  /** With it, keys that others have written to the target are left alone. */
  readonly ledger?: Ledger | undefined
  readonly view: MirrorView
  readonly save: (progress: MirrorProgress) => Promise<void>
  /** Called for each key that cannot be imported, once per stage. Throws to stop the import. */
  readonly refuse: (fault: KeyFault) => void
  /**
   * Called before the copy and before each comparison. Each reports all refused keys again, so earlier reports can be
   * discarded.
   */
  readonly stageBegins: () => Promise<void>
}

export interface Comparison {
  /** Keys present on both sides. */
  readonly verified: number
  /** Keys that differed and were repaired. */
  readonly repaired: number
  readonly refused: number
  readonly expired: number
  /** One of the keys that differ and were left alone, if there are any. */
  readonly foreignKey?: Uint8Array | undefined
  readonly foreign: number
  /** One of the keys that were copied, and that the target has since deleted or evicted. */
  readonly removedKey?: Uint8Array | undefined
  readonly removed: number
  /** Pending entries of deleted stream entries, which are not copied. */
  readonly pendingLeftOut: number
  /** The number of streams that the target cannot hold exactly, by the reason. */
  readonly streamGaps: Readonly<Record<StreamGap, number>>
}

export interface MirrorResult extends SourceSurvey {
  readonly finished: boolean
  /** Keys copied, including those of earlier runs. */
  readonly records: number
  /** Keys copied again because they changed during the follow phase. */
  readonly followed: number
  /** How changes were followed; undefined if they were not. */
  readonly followedBy: 'events' | 'comparisons' | undefined
  /** The final comparison; undefined if the import stopped before it. */
  readonly comparison: Comparison | undefined
}

export class Mirror {
  readonly #options: MirrorOptions
  readonly #link: SourceLink
  readonly #dirty = new Set<string>()
  #syncs: Pick<KeySync, 'sync'> | undefined
  #pages: PageSync | undefined
  #cursor: string
  #runId: string
  #isCopied: boolean
  #records: number
  #followed = 0
  #survey = emptySurvey
  #events: KeyEvents | undefined
  /** The source's original `notify-keyspace-events`, to restore on close; undefined if there is nothing to restore. */
  #settingBefore: string | undefined
  #hasMissedEvents = false
  #wake: () => void = () => {}

  constructor(options: MirrorOptions) {
    const { from, address, clock, signal, view } = options
    this.#options = options
    this.#cursor = from?.cursor ?? '0'
    this.#runId = from?.runId ?? ''
    this.#isCopied = from?.isCopied ?? false
    this.#records = from?.records ?? 0
    this.#settingBefore = from?.settingBefore
    this.#link = new SourceLink({
      address,
      clock,
      signal,
      note: (text) => view.note(text),
      connected: (source) => this.#connected(source),
    })
  }

  /** Runs all phases. Throws the errors of the source, the target and `refuse`, and `cli.source_emptied`. */
  async run(): Promise<MirrorResult> {
    const { address, follows, signal } = this.#options
    const wake = () => this.#wake()
    signal.addEventListener('abort', wake)
    try {
      this.#options.admit?.(await this.#link.use(({ connection }) => surveySource(connection, address.database)))
      if (follows) await this.#openEvents()
      // Only a signal that comes during the follow phase requests the cut-over.
      if (!(await this.#copy()) || signal.aborted) return this.#result(false, undefined)
      const followedBy = follows ? await this.#follow() : undefined
      const comparison = await this.#cutOver()
      if (comparison === undefined) return this.#result(false, undefined)
      return { ...this.#result(true, comparison), followedBy }
    } catch (error) {
      throw sourceError(address, error)
    } finally {
      signal.removeEventListener('abort', wake)
      await this.#close()
    }
  }

  #result(finished: boolean, comparison: Comparison | undefined): MirrorResult {
    return {
      finished,
      records: this.#records,
      followed: this.#followed,
      followedBy: undefined,
      comparison,
      ...this.#survey,
    }
  }

  async #connected(source: RedisSource): Promise<void> {
    const { address, target, clock, valueBytesMax, ledger } = this.#options
    // After a pass that has ended behind its source, that may have been retired and flushed.
    const isFurtherPass = this.#isCopied && this.#syncs === undefined
    if (this.#runId !== '' && (source.runId !== this.#runId || isFurtherPass)) {
      // A SCAN cursor is not valid across a server restart.
      this.#cursor = '0'
      if (this.#records > 0 && (await source.connection.number('DBSIZE')) === 0)
        throw cliErrors.source_emptied({ source: address.url, records: this.#records })
    }
    this.#runId = source.runId
    const syncTo = (connection: RedisConnection): KeySync => new KeySync(source, connection, clock, valueBytesMax)
    this.#syncs = ledger === undefined ? syncTo(target) : new GuardedSync(target, ledger, clock, syncTo)
    this.#pages = new PageSync(source, target, clock, valueBytesMax, ledger)
  }

  // ---- copy

  /** Copies every key, saving progress after each SCAN page. Resolves to false if aborted. */
  async #copy(): Promise<boolean> {
    if (this.#isCopied) return true
    const { view, address, signal, stageBegins } = this.#options
    await stageBegins()
    const total = await this.#link.use(({ connection }) => connection.number('DBSIZE'))
    const stage = view.stage(`copying ${address.url}`, 'keys', total)
    try {
      // Save first, so that after a crash during the first page the target is recognized as belonging to this import.
      if (this.#records === 0) await this.#save()
      do {
        if (signal.aborted) return false
        const { next, outcomes } = await this.#link.use(async ({ connection }) => {
          const page = await connection.scan('SCAN', this.#cursor, 'COUNT', pageKeys)
          return { next: page.cursor, outcomes: await this.#syncAll(page.items) }
        })
        this.#reportRefused(outcomes)
        this.#records += outcomes.filter(({ outcome }) => !['absent', 'deleted'].includes(outcome.is)).length
        this.#cursor = next
        this.#isCopied = next === '0'
        await this.#save()
        stage.update(this.#records)
      } while (!this.#isCopied)
      return true
    } finally {
      stage.finish()
    }
  }

  #save(): Promise<void> {
    return this.#options.save({
      cursor: this.#cursor,
      runId: this.#runId,
      isCopied: this.#isCopied,
      records: this.#records,
      settingBefore: this.#settingBefore,
    })
  }

  #reportRefused(outcomes: readonly SyncedKey[]): void {
    for (const { key, outcome } of outcomes)
      if (outcome.is === 'refused') this.#options.refuse({ key, problem: outcome.problem })
  }

  /** Synchronizes keys concurrently. After a failure, waits for all workers to stop before throwing. */
  async #syncAll(all: readonly Uint8Array[]): Promise<SyncedKey[]> {
    const sync = this.#syncs as Pick<KeySync, 'sync'>
    const outcomes: SyncedKey[] = []
    const keys = await this.#syncTogether(all, outcomes)
    await forEachConcurrently(keys, keysAtOnce, async ({ key, metadata }) => {
      outcomes.push({ key, outcome: await sync.sync(key, metadata) })
    })
    await this.#options.ledger?.compact()
    return outcomes
  }

  /**
   * Synchronizes the small strings in bulk, in concurrent groups that overlap their round trips. Returns the keys that
   * need an individual sync.
   */
  async #syncTogether(keys: readonly Uint8Array[], outcomes: SyncedKey[]): Promise<DeferredKey[]> {
    const pages = this.#pages as PageSync
    const groups: Promise<DeferredKey[]>[] = []
    for (let at = 0; at < keys.length; at += groupKeys)
      groups.push(pages.sync(keys.slice(at, at + groupKeys), outcomes))
    const ends = await Promise.allSettled(groups)
    return ends.flatMap((end) => {
      if (end.status === 'rejected') throw end.reason
      return end.value
    })
  }

  // ---- follow

  /** Follows changes until cut-over is requested. Returns the method used. */
  async #follow(): Promise<'events' | 'comparisons'> {
    const { view, address, signal } = this.#options
    const how = this.#events === undefined && !this.#hasMissedEvents ? 'comparisons' : 'events'
    view.note(
      `following ${address.url}${how === 'events' ? '' : ' by comparing, since it sends no notifications'}: stop its writers, then press Ctrl-C to cut over`,
    )
    const stage = view.stage(`following ${address.url}`, 'changes', undefined)
    try {
      while (!signal.aborted) {
        if (how === 'events' && this.#hasMissedEvents) await this.#catchUp()
        await this.#drain(() => signal.aborted)
        stage.update(this.#followed)
        await this.#untilWoken()
        if (this.#events === undefined && !this.#hasMissedEvents && !signal.aborted)
          this.#followed += (await this.#compare(() => signal.aborted))?.repaired ?? 0
      }
      return how
    } finally {
      stage.finish()
    }
  }

  async #openEvents(): Promise<void> {
    const { address, clock, view } = this.#options
    await this.#link.use(async ({ connection }) => {
      if (!(await this.#enableEvents(connection))) return
      try {
        this.#events = await KeyEvents.open({
          address,
          clock,
          changed: (key) => this.#changed(key),
          lost: () => {
            this.#events = undefined
            this.#hasMissedEvents = true
            view.note(`${address.url} stopped sending notifications; it will be compared`)
            this.#wake()
          },
        })
      } catch (error) {
        // If the source is down, this marks the command connection as lost too, and both are reopened.
        await connection.call('PING')
        // Since Redis 7, a new user has no channels.
        if (!(error instanceof ReplyError) || !/^NOPERM .*\bchannels?\b/.test(error.message)) throw error
        await this.restoreSource()
      }
    })
  }

  async #enableEvents(source: RedisConnection): Promise<boolean> {
    const before = await readSetting(source)
    if (before === undefined || withAllEvents(before) === before) return before !== undefined
    // The record comes first, so that the run after a killed one can restore the setting.
    this.#settingBefore = before
    await this.#save()
    if (await writeSetting(source, withAllEvents(before))) return true
    this.#settingBefore = undefined
    await this.#save()
    return false
  }

  #changed(key: Uint8Array): void {
    if (this.#dirty.size < dirtyMax) this.#dirty.add(Buffer.from(key).toString('latin1'))
    else this.#hasMissedEvents = true
    this.#wake()
  }

  /** Runs a comparison to find changes that were missed after a lost connection or a queue overflow. */
  async #catchUp(): Promise<void> {
    this.#hasMissedEvents = false
    if (this.#events === undefined) await this.#openEvents()
    this.#followed += (await this.#compare(() => this.#options.signal.aborted))?.repaired ?? 0
  }

  /**
   * Synchronizes the changed keys that were queued before this call. Keys queued later are left for the next call, or a
   * source under constant writes would keep it running forever.
   */
  async #drain(isStopped: () => boolean = () => false): Promise<void> {
    for (let left = this.#dirty.size; left > 0 && !isStopped(); ) {
      const names: string[] = []
      for (const name of this.#dirty) if (names.push(name) === Math.min(left, dirtyAtOnce)) break
      left -= names.length
      // Dequeue before reading, so that a concurrent change queues the key again.
      for (const name of names) this.#dirty.delete(name)
      const keys = names.map((name) => Buffer.from(name, 'latin1'))
      const outcomes = await this.#link.use(() => this.#syncAll(keys))
      this.#reportRefused(outcomes)
      this.#followed += outcomes.filter(({ outcome }) => isRepaired(outcome)).length
    }
  }

  /** Waits until there is work, for at most `idleMs`. */
  async #untilWoken(): Promise<void> {
    const { clock, signal } = this.#options
    if (this.#dirty.size > 0 || this.#hasMissedEvents || signal.aborted) return
    let isIdle = false
    await new Promise<void>((resolve) => {
      const timer = clock.after(
        idleMs,
        () => {
          isIdle = true
          resolve()
        },
        awaited,
      )
      this.#wake = () => {
        timer.cancel()
        resolve()
      }
    })
    this.#wake = () => {}
    if (!isIdle) return
    // The pings detect a connection that died silently, and keep the target from closing an idle one.
    await this.#fence()
    await this.#options.target.call('PING')
  }

  /** Waits until every earlier change in the source is either queued in `#dirty` or covered by `#hasMissedEvents`. */
  async #fence(): Promise<void> {
    const events = this.#events
    if (events === undefined) return
    try {
      await events.fence()
    } catch (error) {
      // If the `lost` callback has run, a comparison follows and the error can be ignored.
      if (!this.#hasMissedEvents) throw error
    }
  }

  // ---- compare

  /**
   * Compares and repairs until nothing differs, for at most `comparisonsMax` passes. Resolves to undefined if aborted.
   * When following changes, the abort signal is what requested the cut-over, so only a hangup stops it.
   */
  async #cutOver(): Promise<Comparison | undefined> {
    const { follows, signal, isAbandoned = () => false } = this.#options
    const isStopped = follows ? isAbandoned : () => signal.aborted
    let last: Comparison | undefined
    for (let comparisons = 0; comparisons < comparisonsMax; comparisons++) {
      if (isStopped()) return undefined
      await this.#fence()
      await this.#drain(isStopped)
      const found = await this.#compare(isStopped)
      if (found === undefined) return undefined
      await this.#fence()
      const before = this.#followed
      await this.#drain()
      last = { ...found, repaired: found.repaired + this.#followed - before }
      if (last.repaired === 0) break
    }
    return last
  }

  /**
   * Compares all keys of both sides once, and repairs the differences. Resolves to undefined if it was stopped.
   */
  async #compare(isStopped: () => boolean): Promise<Comparison | undefined> {
    const { view, address, stageBegins } = this.#options
    await stageBegins()
    const survey = () => this.#link.use(({ connection }) => surveySource(connection, address.database))
    const before = await survey()
    const total = await this.#link.use(({ connection }) => connection.number('DBSIZE'))
    const stage = view.stage(`comparing ${address.url}`, 'keys', 2 * total)
    const counts = { repaired: 0, refused: 0, expired: 0, foreign: 0, removed: 0, pendingLeftOut: 0 }
    const streamGaps = { handedBack: 0, idempotency: 0 }
    let foreignKey: Uint8Array | undefined
    let removedKey: Uint8Array | undefined
    let stored = 0
    let seen = 0
    const tally = (outcomes: readonly SyncedKey[]) => {
      this.#reportRefused(outcomes)
      for (const { key, outcome } of outcomes) {
        if (outcome.is === 'foreign') foreignKey ??= Buffer.from(key)
        if (outcome.is === 'removed') removedKey ??= Buffer.from(key)
        if (isRepaired(outcome)) counts.repaired++
        if (outcome.is === 'stored') stored++
        if ('pendingLeftOut' in outcome) counts.pendingLeftOut += outcome.pendingLeftOut ?? 0
        if ('gaps' in outcome) for (const gap of outcome.gaps ?? []) streamGaps[gap]++
        const { is } = outcome
        if (is === 'refused' || is === 'expired' || is === 'foreign' || is === 'removed') counts[is]++
      }
    }
    try {
      let position = { cursor: '0', runId: this.#runId }
      do {
        if (isStopped()) return undefined
        const from = position
        const { cursor, runId, outcomes } = await this.#link.use(async ({ connection, runId }) => {
          const page = await connection.scan('SCAN', runId === from.runId ? from.cursor : '0', 'COUNT', pageKeys)
          return { cursor: page.cursor, runId, outcomes: await this.#syncAll(page.items) }
        })
        tally(outcomes)
        position = { cursor, runId }
        seen += outcomes.length
        stage.update(seen)
      } while (position.cursor !== '0')

      let verified = 0
      for await (const keys of this.#targetKeys()) {
        if (isStopped()) return undefined
        const { others, outcomes } = await this.#link.use(async ({ connection }) => {
          const isWhole = keys.length === 0 || (await connection.number('EXISTS', ...keys)) === keys.length
          const found = isWhole ? [] : await connection.each('EXISTS', keys)
          const gone = keys.filter((_, position) => found[position] === 0)
          return { others: gone.length, outcomes: await this.#syncAll(gone) }
        })
        tally(outcomes)
        verified += keys.length - others
        seen += keys.length
        stage.update(seen)
      }
      // Without a ledger, each comparison copies the evicted keys again, which is no change of the source.
      const { ledger, mayHaveEvicted } = this.#options
      if (ledger === undefined && stored > 0 && (await mayHaveEvicted?.())) {
        counts.repaired -= stored
        counts.removed += stored
      }
      // A replica that has only just been promoted was compared in its old state.
      const after = await survey()
      this.#survey = { ...after, primary: after.primary ?? before.primary }
      return { verified, ...counts, streamGaps, foreignKey, removedKey }
    } finally {
      stage.finish()
    }
  }

  async *#targetKeys(): AsyncGenerator<Uint8Array[]> {
    const { target } = this.#options
    let cursor = '0'
    do {
      const page = await target.scan('SCAN', cursor, 'COUNT', pageKeys)
      cursor = page.cursor
      yield page.items.filter((key) => !isOwnKey(key))
    } while (cursor !== '0')
  }

  async #close(): Promise<void> {
    await this.#events?.close()
    await this.restoreSource()
    await this.#link.close()
  }

  /**
   * Restores the source's setting, on a new connection because the others may be lost or busy. A failure is reported as
   * a note, so that it does not mask another error.
   */
  async restoreSource(): Promise<void> {
    const { address, clock, view } = this.#options
    const before = this.#settingBefore
    if (before === undefined) return
    try {
      const connection = await openConnection(address, clock)
      if (await writeSetting(connection, before).finally(() => connection.close())) {
        this.#settingBefore = undefined
        // If the target has failed, the next run merely restores the setting again.
        return await this.#save().catch(() => undefined)
      }
      view.note(`${address.url} did not restore notify-keyspace-events; set it back to ${JSON.stringify(before)}`)
    } catch (error) {
      view.note(
        `cannot restore notify-keyspace-events on ${address.url} to ${JSON.stringify(before)} (${(error as Error).message})`,
      )
    }
  }
}

function isRepaired({ is }: Outcome): boolean {
  return is === 'stored' || is === 'changed' || is === 'deleted'
}
