/** What an actor holds and does: its running methods, connections, keys, outbox and recent calls. */

import { Card, Table } from '../components/parts.tsx'
import { bytes, dateTime } from '../format.ts'
import type { Run } from './actor-runs.tsx'

export interface Details {
  readonly running: readonly { method: string; durationMs: number }[]
  readonly waiting?: readonly { method: string; source: string; reason: string }[]
  readonly runs?: readonly Run[]
  readonly heldBy?: Run['heldBy']
  readonly connectionCount: number
  readonly connections: readonly { caller?: unknown; since: number }[]
  readonly keys: readonly { key: string; bytes: number; preview: string }[]
  readonly outbox: readonly { to: string; method: string; time: number; preview: string }[]
  readonly recentCalls: readonly { method: string; endedAt: number; durationMs: number; error?: string }[]
}

export function ActorDetails({ details, keys, outbox }: { details: Details; keys: number; outbox: number }) {
  const duration = (ms: number): string => `${ms.toFixed(ms < 10 ? 1 : 0)} ms`
  return (
    <>
      <List
        title="Calls"
        head={['Method', 'Outcome', 'Duration', 'Ended']}
        rows={[
          ...details.running.map((call) => [call.method, 'running', duration(call.durationMs), '–']),
          ...details.recentCalls.map((call) => [
            call.method,
            call.error ?? 'ok',
            duration(call.durationMs),
            dateTime(call.endedAt),
          ]),
        ]}
      />
      <List
        title="Waiting"
        head={['Method', 'Source', 'Reason']}
        rows={(details.waiting ?? []).map(({ method, source, reason }) => [method, source, reason])}
      />
      <List
        title="Connections"
        total={details.connectionCount}
        head={['Caller', 'Since']}
        rows={details.connections.map(({ caller, since }) => [JSON.stringify(caller) ?? '–', dateTime(since)])}
      />
      <List
        title="Keys"
        total={keys}
        head={['Key', 'Size', 'Value']}
        rows={details.keys.map((entry) => [entry.key, bytes(entry.bytes), entry.preview])}
      />
      <List
        title="Outbox"
        total={outbox}
        head={['To', 'Method', 'Sent', 'Arguments']}
        rows={details.outbox.map(({ to, method, time, preview }) => [to, method, dateTime(time), preview])}
      />
    </>
  )
}

function List({ title, total = 0, head, rows }: { title: string; total?: number; head: string[]; rows: string[][] }) {
  if (rows.length === 0) return null
  return (
    <Card title={total > rows.length ? `${title} (${rows.length} of ${total})` : title}>
      <Table label={title} head={head} rows={rows} />
    </Card>
  )
}
