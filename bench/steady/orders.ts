/** The part of the steady benchmark that places orders at half their peak rate, while the server archives them and answers look-ups in its archive. */

import { setTimeout as sleep } from 'node:timers/promises'
import { serve } from '../orders/served.ts'
import { instruments, percentile, Workload } from '../orders/workload.ts'
import { floorOf, goalsMs, highestRate, type Part, warmUpSeconds } from './trial.ts'

const lookUpEveryMs = 50
const floorFactor = 6

export const orders: Part = async (trial) => {
  const { part, folder, note } = trial
  const floorMs = (await floorOf(trial, 1))('writes', 99)
  const liveOrders = Math.ceil(0.3 * trial.keys)
  const workload = new Workload(liveOrders)
  const served = await serve(folder, `${folder}/data`, workload)
  trial.after(async () => void (await served.close()))
  note('filling')
  while (workload.state.live.length < liveOrders) await served.execute(workload.batch(2000, 0))
  const first = [...workload.state.live]
  while (workload.state.placed < 2 * liveOrders) await served.execute(workload.batch(2000, 2000))
  const perSecond = Math.round((await served.round(warmUpSeconds(trial), 4)) / 2)
  await served.archived()
  const live = new Set(workload.state.live)
  const archived = first.filter((order) => !live.has(order))

  note('measuring')
  const lookUpsMs: number[] = []
  let isDone = false
  const lookUp = async (): Promise<void> => {
    for (; !isDone; await sleep(lookUpEveryMs)) {
      const order = archived[Math.floor(Math.random() * archived.length)]
      const startedMs = performance.now()
      await served.get(instruments[order % instruments.length], Math.floor(order / instruments.length))
      lookUpsMs.push(performance.now() - startedMs)
    }
  }
  const place = async () => {
    await served.latencyMs(perSecond, warmUpSeconds(trial))
    served.pauses.clear()
    const latency = await served.latencyMs(perSecond, trial.seconds)
    const pauses = served.pauses.grid(part)
    const reads = [0.5, 0.99, 0.999].map((fraction) => percentile(lookUpsMs, fraction))
    const rates = await highestRate({ ...trial, perSecond }, async (slower) => {
      return (await served.latencyMs(slower.perSecond, slower.seconds)).p99 <= goalsMs.writes[99]
    })
    return { ...latency, reads, grids: [pauses, rates] }
  }
  const placed = place().finally(() => {
    isDone = true
  })
  const [{ p50, p99, p999, reads, grids }] = await Promise.all([placed, lookUp()])
  const bound = Math.max(floorFactor * floorMs, goalsMs.writes[99])
  const why = `${(p99 / floorMs).toFixed(1)} times the floor`
  const rows = [
    { name: 'writes', values: [p50, p99, p999] },
    { name: 'reads', values: reads },
  ]
  return {
    limits: [{ part, name: 'writes p99', unit: 'ms', value: p99, bound, isAtMost: true, why }],
    grids: [{ part, title: 'Latency in ms', columns: ['p50', 'p99', 'p99.9'], rows }, ...grids],
  }
}
