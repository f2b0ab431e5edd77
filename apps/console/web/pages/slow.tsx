/** The slow requests of every protocol with the time of each step, and the Redis slow logs of all nodes. */

import type { ComponentChildren } from 'preact'
import { api } from '../api.ts'
import { escapeBytes, type JsonBytes } from '../bytes.ts'
import { Card, Clipped, Empty, LeftOut, Loaded, Table } from '../components/parts.tsx'
import { dateTime, seconds } from '../format.ts'
import { useQuery } from '../hooks.ts'

const steps = {
  queuedMs: 'Queued',
  loadingMs: 'Loading',
  runningMs: 'Running',
  committingMs: 'Committing',
  otherMs: 'Other',
}

interface SlowRequest extends Readonly<Record<keyof typeof steps | 'time' | 'durationMs', number>> {
  readonly node: string
  readonly protocol: string
  readonly operation: string
  readonly method?: string
  readonly user?: string
  readonly address?: string
  readonly key?: JsonBytes
  readonly rangeEnd?: JsonBytes
  readonly isPrefix?: true
  readonly isKeyHidden?: true
}

interface SlowCommand {
  readonly node: string
  readonly time: number
  readonly durationMs: number
  readonly arguments: readonly JsonBytes[]
  readonly client: string
}

const pollMs = 5000

export function Slow() {
  const query = useQuery(
    () => api<{ requests: SlowRequest[]; unreachableNodes: string[] }>('v1/requests/slow'),
    [],
    pollMs,
  )
  return (
    <>
      <Card title="Slow requests">
        <Loaded query={query}>
          {({ requests, unreachableNodes }) => (
            <>
              <LeftOut what="nodes" names={unreachableNodes} />
              {requests.length === 0 ? (
                <Empty>No request has been slow.</Empty>
              ) : (
                <Table
                  label="Slow requests"
                  head={['Time', 'Client', 'Request', 'Duration', ...Object.values(steps)]}
                  rows={requests.map(cellsOf)}
                  right={[3, 4, 5, 6, 7, 8]}
                />
              )}
            </>
          )}
        </Loaded>
        <p class="muted">
          Requests that took <code>access.slow_request_ms</code> (100 ms). The longest step is bold.
        </p>
      </Card>
      <SlowCommands />
    </>
  )
}

function cellsOf(request: SlowRequest) {
  const { time, node, protocol, operation, method, user, address, key, rangeEnd, isPrefix, isKeyHidden } = request
  const end = rangeEnd === undefined ? '' : ` to ${escapeBytes(rangeEnd)}`
  const target = isKeyHidden ? '(hidden)' : `${escapeBytes(key ?? '')}${isPrefix ? '*' : end}`
  const stepsMs = Object.keys(steps).map((step) => request[step as keyof typeof steps])
  const twoLines = (first: ComponentChildren, second: string | undefined) => [
    <div key="first">{first}</div>,
    <div key="second" class="muted">
      {second}
    </div>,
  ]
  return [
    twoLines(dateTime(time), node),
    twoLines(escapeBytes(user ?? '–'), address),
    twoLines(<Clipped text={`${escapeBytes(method ? `${operation}:${method}` : operation)} ${target}`} />, protocol),
    seconds(request.durationMs / 1000),
    ...stepsMs.map((ms) => (ms === Math.max(...stepsMs) ? <strong>{seconds(ms / 1000)}</strong> : seconds(ms / 1000))),
  ]
}

function SlowCommands() {
  const query = useQuery(() => api<{ requests: SlowCommand[] }>('v1/slow'), [], pollMs)
  const rowOf = ({ node, time, durationMs, arguments: words, client }: SlowCommand) => {
    const text = words.map((word) => escapeBytes(word)).join(' ')
    return [dateTime(time), node, seconds(durationMs / 1000), <Clipped key="request" text={text} />, client]
  }
  return (
    <Card title="SLOWLOG">
      <Loaded query={query}>
        {({ requests }) =>
          requests.length === 0 ? (
            <Empty>No request has been slow.</Empty>
          ) : (
            <Table
              label="SLOWLOG"
              head={['Time', 'Node', 'Duration', 'Request', 'Client']}
              rows={requests.map(rowOf)}
              right={[2]}
            />
          )
        }
      </Loaded>
      <p class="muted">
        Redis commands that ran for <code>slowlog-log-slower-than</code> (10 ms), and HTTP and client requests that took
        100 ms.
      </p>
    </Card>
  )
}
