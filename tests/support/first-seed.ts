/** Where a long run of consecutive seeds starts. */

import { randomInt } from 'node:crypto'

/** The seed that was given, or else 1, or with TEST_SEEDS=new a random one, which is printed. */
export function firstSeed(given: string | undefined): number {
  if (given !== undefined || process.env.TEST_SEEDS !== 'new') return Number(given ?? 1)
  const seed = randomInt(2 ** 31)
  console.log(`starting at seed ${seed}`)
  return seed
}
