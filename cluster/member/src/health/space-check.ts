/** Checks the space of a worker's stores. Each costs system calls, so one that is sound and unchanged is mostly left out. */

import type { Store } from '@orbitkv/store'
import { type Finding, spaceFindings } from './problems.ts'

/** Every store takes part in one of this many checks. */
const checksPerRound = 10

export class SpaceCheck {
  findings: Finding[] = []
  readonly #checkedRevisions = new WeakMap<Store, number>()
  #checks = 0

  /** The first store always takes part, because it shows that other files have filled the disk. */
  run(stores: readonly Store[], { isWhole }: { readonly isWhole: boolean }): void {
    const turn = this.#checks++ % checksPerRound
    const isDue = (store: Store, index: number): boolean =>
      index === 0 || index % checksPerRound === turn || this.#checkedRevisions.get(store) !== store.publishedRevision
    const due = isWhole || this.findings.length > 0 ? stores : stores.filter(isDue)
    for (const store of due) this.#checkedRevisions.set(store, store.publishedRevision)
    this.findings = spaceFindings(due)
  }
}
