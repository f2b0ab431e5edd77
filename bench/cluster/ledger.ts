/** A ledger on real nodes: transfers, and reports that add it up. */

import { type Client, connect } from '@orbitkv/client'
import type { TestCluster } from '../../tests/cluster/harness.ts'
import { eventually } from '../../tests/support/wait.ts'

const opening = 1000
const prefix = 'account-'

export class Ledger {
  readonly db: Client
  readonly total: number
  readonly #accountCount: number

  static async open(cluster: TestCluster, accountCount: number): Promise<Ledger> {
    const db = await connect(cluster.nodes.map(({ url }) => url))
    await Promise.all(Array.from({ length: accountCount }, (_, i) => db.put(prefix + i, String(opening))))
    return new Ledger(db, accountCount)
  }

  constructor(db: Client, accountCount: number) {
    this.db = db
    this.total = accountCount * opening
    this.#accountCount = accountCount
  }

  /** Moves money between two accounts that `number` selects. */
  transfer(number: number): Promise<void> {
    const keys = [0, 7].map((offset) => prefix + ((13 * number + offset) % this.#accountCount))
    return this.db.transact(async (tx) => {
      const [debited, credited] = (await tx.getMany(keys)).map((value) => numberOf(value!))
      tx.put(keys[0], String(debited - 10))
      tx.put(keys[1], String(credited + 10))
    })
  }
}

export async function totalOf(reader: Pick<Client, 'range'>): Promise<number> {
  let total = 0
  for await (const { value } of reader.range({ prefix })) total += numberOf(value)
  return total
}

function numberOf(value: Uint8Array): number {
  return Number(Buffer.from(value).toString())
}

export interface Sums {
  right: number
  wrong: number
  notWhole: number
  kills: number
  transfers: number
}

/** Adds up the ledger at least `count` times beside transfers, while it kills and restarts a node `kills` times. */
export async function sumBesideKills(cluster: TestCluster, count: number, kills: number): Promise<Sums> {
  const ledger = await Ledger.open(cluster, 100)
  const office = await connect(cluster.nodes.map(({ url }) => url))
  const sums: Sums = { right: 0, wrong: 0, notWhole: 0, kills: 0, transfers: 0 }
  let isOver = false
  const repeat = async (step: () => Promise<unknown>): Promise<void> => {
    while (!isOver && (sums.right + sums.wrong < count || sums.kills < kills)) await step()
  }
  const atSnapshot = async (): Promise<number> => {
    const snapshot = await office.snapshot()
    if (snapshot.isWhole !== true) sums.notWhole++
    return totalOf(snapshot)
  }
  const judge = (total: number): number => (total === ledger.total ? sums.right++ : sums.wrong++)
  const kill = async (): Promise<void> => {
    for (; sums.kills < kills && !isOver; sums.kills++) {
      const due = (count * (sums.kills + 0.5)) / kills
      await eventually(() => isOver || sums.right + sums.wrong >= due || undefined)
      // The leader of shard 0 takes the snapshots.
      const victim = await cluster.leaderOf(sums.kills % 2 === 0 ? 0 : sums.kills)
      await victim.kill()
      await victim.start()
      await cluster.untilHealthy()
    }
  }
  const work = [
    ...Array.from({ length: 4 }, () => repeat(() => ledger.transfer(sums.transfers++))),
    ...Array.from({ length: 12 }, () => repeat(() => atSnapshot().then(judge))),
    repeat(() => office.transact(totalOf).then(judge)),
    kill(),
  ]
  try {
    await Promise.all(work)
    return sums
  } finally {
    isOver = true
    await Promise.allSettled(work)
    await Promise.all([office.close(), ledger.db.close()])
  }
}
