/** What a follower knows of its leader, and how long that leader has been silent. */

import { isHeardAfter, mayFollowerSkipTick } from './core/dormancy.ts'
import { nodeOf, type ReplicaId } from './core/quorum.ts'
import type { ReplicaContext } from './protocol.ts'

export class Following {
  readonly leader: ReplicaId
  readonly election: string
  silentTicks = 0
  /** Set while batches wait for the records that they replace to load. Resolves when the last of them may be appended. */
  loaded: Promise<unknown> | undefined
  #isDormant = false

  constructor(leader: ReplicaId, election: string) {
    this.leader = leader
    this.election = election
  }

  get isHeard(): boolean {
    return isHeardAfter(this.silentTicks, this.#isDormant)
  }

  hear(isDormant: boolean): void {
    this.silentTicks = 0
    this.#isDormant = isDormant
  }

  /** Counts a tick and returns true, if the shard is dormant and its leader still counts as heard afterwards. */
  skipTick(): boolean {
    if (!mayFollowerSkipTick(this.silentTicks, this.#isDormant)) return false
    this.silentTicks++
    return true
  }
}

/** The chunks of the snapshot that a leader has offered. */
export async function* fetchSnapshot(
  { call, node }: ReplicaContext,
  leader: ReplicaId,
  transfer: string,
): AsyncGenerator<Uint8Array> {
  for (;;) {
    const chunk = await call(nodeOf(leader), 'chunk', node, transfer)
    if (chunk === undefined) return
    yield chunk
  }
}
