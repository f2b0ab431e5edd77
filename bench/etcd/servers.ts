/** Helpers of the etcd benchmark, which fill both servers and measure them in alternating rounds. */

import { rpc } from '@orbitkv/etcd'
import type { GrpcClient } from '@orbitkv/grpc'
import type { EtcdProcess } from '../../tests/etcd/reference.ts'
import type { BenchOptions } from '../harness/bench.ts'
import type { Comparison, Findings } from '../harness/report.ts'
import { ratiosOf, spreadOf } from '../harness/statistics.ts'

/** Lists of servers and of their samples have OrbitKV first, then etcd. */
export type Server = EtcdProcess & { readonly client: GrpcClient; readonly redisPort?: number }
export type Part = (servers: readonly Server[], options: BenchOptions) => Promise<Partial<Findings>>

export const keyOf = (index: number): Buffer => Buffer.from(`/registry/pods/default/${String(index).padStart(9, '0')}`)

/** A first round warms up and is not counted. */
export async function alternate<Sample>(
  rounds: number,
  measure: (side: number) => Promise<Sample>,
): Promise<Sample[][]> {
  const samples: Sample[][] = [[], []]
  for (let round = 0; round <= rounds; round++) for (const side of [0, 1]) samples[side]!.push(await measure(side))
  return samples.map((side) => side.slice(1))
}

export function compare(
  label: Pick<Comparison, 'part' | 'name' | 'unit' | 'target'>,
  [ours = [], theirs = []]: number[][],
): Comparison {
  const lessIsBetter = label.unit !== 'op/s'
  const ratios = ratiosOf(ours, theirs, lessIsBetter)
  return {
    ...label,
    lessIsBetter,
    other: 'etcd',
    ours: spreadOf(ours),
    theirs: spreadOf(theirs),
    ratios,
    ratio: spreadOf(ratios),
  }
}

export async function timeMs(run: () => Promise<unknown>): Promise<number> {
  const startedMs = performance.now()
  await run()
  return performance.now() - startedMs
}

export async function fill(servers: readonly Server[], { from = 0, to = 0, valueBytes = 100 }): Promise<void> {
  const value = Buffer.alloc(valueBytes, 'v')
  const fillOne = async ({ client }: Server): Promise<void> => {
    let next = from
    const write = async (): Promise<void> => {
      while (next < to) {
        const success = Array.from({ length: Math.min(128, to - next) }, () => ({
          request_put: { key: keyOf(next++), value },
        }))
        await client.call(rpc.txn, { success })
      }
    }
    await Promise.all(Array.from({ length: 8 }, write))
  }
  await Promise.all(servers.map(fillOne))
}
