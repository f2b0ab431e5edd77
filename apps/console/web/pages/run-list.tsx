/** The runs of an actor type by status and age. It shows nothing while the type has none. */

import { api } from '../api.ts'
import { Card, Empty, Loaded, Pager, Problem, Table, Tabs } from '../components/parts.tsx'
import { dateTime, integer } from '../format.ts'
import { link, type Params, queryString, usePages, useQuery } from '../hooks.ts'
import { type ActorName, ActorRun, type Run, runPath, waitOf } from './actor-runs.tsx'

interface RunPage {
  readonly runs: readonly (Run & { readonly actor: string; readonly startedAt: number })[]
  readonly cursor?: string
}

const pollMs = 2000
const ages: Readonly<Record<string, string>> = {
  'any age': '',
  'over an hour': '3600000',
  'over a day': '86400000',
  'over a week': '604800000',
}

export function RunList({ type, params }: { type: string; params: Params }) {
  const { age = 'any age' } = params
  const filter = { type, olderThan: Object.hasOwn(ages, age) ? ages[age] : '' }
  const countsPath = `v1/run-counts${queryString(filter)}`
  const { data: counts = {} } = useQuery(() => api<Record<string, number>>(countsPath), [countsPath], pollMs)
  // A failed run needs an operator, so it comes first.
  const { status = ['failed', 'waiting', ...Object.keys(counts)].find((name) => counts[name] > 0) ?? 'waiting' } =
    params
  const pages = usePages(`${type} ${age} ${status}`)
  const pagePath = `v1/runs${queryString({ ...filter, status, limit: '10', cursor: pages.cursor })}`
  const page = useQuery(() => api<RunPage>(pagePath), [pagePath], pollMs)
  if (params.age === undefined && Object.values(counts).every((count) => count === 0)) return null
  const labelOf = (name: string): string => `${name} ${integer(counts[name] ?? 0)}`
  const rows = page.data?.runs.map((run) => [
    <a key="run" href={link('actors', { type, id: run.actor, run: run.id })}>
      {run.actor} / {run.id}
    </a>,
    run.method,
    <time key="time">{dateTime(run.startedAt)}</time>,
    run.error ?? waitOf(run),
  ])
  return (
    <Card title={`Runs of ${type}`}>
      <div class="row wrap spread">
        <Tabs
          label="Status of runs"
          names={Object.keys(counts).map(labelOf)}
          current={labelOf(status)}
          href={(label) => link('actors', { ...params, status: label.split(' ')[0] })}
        />
        <Tabs
          label="Age of runs"
          names={Object.keys(ages)}
          current={age}
          href={(name) => link('actors', { ...params, age: name })}
        />
      </div>
      <Problem error={page.error} />
      {rows?.length === 0 && <Empty>No run matches.</Empty>}
      {rows?.length ? <Table label="Runs" head={['Run', 'Method', 'Started', 'Wait or error']} rows={rows} /> : null}
      {(pages.number > 1 || page.data?.cursor) && <Pager pages={pages} nextCursor={page.data?.cursor} />}
    </Card>
  )
}

/** A run that the list has linked to, which may have finished. */
export function ChosenRun({ actor, id }: { actor: ActorName; id: string }) {
  const query = useQuery(() => api<{ run?: Run }>(`${runPath(actor, id)}/latest`), [actor, id], pollMs)
  return (
    <Loaded query={query}>
      {({ run }) =>
        run ? <ActorRun run={run} actor={actor} onChanged={query.reload} /> : <Empty>The run is no longer kept.</Empty>
      }
    </Loaded>
  )
}
