/** Who causes the load: the busiest users, addresses, prefixes and keys, and the connections of every protocol. */

import { useState } from 'preact/hooks'
import { type ApiError, api } from '../api.ts'
import { escapeBytes, type JsonBytes } from '../bytes.ts'
import { Card, Clipped, Empty, Filter, LeftOut, Loaded, Problem, Table, Tabs } from '../components/parts.tsx'
import { bytes, count, integer, seconds } from '../format.ts'
import { link, type Params, queryString, useQuery } from '../hooks.ts'
import { useRights } from '../rights.tsx'

interface Connection extends Readonly<Record<'id' | 'ageMs' | 'bufferedBytes', number>> {
  readonly node: string
  readonly protocol: string
  readonly user?: string
  readonly address: string
}

type Reply<Body> = Body & { readonly unreachableNodes: readonly string[] }
type Rates = readonly { readonly name: JsonBytes; readonly protocol: string; readonly perSecond: number }[]

const pollMs = 2000
const protocols = ['all', 'redis', 'http', 'websocket', 'etcd', 'orders']
const rankings = { users: 'User', addresses: 'Address', prefixes: 'Prefix', keys: 'Key' }

export function Clients({ params }: { params: Params }) {
  const href = (name: string) => link('clients', { ...params, protocol: name === 'all' ? '' : name })
  return (
    <>
      <Tabs label="Protocols" names={protocols} current={params.protocol ?? 'all'} href={href} />
      <Busiest protocol={params.protocol} />
      <Connections params={params} />
    </>
  )
}

function Busiest({ protocol }: Params) {
  const path = `v1/requests/busiest${queryString({ protocol, limit: '5' })}`
  const query = useQuery(() => api<Reply<Record<keyof typeof rankings, Rates>>>(path), [path], pollMs)
  const rowOf = ({ name, protocol, perSecond }: Rates[number]) => [
    <Clipped key="name" text={escapeBytes(name)} />,
    protocol,
    count(perSecond),
  ]
  return (
    <Loaded query={query}>
      {(reply) => (
        <>
          <LeftOut what="nodes" names={reply.unreachableNodes} />
          <div class="columns">
            {Object.entries(rankings).map(([ranking, column]) => {
              const title = `Busiest ${ranking}`
              const rows = reply[ranking as keyof typeof rankings].map(rowOf)
              return (
                <Card key={ranking} title={title}>
                  {rows.length === 0 ? (
                    <Empty>No recent requests.</Empty>
                  ) : (
                    <Table label={title} head={[column, 'Protocol', 'Requests/s']} rows={rows} right={[2]} />
                  )}
                </Card>
              )
            })}
          </div>
        </>
      )}
    </Loaded>
  )
}

function Connections({ params: { protocol, user } }: { params: Params }) {
  const path = `v1/clients${queryString({ protocol, user })}`
  const query = useQuery(() => api<Reply<{ count: number; clients: Connection[] }>>(path), [path], pollMs)
  const [error, setError] = useState<ApiError | undefined>(undefined)
  const [mayKill] = useRights({ command: 'client|kill' })
  const kill = (what: string, filter: object): void => {
    if (!confirm(`Close ${what}?`)) return
    void api('v1/clients/kill', filter)
      .then(() => setError(undefined), setError)
      .finally(query.reload)
  }
  const button = (label: string, what: string, filter: object) =>
    mayKill && (
      <button type="button" class="small danger" onClick={() => kill(what, filter)}>
        {label}
      </button>
    )
  const rowOf = ({ node, id, protocol, user, address, ageMs, bufferedBytes }: Connection) => [
    <Clipped key="user" text={escapeBytes(user ?? '–')} />,
    ...[protocol, address, node, id, seconds(ageMs / 1000), bytes(bufferedBytes)],
    button('Close', `the connection from ${address}`, { node, id }),
  ]
  const aside = (
    <span class="row">
      {user && button('Close all', `every ${protocol ?? 'client'} connection of ${user}`, { protocol, user })}
      <Filter label="Exact user name" value={user ?? ''} href={(user) => link('clients', { protocol, user })} />
    </span>
  )
  return (
    <Card title="Connections" aside={aside}>
      <Problem error={error} />
      <Loaded query={query}>
        {({ count, clients, unreachableNodes }) => (
          <>
            <LeftOut what="nodes" names={unreachableNodes} />
            <Table
              label="Connections"
              head={['User', 'Protocol', 'Address', 'Node', 'Id', 'Age', 'Buffered', '']}
              rows={clients.map(rowOf)}
              right={[4, 5, 6]}
            />
            <p class="muted">
              {clients.length} of {integer(count)}: those that buffer most, and then the oldest.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  )
}
