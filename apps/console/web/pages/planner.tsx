/** `orbit plan` as a form. The inputs live in the address bar, so a plan can be shared as a link. */

import { useRef } from 'preact/hooks'
import { api, mistake } from '../api.ts'
import { palette } from '../components/chart.tsx'
import { AddressInput, Bar, Card, Problem, Stats, Table } from '../components/parts.tsx'
import { integer, percent } from '../format.ts'
import { type Params, useQuery } from '../hooks.ts'

interface Plan {
  readonly figures: Readonly<Record<string, { readonly text: string }>>
  readonly limits: readonly { name: string; nodes: number; used: number; binds: boolean }[]
  readonly sections: readonly { title: string; head?: string[]; rows: string[][]; right?: number[]; notes?: string[] }[]
  readonly helmValues?: string
}

/** Label, initial value and, if a bare number would be ambiguous, what the text must contain, by input id. */
const fields: Readonly<Record<string, readonly [label: string, initial: string, unit?: RegExp]>> = {
  'data.keys': ['Keys', '1 billion'],
  'data.value_bytes': ['Value size', '500 B', /b|^\D*$/i],
  'workload.operations_per_day': ['Operations', '20000/s', /\/|^\D*$/],
  'workload.read_share': ['Reads', '70%', /[%/.]|^\D*$/],
  'workload.peak_factor': ['Peak over average', '3'],
  'growth.keys_per_day': ['New keys per day', '1 million'],
  'storage.replicas': ['Replicas', '3'],
  'storage.backend': ['Backend', 'mmap'],
}

const labels = Object.fromEntries(Object.entries(fields).map(([id, [label]]) => [id, label]))
const inRequest = Object.fromEntries(Object.entries(labels).map(([id, label]) => [`body.inputs.${id}`, label]))

async function planFor(inputs: Readonly<Record<string, string>>): Promise<Plan> {
  for (const [id, [, initial, unit]] of Object.entries(fields)) {
    if (inputs[id].trim() === '') throw mistake(`${id} is empty; enter an amount such as ${initial}.`)
    if (unit?.test(inputs[id]) === false) throw mistake(`${id} needs a unit, as in ${initial}.`)
  }
  return api('v1/plan', { inputs })
}

export function Planner({ params }: { params: Params }) {
  const inputs = Object.fromEntries(Object.entries(fields).map(([id, [, initial]]) => [id, params[id] ?? initial]))
  const query = useQuery(() => planFor(inputs), [inputs])
  // The last plan stays while the next one loads.
  const plan = useRef<Plan | undefined>(undefined)
  plan.current = query.error ? undefined : (query.data ?? plan.current)
  return (
    <>
      <section class="card fields" aria-label="Workload">
        {Object.entries(fields).map(([id, [label]]) => (
          <label key={id} htmlFor={id}>
            {label}
            <AddressInput
              id={id}
              text={inputs[id]}
              aria-invalid={query.error?.message.includes(`${id} `)}
              href={(text) => `#/planner?${new URLSearchParams({ ...inputs, [id]: text })}`}
            />
          </label>
        ))}
      </section>
      <Problem error={query.error} labels={{ ...labels, ...inRequest }} />
      {plan.current && <Result {...plan.current} />}
    </>
  )
}

function Result({ figures, limits, sections, helmValues }: Plan) {
  const rows = limits.map(({ name, nodes, used, binds }) => [
    binds ? <strong>{name}</strong> : name,
    integer(nodes),
    percent(used),
    <Bar key="bar" parts={[{ ratio: used, color: palette[binds ? 1 : 0] }]} />,
  ])
  return (
    <>
      <Stats
        items={{
          Machines: figures['nodes.chosen'].text,
          Memory: figures['memory.per_node_bytes'].text,
          Disk: figures['storage.per_node_bytes'].text,
          Cost: figures['cost.month_total'].text,
        }}
      />
      <div class="columns">
        <Card title="What decides the size">
          <Table label="Limits" head={['Limit', 'Machines', 'In use', '']} rows={rows} right={[1, 2]} />
        </Card>
        {helmValues && (
          <Card title="Helm values">
            <textarea readOnly rows={17} aria-label="Helm values" value={helmValues} />
          </Card>
        )}
      </div>
      {sections.map(({ title, head, rows, right, notes }) => (
        <details class="card" key={title}>
          <summary>{title}</summary>
          {rows.length > 0 && <Table label={title} head={head} rows={rows} right={right} />}
          {notes?.map((note) => (
            <p class="muted" key={note}>
              {note}
            </p>
          ))}
        </details>
      ))}
    </>
  )
}
