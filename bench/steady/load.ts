/** Runs load.c, and turns its histograms into percentiles. */

import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { GiB } from '@orbitkv/base'
import { SlotMap } from '@orbitkv/routing'
import { compile } from '../harness/compile.ts'

export const kinds = ['reads', 'writes'] as const
export type Kind = (typeof kinds)[number]

/** The replies of one second. */
export interface Second extends Readonly<Record<Kind, readonly number[]>> {
  /** How many reads found no key. */
  readonly absent: number
}

export interface Target {
  /** The Redis port for each shard. */
  readonly ports: readonly number[]
  readonly keys: number
  readonly sizes: 'fixed' | 'mixed'
}

const bucketsPerDoubling = 32
/** Their product is 1, modulo 2^32. */
const hashing = { factor: 2654435761, inverse: 244002641 }

export function keyOf(index: number): string {
  const hash = (Math.imul(index, hashing.factor) >>> 0).toString(16).padStart(8, '0')
  return `account:${hash}:settings:${String(index).padStart(24, '0')}`
}

/** The indexes from `first` on, in the order of their keys. */
export function inKeyOrder(first: number, length: number): Uint32Array {
  const hashes = Uint32Array.from({ length }, (_, i) => Math.imul(first + i, hashing.factor)).sort()
  return hashes.map((hash) => Math.imul(hash, hashing.inverse))
}

export async function fill(target: Target, rounds: number): Promise<void> {
  await start('fill', target, rounds)
}

/** The requests a second for uniformly random keys, with 512 in flight. */
export async function peakRate(target: Target, kind: Kind, seconds: number): Promise<number> {
  return Number((await start(kind === 'reads' ? 'get' : 'set', target, seconds)).stdout)
}

/** Sends requests at a fixed rate until `during` has settled. */
export async function runLoad(target: Target, perSecond: number, during: () => Promise<unknown>): Promise<Second[]> {
  const running = start('run', target, perSecond)
  await Promise.race([running, during()]).finally(() => running.child.stdin?.end())
  const lines = (await running).stdout.trim().split('\n')
  return lines.map((line) => JSON.parse(line))
}

export function percentileMs(seconds: readonly Second[], kind: Kind, percent: number): number {
  const counts = seconds[0][kind].map((_, bucket) => seconds.reduce((sum, second) => sum + second[kind][bucket], 0))
  let left = (counts.reduce((sum, count) => sum + count) * percent) / 100
  const bucket = counts.findIndex((count) => {
    left -= count
    return left <= 0
  })
  return 2 ** ((bucket + 0.5) / bucketsPerDoubling) / 1000
}

function start(mode: 'fill' | 'run' | 'get' | 'set', { ports, keys, sizes }: Target, amount: number) {
  const built = compile({
    path: join(import.meta.dirname, 'build/load'),
    sources: [join(import.meta.dirname, 'load.c')],
    compiler: 'gcc',
    flags: ['-lm'],
    debian: 'gcc libc6-dev',
  })
  if ('missing' in built) throw new Error(built.missing)
  const routes = SlotMap.even(ports.length).ranges.map(({ shard, last }) => `${ports[shard]}:${last}`)
  return promisify(execFile)(built.path, [mode, keys, sizes, amount, ...routes].map(String), { maxBuffer: 1 * GiB })
}
