/** Runs a workload and measures its cost twice: after a tenth of the operations, and after all of them. */

export const workloadNames = ['queue', 'leaderboard', 'hot keys'] as const
export type WorkloadName = (typeof workloadNames)[number]

export const players = 10_000
export const hotKeys = 100
/** Operations per call of a workload. */
export const stepOperations = 100

export interface Aged {
  readonly youngNs: number
  readonly oldNs: number
  readonly privateBytes: number
}

/** Each measurement covers another tenth of the operations. `nowNs` is the clock that defines cost. */
export async function age(
  operations: number,
  step: (first: number) => Promise<void>,
  nowNs: () => number,
): Promise<Omit<Aged, 'privateBytes'>> {
  let done = 0
  const runTo = async (end: number): Promise<number> => {
    const [start, startNs] = [done, nowNs()]
    for (; done < end; done += stepOperations) await step(done)
    return (nowNs() - startNs) / (done - start)
  }
  await runTo(0.1 * operations)
  const youngNs = await runTo(0.2 * operations)
  await runTo(operations)
  return { youngNs, oldNs: await runTo(1.1 * operations) }
}
