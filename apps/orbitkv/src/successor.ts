/**
 * Takes over a shared directory whose owner has ended. The process then serves the directory's socket itself, so its own
 * client and all others connect again, and no handle of the program changes.
 */

import { resolve } from 'node:path'
import { hasCode, messageOf, warnOnce } from '@orbitkv/base'
import { type OpenOptions, open } from './open.ts'
import type { Store } from './store.ts'

export class Successor {
  readonly #path: string
  readonly #options: OpenOptions
  /** The running attempt, or the one that has succeeded. */
  #opening: Promise<Store | undefined> | undefined
  #isClosed = false

  constructor(path: string, options: OpenOptions) {
    this.#path = resolve(path)
    // A directory that was removed with its owner must not come back empty.
    this.#options = { ...options, createIfMissing: false, waitForLock: 0 }
  }

  /** The client calls this whenever nobody answers on the socket. */
  takeOver(): void {
    if (this.#isClosed) return
    this.#opening ??= open(this.#path, this.#options).catch((error: unknown) => {
      this.#opening = undefined
      // Another process was faster, or the owner is still closing.
      if (!hasCode(error, 'disk.locked'))
        warnOnce('ORBIT_TAKEOVER_FAILED', `cannot take over ${this.#path} from its last owner: ${messageOf(error)}`)
      return undefined
    })
  }

  async close(): Promise<void> {
    this.#isClosed = true
    await (await this.#opening)?.close()
  }
}
