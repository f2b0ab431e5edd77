/** Actors by type, and one actor's state, lease and reminders; calling a method; and dead letters. */

import { api } from '../api.ts'
import {
  Badge,
  Card,
  Empty,
  Facts,
  Filter,
  Loaded,
  PagedList,
  Problem,
  Stats,
  Table,
  Tabs,
} from '../components/parts.tsx'
import { bytes, count, dateTime, integer, seconds } from '../format.ts'
import { link, type Params, queryString, usePages, useQuery } from '../hooks.ts'
import { total, useMetrics } from '../metrics.ts'
import { ActorCall } from './actor-call.tsx'
import { ActorDetails, type Details } from './actor-details.tsx'
import { type ActorName, ActorRun, holderFact } from './actor-runs.tsx'
import { DeadLetters } from './dead-letters.tsx'
import { ChosenRun, RunList } from './run-list.tsx'

interface ActorType {
  readonly name: string
  readonly methods: readonly string[]
  readonly internalMethods?: readonly string[]
}

interface Actor {
  readonly shard: number
  readonly exists: boolean
  readonly state?: unknown
  readonly keys: number
  readonly outbox: number
  readonly mailbox: number
  readonly details?: Details
  readonly lease?: { readonly node: string }
  readonly reminders: readonly { name: string; method: string; at: number; every?: number; cron?: string }[]
}

interface ActorPage {
  readonly actors: readonly { id: string; bytes: number; isActive: boolean }[]
  readonly cursor?: string
}

const pollMs = 2000
const stateCharsMax = 20_000

export function Actors({ params }: { params: Params }) {
  const types = useQuery(() => api<{ types: ActorType[] }>('v1/actors'), [], pollMs)
  return (
    <Loaded
      query={types}
      absent={
        <>
          This server hosts no actors. Start it with <code>--actors FILE</code>.
        </>
      }
    >
      {({ types }) => <ActorBrowser types={types} params={params} />}
    </Loaded>
  )
}

function ActorBrowser({ types, params }: { types: ActorType[]; params: Params }) {
  const names = types.map(({ name }) => name)
  const { type = names[0], prefix = '', id } = params
  const { methods: all = [], internalMethods = [] } = types.find(({ name }) => name === type) ?? {}
  const methods = all.filter((name) => !internalMethods.includes(name))
  const pages = usePages(`${type}/${prefix}`)
  const typePath = `v1/actors/${encodeURIComponent(type)}`
  const path = typePath + queryString({ prefix, limit: '100', cursor: pages.cursor })
  const page = useQuery(() => api<ActorPage>(path), [path], pollMs)
  const { data: metrics } = useMetrics('orbit_actor')
  const items = page.data?.actors.map((actor) => ({
    name: actor.id,
    href: link('actors', { type, prefix, id: actor.id }),
    note: `${actor.isActive ? 'active · ' : ''}${bytes(actor.bytes)}`,
  }))
  return (
    <>
      {metrics && (
        <Stats
          items={{
            Active: count(total(metrics, 'orbit_actors_active') ?? 0),
            Calls: count(total(metrics, 'orbit_actor_calls_total') ?? 0),
            'Failed calls': count(total(metrics, 'orbit_actor_calls_total', { outcome: 'error' }) ?? 0),
            'Waiting calls': count(total(metrics, 'orbit_actor_mailbox_calls') ?? 0),
            'Dead letters': count(total(metrics, 'orbit_actor_stored_dead_letters') ?? 0),
          }}
        />
      )}
      <DeadLetters key={`${type}/${id}`} scope={id === undefined ? {} : { type, id }} />
      {id === undefined && type !== undefined && <RunList type={type} params={params} />}
      <div class="split">
        <section class="card browser short" aria-label="Actor list">
          <Tabs label="Actor types" names={names} current={type} href={(name) => link('actors', { type: name })} />
          <Filter label="Id prefix" value={prefix} href={(text) => link('actors', { ...params, type, prefix: text })} />
          <Problem error={page.error} />
          <PagedList
            items={items}
            current={id}
            pages={pages}
            nextCursor={page.data?.cursor}
            empty="No stored actor matches."
          />
        </section>
        <div class="stack">
          {id === undefined ? (
            <Empty>Select an actor.</Empty>
          ) : (
            <ActorDetail key={`${type}/${id}`} actor={{ type, id }} chosen={params.run} />
          )}
          {methods.length > 0 && (
            <ActorCall
              key={type}
              type={type}
              methods={methods}
              id={id ?? ''}
              onCalled={(called) => location.replace(link('actors', { type, prefix, id: called }))}
            />
          )}
        </div>
      </div>
    </>
  )
}

function ActorDetail({ actor, chosen }: { actor: ActorName; chosen: string | undefined }) {
  const path = `v1/actors/${encodeURIComponent(actor.type)}/${encodeURIComponent(actor.id)}`
  const query = useQuery(() => api<Actor>(path), [path], pollMs)
  return (
    <Loaded query={query}>
      {({ shard, exists, state, keys, outbox, mailbox, lease, reminders, details }) => (
        <>
          <section class="card" aria-label="Actor">
            <header>
              <h2 class="name">
                {actor.type} / {actor.id}
              </h2>
              <Badge state={lease ? 'active' : exists ? 'idle' : 'absent'} />
            </header>
            <Facts
              items={{
                Node: lease?.node || '–',
                Shard: shard,
                Keys: integer(keys),
                Mailbox: integer(mailbox),
                Outbox: integer(outbox),
                ...holderFact(details?.heldBy),
              }}
            />
            {exists ? (
              <label>
                State <textarea readOnly rows={12} value={clip(JSON.stringify(state, undefined, 2) ?? '')} />
              </label>
            ) : (
              <Empty>No state is stored yet.</Empty>
            )}
          </section>
          {chosen !== undefined && <ChosenRun key={chosen} actor={actor} id={chosen} />}
          {details?.runs
            ?.filter(({ id }) => id !== chosen)
            .map((run) => (
              <ActorRun key={run.id} run={run} actor={actor} onChanged={query.reload} />
            ))}
          {details && <ActorDetails details={details} keys={keys} outbox={outbox} />}
          {reminders.length > 0 && (
            <Card title="Reminders">
              <Table
                label="Reminders"
                head={['Name', 'Method', 'Next', 'Repeats']}
                rows={reminders.map(({ name, method, at, every, cron }) => [
                  name,
                  method,
                  dateTime(at),
                  cron ?? seconds(every && every / 1000),
                ])}
              />
            </Card>
          )}
        </>
      )}
    </Loaded>
  )
}

function clip(text: string): string {
  return text.length > stateCharsMax
    ? `${text.slice(0, stateCharsMax)}\n… ${integer(text.length - stateCharsMax)} more characters`
    : text
}
