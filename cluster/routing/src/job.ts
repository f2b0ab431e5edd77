/**
 * One request or transaction, as the queues on its way see it. The router records here which shards it awaits, and whatever
 * has given it a place or memory learns here when it can use neither.
 */

export class Job {
  /** The shards whose replies it awaits, once for each call. */
  readonly awaited: number[] = []
  /** When it last took a place, made a call or got a reply. */
  progressMs = 0
  /** It waits for its start or for a snapshot. Other work would wait for the same, so it is not stuck. */
  isPaused = false
  /** Its caller has cancelled it. It waits in no line, and does not start after a wait. */
  isAbandoned = false
  /** It has waited where later work can overtake it, as for a leader. */
  hasWaited = false
  /** Frees its place. The router calls it when a shard has no reachable leader. */
  onStuck: (() => void) | undefined
  /** Present while it has reserved memory. Frees that until `wait` resolves, and then reserves it again. */
  waitWithoutMemory: ((wait: Promise<unknown>) => Promise<void>) | undefined
  #onAbandon: (() => void)[] | undefined

  /** Whether the router may make an attempt for it. Work that has not waited cannot have been overtaken. */
  get mayStart(): boolean {
    return !(this.isAbandoned && this.hasWaited)
  }

  /** The shards that can tell why it makes no progress. */
  get blockers(): readonly number[] {
    return this.awaited
  }

  /** The time for which it has made no progress. */
  idleMs(nowMs: number): number {
    return this.isPaused ? 0 : nowMs - this.progressMs
  }

  noteCall(shard: number, nowMs: number): void {
    this.awaited.push(shard)
    this.progressMs = nowMs
  }

  noteReply(shard: number, nowMs: number): void {
    this.awaited.splice(this.awaited.indexOf(shard), 1)
    this.progressMs = nowMs
  }

  noteWait(): void {
    this.hasWaited = true
  }

  /** Calls `end` at once if the caller has already gone. */
  onAbandon(end: () => void): void {
    if (this.isAbandoned) end()
    else if (this.#onAbandon === undefined) this.#onAbandon = [end]
    else this.#onAbandon.push(end)
  }

  abandon(): void {
    this.isAbandoned = true
    for (const end of this.#onAbandon?.splice(0) ?? []) end()
  }
}
