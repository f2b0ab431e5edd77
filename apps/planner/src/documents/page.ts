/**
 * Renders a Markdown report of the published estimates (see claim.ts) that the planner disagrees with. This function is
 * public API, but its output is not one of the pages in docs/.
 */

import { assert } from '@orbitkv/base'
import { forecastOf } from '../analysis/forecast.ts'
import { makePlan, type Plan } from '../analysis/plan.ts'
import type { NodeKind } from '../inputs/kinds.ts'
import type { Source } from '../inputs/read.ts'
import { tableOf } from '../report/section.ts'
import { headline } from '../report/summary.ts'
import { type ClaimTable, checkClaim } from './claim.ts'
import { kvTables } from './kv.ts'
import { orbitTables } from './orbit.ts'

const target = 0.9999

export interface SourceDocument {
  readonly title: string
  /** The preset's file name, without the extension. */
  readonly preset: string
  readonly tables: readonly ClaimTable[]
}

export const sourceDocuments: readonly SourceDocument[] = [
  { title: 'Estimates behind orbit-1pb', preset: 'orbit-1pb', tables: orbitTables },
  { title: 'Estimates behind kv-100b-ops', preset: 'kv-100b-ops', tables: kvTables },
]

const intro = `# The estimates behind the presets

The presets in \`apps/planner/presets\` reproduce two sets of published estimates. This report lists the claims
that the planner corrects. The others agree to the published precision; all are in \`apps/planner/src/documents\`.
The presets bill only what those estimates bill, and \`orbit plan --preset NAME\` notes what is missing.`

/** Renders the report. `sources` is keyed by preset name. */
export function sizingPage(sources: ReadonlyMap<string, Source>, kinds: readonly NodeKind[]): string {
  const parts = sourceDocuments.flatMap(({ title, preset, tables }) => {
    const source = sources.get(preset) as Source
    const { plan } = makePlan({ sources: [source], kinds })
    assert(plan !== undefined, `${preset} is a plan`)
    const checked = tables.flatMap((table) =>
      table.claims.map((claim) => ({ topic: table.title, ...checkClaim(claim, source, kinds) })),
    )
    const wrong = checked.filter(({ isRight }) => !isRight)
    return [
      `## ${title}`,
      `Preset ${headline(plan)}. ${checked.length - wrong.length} of ${checked.length} claims agree.`,
      ...tableOf({
        title: '',
        head: ['topic', 'claim', 'published', 'planner', 'reason'],
        rows: wrong.map(({ topic, claim, ours }, i) => [
          topic === wrong[i - 1]?.topic ? '' : topic,
          claim.what,
          claim.stated,
          ours,
          claim.why !== undefined && claim.why === wrong[i - 1]?.claim.why ? 'as above' : (claim.why ?? ''),
        ]),
        right: [2, 3],
      }),
      availabilityOf(plan),
    ]
  })
  return `${[intro, ...parts].join('\n\n')}\n`
}

/**
 * Summarizes the plan's simulated availability and risk of data loss. It gives only verdicts and orders of magnitude,
 * because a simulation's last digits vary between machines.
 */
function availabilityOf(plan: Plan): string {
  const { forecast } = forecastOf(plan, { seed: 1, target })
  assert(forecast !== undefined, 'the preset can be simulated')
  const { model, nodeCountLast, partition, cluster, loss } = forecast
  const magnitude = `1e${Math.ceil(Math.log10(loss.cluster.high))}`
  return [
    'Availability of 99.99%, simulated for a year on',
    nodeCountLast === model.nodeCount
      ? `${model.nodeCount} nodes`
      : `${model.nodeCount} nodes that grow to ${nodeCountLast}`,
    `with ${model.upgradesPerYear} rolling upgrades (\`orbit plan --simulate\`):`,
    `for any one key it **${partition.read.verdict}** for reads and **${partition.write.verdict}** for writes;`,
    `for all keys at once it **${cluster.read.verdict}** for reads and **${cluster.write.verdict}** for writes.`,
    `The probability of any data loss is below ${magnitude}, assuming independent failures.`,
  ].join(' ')
}
