/**
 * The evidence that a primary has ended cleanly. A closed connection is none, since a tunnel or a killed process closes
 * it too. So a standby keeps a call open to each address of its primary, which a node answers as it stops.
 */

import { hasCode, second } from '@orbitkv/base'
import { type ClusterNode, waitFor } from '@orbitkv/cluster'
import { versionOfCluster } from '@orbitkv/coordination'
import { isQuorum, nodeOf, votersOf } from '@orbitkv/replication'
import { clusterVersions } from '@orbitkv/routing'
import { type Address, awaited, type Clock } from '@orbitkv/runtime'
import type { Peers } from '@orbitkv/transport'
import type { Farewell, Methods } from './protocol.ts'

type Answer = ReturnType<Methods['region.farewell']>

const waitMsMax = 30 * second
const retryMs = 500
/** How long a stopping node waits for the coordinator and its other workers, and then for its answers to leave. */
const gatherMsMax = 500
const sendMs = 100

export function serveFarewell(node: ClusterNode): void {
  const { client } = node
  const waiting = new Set<(answer: Answer) => void>()
  let farewell: Farewell | undefined
  node.handle('region.farewell', ({ waits }: { waits: boolean }): Answer | Promise<Answer> => {
    if (versionOfCluster(client.config) < clusterVersions.fifth) return 'unknown'
    if (farewell !== undefined || !waits) return farewell ?? 'running'
    return new Promise((resolve) => {
      const answer = (value: Answer): void => {
        timer.cancel()
        waiting.delete(answer)
        resolve(value)
      }
      const timer = client.clock.after(waitMsMax, () => answer('running'), awaited)
      waiting.add(answer)
    })
  })
  node.beforeDisconnect = async () => {
    if (waiting.size === 0) return
    farewell = await farewellOf(node)
    for (const answer of waiting) answer(farewell)
    await client.clock.sleep(sendMs)
  }
}

async function farewellOf(node: ClusterNode): Promise<Farewell> {
  const { client, nodeId } = node
  const revisions = new Map(Array.from(node.replicas, ([shard, { store }]) => [shard, store.publishedRevision]))
  const ofAllWorkers = node.describeNode().then(({ replicas }) => {
    for (const [shard, { revision }] of replicas) revisions.set(shard, revision)
  })
  await waitFor(client.clock, [ofAllWorkers, client.metadata.refresh()], gatherMsMax)
  const remains = (voter: string): boolean => nodeOf(voter) !== nodeId && client.isLive(nodeOf(voter))
  const ended = [...client.plan.keys()].filter((shard) => {
    const record = client.metadata.get('shards', shard)
    return record !== undefined && !isQuorum(record, votersOf(record).filter(remains))
  })
  return { ended, revisions: [...revisions] }
}

/** Whether the farewells show that a shard of the primary has ended at or before this revision. */
export function provesEnd(farewells: readonly Farewell[], shard: number, cut: number): boolean {
  const isAhead = ({ revisions }: Farewell): boolean =>
    revisions.some(([id, revision]) => id === shard && revision > cut)
  return farewells.some(({ ended }) => ended.includes(shard)) && !farewells.some(isAhead)
}

/** The standby's side. */
export class FarewellListener {
  readonly #peers: Peers
  readonly #clock: Clock
  readonly #heard = new Map<Address, Farewell>()
  #isSupported = true

  constructor(peers: Peers, clock: Clock) {
    this.#peers = peers
    this.#clock = clock
  }

  /** Undefined if the primary runs a release that sends none. */
  get heard(): Farewell[] | undefined {
    return this.#isSupported ? [...this.#heard.values()] : undefined
  }

  async listen(address: Address, isWanted: () => boolean): Promise<void> {
    for (let waits = false; isWanted(); ) {
      const answer: Answer | undefined = await this.#peers
        .call<Answer>(address, 'region.farewell', { waits })
        .catch((error: unknown) => (hasCode(error, 'peer.no_such_method') ? 'unknown' : undefined))
      if (answer !== undefined) this.#isSupported = answer !== 'unknown'
      if (typeof answer === 'object') this.#heard.set(address, answer)
      // A node that still runs may get a majority again, so only what is said from now on counts.
      else if (answer === 'running') this.#heard.clear()
      waits = answer === 'running'
      if (!waits) await this.#clock.sleep(retryMs)
    }
  }
}
