/** The lag of a standby region under bank transfers, and the time from the loss of its primary to its first write. */

import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from '@orbitkv/client'
import { failOver, startRegions } from '../../tests/cluster/region-drill.ts'
import { eventually } from '../../tests/support/wait.ts'
import { quantile, value } from './load.ts'
import { atMost, type Part } from './parts.ts'

const oneWayMs = 50
const putsInFlight = 500

export const region: Part = async (scope, { quick, keys = quick ? 2000 : 100_000, seconds = quick ? 2 : 30 }) => {
  const regions = await startRegions(scope, quick ? 1 : 3, oneWayMs)
  const writer = await connect(regions.primary.nodes[0].url)
  scope.after(() => writer.close())
  const reader = await connect(regions.standby.nodes[0].url)
  scope.after(() => reader.close())
  let names: string[] = []
  for (let from = 0; from < keys; from += putsInFlight) {
    names = Array.from({ length: Math.min(putsInFlight, keys - from) }, (_, index) => `k:${from + index}`)
    await Promise.all(names.map((name) => writer.put(name, value)))
  }
  for (const name of names) await eventually(() => reader.has(name, { consistency: 'eventual' }))
  const { acknowledged, lost, lagsMs, rtoMs } = await failOver(regions, () => sleep(1000 * seconds))
  return {
    settings: {
      region: `${acknowledged} transfers in about ${seconds} s, ${lost.length} lost; ${lagsMs.length} samples of the lag`,
    },
    limits: [
      atMost('region', 'lag p99', quantile(lagsMs, 0.99) / 1000, 1, 's'),
      atMost('region', `promotion with ${keys} KiB`, rtoMs / 1000, 3600, 's'),
    ],
  }
}
