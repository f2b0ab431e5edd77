/**
 * The figures of real clusters in docs/scale.md. `npm run figures -- --fleet FILE` records the JSON lines that
 * `npm run test:fleet` printed, as the result `fleet-NODES`. A value's key is its step or call, and its field.
 */

import { drawChart } from '../harness/chart.ts'
import { format, type Unit } from './cells.ts'
import type { Result, Results } from './results.ts'
import type { Table } from './tables.ts'

export const fleetChartPath = 'docs/charts/fleet.svg'

type Fleet = Result & { readonly nodes: number }

const nodeRows: readonly (readonly [label: string, key: string, unit: Unit])[] = [
  ['Shards', 'form | shards', ''],
  ['Time to form', 'form | seconds', 's'],
  ['CPU time of an idle node in a second', 'idle | cpuMsPerNodeSecond', 'ms'],
  ['CPU time of etcd in that second', 'idle | etcdCpuMsPerSecond', 'ms'],
  ['Private memory of an idle node', 'idle | privateMiB', 'MiB'],
  ['Sockets of an idle node', 'idle | sockets', ''],
  ['Time until every shard serves after the loss of a node', 'lose-node | servedSeconds', 's'],
  ['The same after the loss of a zone', 'lose-zone | servedSeconds', 's'],
]

/** Throws unless `output` is that of one run in which no step failed. A call that failed is recorded as such. */
export function fleetResult(output: string, origin: Pick<Result, 'commit' | 'date' | 'machine'>): Results {
  const [{ nodes, steps, staggerMs, electionTimeoutMs, replaceAfter, patienceMs }, ...lines] = output
    .split('\n')
    .flatMap((line) => (line.startsWith('{') ? JSON.parse(line) : []))
    .concat({})
  if (!Array.isArray(steps)) throw new Error('the file is not the output of npm run test:fleet')
  const unfinished = steps.find((name) => !lines.some(({ step, failed }) => step === name && failed === undefined))
  const failure = unfinished ?? lines.find(({ step, failed }) => step && failed !== undefined)?.step
  if (failure !== undefined) throw new Error(`the step ${failure} of the run on ${nodes} nodes did not succeed`)
  const values: Record<string, number> = {}
  for (const { step, call, nodes: _, ...fields } of lines) {
    if (fields.failed !== undefined) values[`${call} | failed`] = 1
    for (const [field, value] of Object.entries(fields))
      if (typeof value === 'number') values[`${call ?? step} | ${field}`] = value
  }
  const chosen = steps.filter((name) => name !== 'form' && name !== 'upgrade')
  const flags = `--steps ${chosen} --stagger ${staggerMs} --election-timeout ${electionTimeoutMs}`
  const waits = `--replace-after ${Number.parseInt(replaceAfter, 10)} --patience ${patienceMs / 1000}`
  const onto = (values['restore | onto'] ?? nodes) === nodes ? '' : ` --restore-onto ${values['restore | onto']}`
  const command = `npm run test:fleet -- ${nodes} ${steps.includes('upgrade') ? '--upgrade ' : ''}${flags} ${waits}${onto}`
  return { [`fleet-${nodes}`]: { command, ...origin, peers: {}, values } }
}

function fleetsOf(results: Results): Fleet[] {
  return Object.entries(results)
    .flatMap(([name, result]) => (name.startsWith('fleet-') ? { ...result, nodes: Number(name.slice(6)) } : []))
    .sort((a, b) => a.nodes - b.nodes)
}

function callsOf(fleets: readonly Fleet[]): string[] {
  const keys = fleets
    .flatMap(({ values }) => Object.keys(values))
    .filter((key) => !key.startsWith('the remaining calls'))
  return [...new Set(keys.flatMap((key) => /^(.*) \| (msEach|failed)$/.exec(key)?.[1] ?? []))]
}

export function fleetBlock(results: Results, markdownOf: (table: Table) => string): string {
  const fleets = fleetsOf(results)
  if (fleets.length === 0) return 'No run is recorded.'
  const heading = (first: string): string[] => [first, ...fleets.map(({ nodes }) => `${nodes} nodes`)]
  const cell = ({ values }: Fleet, key: string, unit: Unit): string =>
    values[key] === undefined ? 'not measured' : format(values[key], unit)
  const costs = nodeRows.map(([label, key, unit]) => [label, ...fleets.map((fleet) => cell(fleet, key, unit))])
  const times = callsOf(fleets).map((call) => [
    call,
    ...fleets.map((fleet) => (fleet.values[`${call} | failed`] ? '**fails**' : cell(fleet, `${call} | msEach`, 'ms'))),
  ])
  const origins = fleets.map(({ command, commit, machine }) => `- \`${command}\`, at \`${commit}\`; ${machine}.`)
  return [
    markdownOf({ rows: [heading('Measure'), ...costs] }),
    markdownOf({ rows: [heading('Mean time of a call'), ...times] }),
    ...(fleetChart(results) === undefined
      ? []
      : ['![The speed of each call by the size of the cluster](charts/fleet.svg)']),
    origins.join('\n'),
  ].join('\n\n')
}

/** Compares each larger cluster with the smallest. One of another commit would show the change of code or machine too. */
export function fleetChart(results: Results): string | undefined {
  const [smallest, ...others] = fleetsOf(results)
  const larger = others.filter(({ commit }) => commit === smallest.commit)
  const comparisons = callsOf(larger).flatMap((name) =>
    larger.flatMap(({ nodes, values }) => {
      const median = smallest.values[`${name} | msEach`] / values[`${name} | msEach`]
      const ratio = { median, min: median, max: median }
      return Number.isFinite(median) && median > 0 ? { part: '', name, other: `${nodes} nodes`, ratio } : []
    }),
  )
  if (comparisons.length === 0) return undefined
  return drawChart(`The speed of a call, relative to ${smallest.nodes} nodes`, {
    comparisons,
    note: 'To the left of 1x, the larger cluster is slower. All nodes share the cores of one machine.',
    command: `npm run test:fleet, at ${smallest.commit}`,
    machine: { cpu: smallest.machine },
  })
}
