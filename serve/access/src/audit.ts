/**
 * The audit log: logins, user changes, administrative actions and deletes, from every protocol. No entry holds a password.
 *
 * HTTP logs in with every request and anyone can send wrong passwords, so identical logins and denials are written at most
 * once a minute.
 */

import { minute } from '@orbitkv/base'
import { LruMap } from './lru-map.ts'

/** Who performed an action, and from where. */
export interface AuditSubject {
  readonly protocol: string
  readonly user: string
  readonly address: string
}

export interface AuditEvent extends AuditSubject {
  readonly event: 'login' | 'user' | 'admin' | 'delete'
  /** The command, route or method. For a `user` event, it is `created`, `changed` or `deleted`. */
  readonly action: string
  /** `allowed`: the command passed the access check, and its result is not known. `locked`: refused by the login guard. */
  readonly outcome: 'ok' | 'allowed' | 'failed' | 'denied' | 'locked'
  /** The object of the action, such as a user, a path or a setting. */
  readonly target?: string
  readonly detail?: string
  /** Of a Redis `delete` event and of FLUSHDB. */
  readonly database?: number
  /** Of a `delete` event: its keys, prefixes and ranges, or the lease whose keys go. */
  readonly keys?: readonly (string | { prefix: string } | { from: string; to: string } | { lease: string })[]
}

export interface AuditEntry extends AuditEvent {
  /** The number of identical events suppressed since the previous entry. */
  readonly repeats?: number
}

const repeatMs = minute
const rememberedMax = 10_000
/** Fields are truncated to this length, because clients control most of them. */
const textCharsMax = 1024

export class AuditLog {
  /** Writes an entry to the log, and must not throw. While it is undefined, nothing is recorded. */
  write: ((entry: AuditEntry, nowMs: number) => void) | undefined
  /** Syncs the log, and resolves to whether the last entry is on disk. It must not reject. */
  sync: () => Promise<boolean> = async () => true
  readonly #written = new LruMap<{ readonly atMs: number; repeats: number }>(rememberedMax)

  record(event: AuditEvent, nowMs: number): void {
    if (this.write === undefined) return
    const repeats = event.event === 'login' || event.outcome === 'denied' ? this.#countRepeat(event, nowMs) : 0
    if (repeats === undefined) return
    const fields = Object.entries(event).map(([name, text]) => [name, text?.slice?.(0, textCharsMax) ?? text])
    this.write({ ...Object.fromEntries(fields), ...(repeats > 0 ? { repeats } : {}) }, nowMs)
  }

  /** Returns undefined if the event should be suppressed, and otherwise the number suppressed before it. */
  #countRepeat({ event, protocol, user, address, action, outcome }: AuditEvent, nowMs: number): number | undefined {
    // Ignore the user name for a lockout, because a locked-out address can send any number of different names.
    const key = [
      event,
      protocol,
      address,
      action,
      outcome,
      outcome === 'locked' ? '' : user.slice(0, textCharsMax),
    ].join(' ')
    const last = this.#written.get(key)
    if (last !== undefined && Math.abs(nowMs - last.atMs) < repeatMs) {
      last.repeats++
      return undefined
    }
    this.#written.set(key, { atMs: nowMs, repeats: 0 })
    return last?.repeats ?? 0
  }
}
