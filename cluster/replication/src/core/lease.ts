/**
 * A leader's read lease (rule 11). No I/O: the caller reads the clock, which must count suspension.
 *
 * A follower that confirms a round stays out of newer epochs for the hold time, counted from when it received the
 * round. The lease counts from the start of the round, which is earlier, and lasts half as long. It therefore ends
 * first even if the follower's clock runs 50% faster.
 */

/** The hold is shorter than the election timeout, so it delays an election only if the leader is known to be gone. */
export const holdTicks = 8
const leaseShare = 1 / 2

export class Lease {
  readonly #durationMs: number
  /** The unconfirmed rounds that could still extend the lease, oldest first. */
  readonly #rounds: { readonly round: number; readonly endsAtMs: number }[] = []
  #endsAtMs = Number.NEGATIVE_INFINITY

  constructor(holdMs: number) {
    this.#durationMs = leaseShare * holdMs
  }

  isHeld(nowMs: number): boolean {
    return nowMs < this.#endsAtMs
  }

  /** Call this before any message of the round is sent. */
  startRound(round: number, nowMs: number): void {
    const rounds = this.#rounds
    while (rounds.length > 0 && rounds[0].endsAtMs <= nowMs) rounds.shift()
    rounds.push({ round, endsAtMs: nowMs + this.#durationMs })
  }

  /** A quorum has confirmed every round up to this one. */
  confirm(round: number): void {
    const rounds = this.#rounds
    while (rounds.length > 0 && rounds[0].round <= round) this.#endsAtMs = rounds.shift()!.endsAtMs
  }
}
