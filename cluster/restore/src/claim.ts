/** Decides whether a worker may write to its backup target, and keeps its node's sign of life there. */

import { type OwnerRecord, type RetentionPolicy, SignOfLife, type Writer } from '@orbitkv/backup'
import { OrbitError } from '@orbitkv/base'
import { type Clock, everyAsync, type Timer } from '@orbitkv/runtime'
import type { Shard } from '@orbitkv/shard'
import type { BackupTarget } from './target.ts'
import { ArchiveProgress } from './unarchived-log.ts'

export interface ClaimOptions {
  readonly target: BackupTarget
  readonly clock: Clock
  readonly writer: Writer & { readonly intervalMs: number }
  /** The id of the store, the sharded directory or the cluster. */
  readonly owner: () => Promise<string>
  readonly policy: RetentionPolicy
  readonly keepDefault?: number
  /** Rejects if the cluster is an old copy. It is asked until it has passed once. */
  readonly assertCurrent?: (() => Promise<void>) | undefined
}

export class TargetClaim {
  readonly sign: SignOfLife
  readonly #options: ClaimOptions
  #isCurrent = false
  #admitting: Promise<void> | undefined
  #admittedAtMs = Number.NEGATIVE_INFINITY

  constructor(options: ClaimOptions) {
    this.#options = options
    this.sign = new SignOfLife(options.target.top, options.clock, options.writer)
  }

  /** Call it before a write to the target. */
  readonly claim = async (): Promise<OwnerRecord> => {
    const { clock, writer } = this.#options
    if (clock.monotonic() - this.#admittedAtMs >= writer.intervalMs) await this.#admit()
    return this.#record()
  }

  /** Renews the sign while nothing is written, from when one of `shards` is known to be backed up. The backups report a failure. */
  keepAlive(shards: () => readonly Shard[]): Timer {
    const { clock, writer } = this.#options
    let dueAtMs = 0
    return everyAsync(clock, Math.min(1000, writer.intervalMs / 4), async () => {
      if (clock.monotonic() < Math.max(dueAtMs, this.#admittedAtMs + writer.intervalMs)) return
      if (shards().every((shard) => ArchiveProgress.of(shard).time === 0)) return
      dueAtMs = clock.monotonic() + writer.intervalMs
      await this.#admit().catch((error: unknown) => (error instanceof OrbitError ? undefined : Promise.reject(error)))
    })
  }

  /** Call it after the last write of a clean stop. */
  async end(): Promise<void> {
    await this.#admitting?.catch(() => {})
    if (this.#admittedAtMs > Number.NEGATIVE_INFINITY) await this.sign.end()
  }

  #admit(): Promise<void> {
    const { target, clock, writer, assertCurrent } = this.#options
    const admit = async (): Promise<void> => {
      const startedMs = clock.monotonic()
      const owner = await this.#options.owner()
      const renewedAt = await this.sign.check(owner)
      if (assertCurrent !== undefined && !this.#isCurrent) await target.ownership.check(owner).then(assertCurrent)
      this.#isCurrent = true
      if (renewedAt === 0) await this.#record()
      // Another worker may just have renewed it.
      if (renewedAt === 0 || Math.abs(clock.now() - renewedAt) >= writer.intervalMs / 2) await this.sign.renew(owner)
      this.#admittedAtMs = startedMs
    }
    this.#admitting ??= admit().finally(() => {
      this.#admitting = undefined
    })
    return this.#admitting
  }

  async #record(): Promise<OwnerRecord> {
    const { target, owner, policy, keepDefault } = this.#options
    return target.ownership.claim(await owner(), policy, keepDefault)
  }
}
