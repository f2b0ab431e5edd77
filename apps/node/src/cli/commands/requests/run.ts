/** `orbit slow` and `orbit top`: clients of the HTTP API. */

import { cliErrors } from '../../../errors.ts'
import type { BusiestJson, SlowRequestJson } from '../../../server/console/request-routes.ts'
import { escapeBytes, table } from '../../../text.ts'
import { callNode } from '../../connect-api.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'

const headings = { users: 'USER', addresses: 'ADDRESS', prefixes: 'PREFIX', keys: 'KEY' } as const

export function slow(context: Context): Promise<number> {
  return show(context, '/v1/requests/slow', { user: context.args.text('user') }, slowLines)
}

export function top(context: Context): Promise<number> {
  return show(context, '/v1/requests/busiest', {}, busiestLines)
}

async function show<Reply extends object>(
  context: Context,
  path: string,
  filter: Record<string, string | undefined>,
  linesOf: (reply: Reply) => string[],
): Promise<number> {
  const { args, output } = context
  const query = { ...filter, protocol: args.text('protocol'), limit: args.number('limit') }
  const reply = await callNode<Reply & { unreachableNodes: string[] }>(context, { method: 'GET', path, query })
  await (context.json ? output.json(reply) : output.lines(linesOf(reply)))
  if (reply.unreachableNodes.length > 0) throw cliErrors.nodes_silent({ nodes: reply.unreachableNodes.join(', ') })
  return exitCodes.ok.code
}

function slowLines({ requests }: { requests: SlowRequestJson[] }): string[] {
  if (requests.length === 0) return ['no slow requests']
  const rows = requests.map((one) => [
    new Date(one.time).toISOString(),
    ...[
      one.node,
      one.protocol,
      one.user,
      one.address,
      one.method ? `${one.operation}:${one.method}` : one.operation,
    ].map(shown),
    ...[one.durationMs, one.queuedMs, one.loadingMs, one.runningMs, one.committingMs, one.otherMs].map((ms) =>
      ms.toFixed(1),
    ),
    keysOf(one),
  ])
  const heading = 'TIME NODE PROTOCOL USER ADDRESS OPERATION MS QUEUED LOADING RUNNING COMMITTING OTHER KEY'
  return table([heading.split(' '), ...rows])
}

function keysOf({ key, rangeEnd, isPrefix, isKeyHidden }: SlowRequestJson): string {
  if (isKeyHidden) return '(hidden)'
  if (isPrefix) return `${key === '' ? '' : shown(key)}*`
  return rangeEnd === undefined ? shown(key) : `${shown(key)} to ${shown(rangeEnd)}`
}

/** An older server does not rank by time. */
function busiestLines(reply: BusiestJson & { byTime?: BusiestJson }): string[] {
  const byTime = reply.byTime === undefined ? [] : tablesOf(reply.byTime, 'MS/S').filter((lines) => lines.length > 1)
  return [...tablesOf(reply, 'OPS/S'), ...byTime].flatMap((lines, index) => (index === 0 ? lines : ['', ...lines]))
}

function tablesOf(lists: BusiestJson, unit: string): string[][] {
  return Object.entries(headings).map(([kind, heading]) => {
    const rows = lists[kind as keyof BusiestJson].map((one) => [
      one.perSecond.toFixed(1),
      one.protocol,
      shown(one.name),
    ])
    return table([[unit, 'PROTOCOL', heading], ...rows])
  })
}

function shown(text: SlowRequestJson['key']): string {
  if (!text) return '-'
  return escapeBytes(typeof text === 'string' ? Buffer.from(text) : Buffer.from(text.base64, 'base64'))
}
