/**
 * Rate limits per user and per address, on commands per second and on request and reply bytes per second.
 *
 * Each user and address has two token buckets, which refill continuously and hold one second's allowance. A command
 * takes one token from the command bucket. Bytes are charged after the transfer, so the byte bucket can go negative.
 * While either bucket is empty, commands are refused and the client is told how long to wait.
 */

import { TokenBucket } from '@orbitkv/base'
import { networkOf } from './address.ts'
import type { AccessLimits } from './config.ts'
import { LruMap } from './lru-map.ts'

const entriesMax = 10_000

/** The remaining allowance of one user or address. */
export interface Meter {
  readonly commands: TokenBucket
  readonly bytes: TokenBucket
}

export type Metered = 'user' | 'address'

/** Which limit was reached, and when to try again. */
export interface RateDenial {
  readonly metered: Metered
  readonly what: 'commands' | 'bytes'
  readonly perSecondMax: number
  readonly waitMs: number
}

export class Rates {
  readonly #limits: AccessLimits
  readonly #meters = { user: new LruMap<Meter>(entriesMax), address: new LruMap<Meter>(entriesMax) }

  constructor(limits: AccessLimits) {
    this.#limits = limits
  }

  /** Whether any limit is set. */
  get isOn(): boolean {
    const { userCommandsPerSecondMax, userBytesPerSecondMax, addressCommandsPerSecondMax, addressBytesPerSecondMax } =
      this.#limits
    return userCommandsPerSecondMax + userBytesPerSecondMax + addressCommandsPerSecondMax + addressBytesPerSecondMax > 0
  }

  /** Counts a command, or returns why it must wait. `user` is undefined before login, when only the address is charged. */
  admit(user: string | undefined, address: string, nowMs: number): RateDenial | undefined {
    const network = networkOf(address)
    const ofUser = user === undefined ? undefined : this.#denial('user', user, nowMs)
    const denial = ofUser ?? this.#denial('address', network, nowMs)
    if (denial !== undefined) return denial
    if (user !== undefined) this.#meter('user', user).commands.take(nowMs, 1)
    this.#meter('address', network).commands.take(nowMs, 1)
    return undefined
  }

  /** Charges transferred bytes to a user and address, as in `admit`. */
  count(user: string | undefined, address: string, bytes: number, nowMs: number): void {
    if (user !== undefined) this.#meter('user', user).bytes.take(nowMs, bytes)
    this.#meter('address', networkOf(address)).bytes.take(nowMs, bytes)
  }

  #denial(metered: Metered, name: string, nowMs: number): RateDenial | undefined {
    const { commands, bytes } = this.#meter(metered, name)
    const commandsMs = commands.waitMs(nowMs, 1)
    if (commandsMs > 0) return { metered, what: 'commands', perSecondMax: commands.perSecond, waitMs: commandsMs }
    const bytesMs = bytes.waitMs(nowMs, 1)
    return bytesMs > 0 ? { metered, what: 'bytes', perSecondMax: bytes.perSecond, waitMs: bytesMs } : undefined
  }

  /** Returns the meter of a user or address. The limits can change at run time, which replaces it with a full one. */
  #meter(metered: Metered, name: string): Meter {
    const commandsMax = this.#limits[`${metered}CommandsPerSecondMax`]
    const bytesMax = this.#limits[`${metered}BytesPerSecondMax`]
    const known = this.#meters[metered].get(name)
    if (known?.commands.perSecond === commandsMax && known.bytes.perSecond === bytesMax) return known
    const meter = { commands: new TokenBucket(commandsMax), bytes: new TokenBucket(bytesMax) }
    this.#meters[metered].set(name, meter)
    return meter
  }
}
