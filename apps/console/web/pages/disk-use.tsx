/** The largest prefixes of every kind of data. A survey reads from every shard, so it runs on request and is not polled. */

import { api } from '../api.ts'
import { escapeBytes, type JsonBytes, toJson, unescapeBytes } from '../bytes.ts'
import { palette } from '../components/chart.tsx'
import { Bar, Card, Clipped, LeftOut, Loaded, Table } from '../components/parts.tsx'
import { bytes, count, integer } from '../format.ts'
import { link, useQuery } from '../hooks.ts'

interface Reply extends Readonly<Record<'otherBytes' | 'hiddenBytes' | 'liveBytes' | 'diskBytes', number>> {
  readonly prefixes: readonly { kind: string; prefix: JsonBytes; bytes: number; records?: number }[]
  readonly isEstimate: boolean
  readonly unavailableShards: readonly number[]
}

export function DiskUse({ prefix }: { prefix: string }) {
  const query = useQuery(() => api<Reply>('v1/disk', { prefix: toJson(unescapeBytes(prefix)) }), [prefix])
  const measure = (event: SubmitEvent): void => {
    event.preventDefault()
    const entered = new FormData(event.target as HTMLFormElement).get('prefix') as string
    if (entered === prefix) query.reload()
    else location.assign(link('storage', { prefix: entered }))
  }
  const aside = (
    <form class="row" key={prefix} onSubmit={measure}>
      <input type="search" name="prefix" aria-label="Prefix" placeholder="Prefix" defaultValue={prefix} />
      <button type="submit">Measure</button>
    </form>
  )
  return (
    <Card title="Disk use by prefix" aside={aside}>
      <Loaded query={query}>
        {(reply) => (
          <>
            <LeftOut what="shards" names={reply.unavailableShards} />
            <Table
              label="Disk use"
              head={['Prefix', 'Kind', 'Records', 'Size', '']}
              rows={rowsOf(reply)}
              right={[2, 3]}
            />
            <p class="muted">
              {reply.isEstimate && 'About '}
              {bytes(reply.liveBytes)} of live data, counted once. All files take {bytes(reply.diskBytes)}, with history
              and garbage.
            </p>
          </>
        )}
      </Loaded>
    </Card>
  )
}

function rowsOf({ prefixes, otherBytes, hiddenBytes, liveBytes, isEstimate }: Reply) {
  const rest = Object.entries({ other: otherBytes, hidden: hiddenBytes }).map(([kind, bytes]) => ({
    kind,
    prefix: '',
    bytes,
  }))
  const all: Reply['prefixes'] = [...prefixes, ...rest.filter(({ bytes }) => bytes > 0)]
  return all.map((row) => {
    const prefix = escapeBytes(row.prefix)
    const name = <Clipped text={prefix} />
    return [
      /[:/]$/.test(prefix) ? <a href={link('storage', { prefix })}>{name}</a> : name,
      ...[row.kind, isEstimate && row.records ? `about ${count(row.records)}` : integer(row.records), bytes(row.bytes)],
      <Bar key="bar" parts={[{ ratio: row.bytes / liveBytes, color: palette[0] }]} />,
    ]
  })
}
