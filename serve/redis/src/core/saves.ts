/** The state behind SAVE, BGSAVE and LASTSAVE. */

/** What was asked for, of one server. */
export class Saves {
  /** When the disk last had everything that had been written before. */
  lastMs: number
  /** Syncs that were asked for by BGSAVE and BGREWRITEAOF and have not ended. */
  running = 0
  hasFailed = false

  constructor(startedMs: number) {
    this.lastMs = startedMs
  }
}
