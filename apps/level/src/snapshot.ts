/** An explicit snapshot. It holds a snapshot of the store until abstract-level closes it, after pending reads finish. */

import { AbstractSnapshot } from 'abstract-level'
import type { Snapshot } from 'orbitkv'

/** abstract-level's type declarations omit the constructor's argument, which names the snapshot's database. */
const Base = AbstractSnapshot as unknown as new (options: object) => AbstractSnapshot

export class OrbitSnapshot extends Base {
  readonly reader: Snapshot

  constructor(reader: Snapshot, options: object) {
    super(options)
    this.reader = reader
  }

  async _close(): Promise<void> {
    this.reader.close()
  }
}
