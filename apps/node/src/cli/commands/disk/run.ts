/** `orbit disk`: a client of the HTTP API. */

import { formatBytes } from '@orbitkv/base'
import { cliErrors } from '../../../errors.ts'
import type { DiskUse } from '../../../server/console/disk-route.ts'
import { escapeBytes, table, thousands } from '../../../text.ts'
import { callNode } from '../../connect-api.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'

/** Longer than the server's own wait for a shard. */
const timeout = 15_000

export async function disk(context: Context): Promise<number> {
  const { args, output } = context
  const body = { prefix: args.operand(0), limit: args.number('limit') }
  const reply = await callNode<DiskUse>(context, { method: 'POST', path: '/v1/disk', body }, timeout)
  await (context.json ? output.json(reply) : output.lines(linesOf(reply)))
  const silent = reply.unavailableShards.map((shard) => `shard ${shard}`)
  if (silent.length > 0) throw cliErrors.nodes_silent({ nodes: silent.join(', ') })
  return exitCodes.ok.code
}

function linesOf({
  prefixes,
  otherBytes,
  hiddenBytes,
  liveBytes,
  diskBytes,
  files = [],
  isEstimate,
}: DiskUse): string[] {
  const kinds = files.map(({ kind, count, bytes }) => `${thousands(count)} ${kind} (${formatBytes(bytes)})`)
  const rows = prefixes.map(({ kind, prefix, bytes, records }) => {
    const name = typeof prefix === 'string' ? Buffer.from(prefix) : Buffer.from(prefix.base64, 'base64')
    return [formatBytes(bytes), thousands(records), kind, escapeBytes(name)]
  })
  const rest = Object.entries({ other: otherBytes, hidden: hiddenBytes }).filter(([, bytes]) => bytes > 0)
  const head = ['SIZE', 'RECORDS', 'KIND', 'PREFIX']
  return [
    ...table([head, ...rows, ...rest.map(([kind, bytes]) => [formatBytes(bytes), '', kind, ''])], [0, 1]),
    ...(kinds.length > 0 ? [`files: ${kinds.join(', ')}`] : []),
    `${isEstimate ? 'about ' : ''}${formatBytes(liveBytes)} of live data; all files take ${formatBytes(diskBytes)}`,
  ]
}
