/**
 * Decides which commits the replies of a run must wait for. A run is a sequence of one client's commands executed back to
 * back.
 *
 * If the run only reads, and touched nothing uncommitted on a shard, it needs no commit there: the shard only has to be
 * standalone, or hold a read lease. See docs/decisions/committed-reads.md.
 */

import { assert } from '@orbitkv/base'
import type { Client } from '../connection/client.ts'
import type { Gate } from '../connection/gate.ts'
import type { Command, CommandGroup } from '../core/command.ts'
import type { RedisShard } from './redis-shard.ts'

/** The replies of these command groups also depend on in-memory state, which may be ahead of the committed state. */
const statefulGroups: readonly CommandGroup[] = ['scripting', 'server', 'cluster', 'orbit']

export class RunHolds {
  /** The client of the current run; undefined between runs. */
  client: Client | undefined
  readonly #gate: Gate
  readonly #shards: RedisShard[] = []
  /**
   * For each entry of `#shards`, the store's count of accesses to uncommitted data when the run first used the shard.
   * If the count is the same at the end, the run saw only committed data there.
   */
  readonly #accesses: (number | undefined)[] = []
  #onlyReads = true
  #lastRead: Command | undefined

  constructor(gate: Gate) {
    this.#gate = gate
  }

  begin(client: Client): void {
    assert(this.client === undefined, 'runs do not nest')
    this.client = client
    this.#onlyReads = true
  }

  /** Records that the next command may reveal the state of this shard. */
  use(shard: RedisShard): void {
    if (this.#shards.includes(shard)) return
    this.#shards.push(shard)
    this.#accesses.push(shard.owner.uncommittedAccesses)
  }

  /** Records a completed command. Pass undefined for a command that ran other commands, such as EXEC. */
  ran(command: Command | undefined): void {
    if (!this.#onlyReads) return
    if (command !== undefined && (command === this.#lastRead || isRead(command))) this.#lastRead = command
    else this.#onlyReads = false
  }

  end(client: Client): void {
    this.client = undefined
    for (let shard = this.#shards.pop(); shard !== undefined; shard = this.#shards.pop()) {
      const { owner, databases } = shard
      // Every read depends on the SWAPDB map, which may itself be uncommitted.
      if (this.#onlyReads && !owner.settled && !shard.isStopped) databases.touchMap()
      const isCommitted = this.#accesses.pop() === owner.uncommittedAccesses && this.#onlyReads
      this.#gate.hold(client, owner, isCommitted ? 'current' : 'quorum')
    }
  }
}

function isRead({ name, flags, group, mayWrite, mayBlock }: Command): boolean {
  return name === 'ping' || (flags.includes('readonly') && !mayWrite && !mayBlock && !statefulGroups.includes(group))
}
