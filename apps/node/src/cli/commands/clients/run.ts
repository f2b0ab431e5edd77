/** `orbit clients`: a client of the HTTP API. */

import { formatBytes, formatDuration, second } from '@orbitkv/base'
import { cliErrors } from '../../../errors.ts'
import type { ClientRow } from '../../../server/components/clients.ts'
import { counted } from '../../../text.ts'
import { callNode } from '../../connect-api.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { tableOf } from '../actors/action.ts'

interface Reply {
  readonly count: number
  readonly clients?: readonly ClientRow[]
  readonly unreachableNodes: readonly string[]
}

export async function clients(context: Context): Promise<number> {
  const { args, output } = context
  const texts = ['user', 'address', 'protocol', 'node'].map((name) => [name, args.text(name)])
  const filter = { ...Object.fromEntries(texts), id: args.number('id') }
  const reply = await callNode<Reply>(
    context,
    args.operand(0) === 'kill'
      ? { method: 'POST', path: '/v1/clients/kill', body: filter }
      : { method: 'GET', path: '/v1/clients', query: { ...filter, limit: args.number('limit') } },
  )
  await (context.json ? output.json(reply) : output.lines(linesOf(reply)))
  if (reply.unreachableNodes.length > 0) throw cliErrors.nodes_silent({ nodes: reply.unreachableNodes.join(', ') })
  return exitCodes.ok.code
}

function linesOf({ count, clients }: Reply): string[] {
  if (clients === undefined) return [`closed ${counted(count, 'connection')}`]
  const rows = clients.map(({ node, id, protocol, user = '-', address, ageMs, bufferedBytes }) => {
    return [node, id, protocol, user, address, formatDuration(ageMs - (ageMs % second)), formatBytes(bufferedBytes)]
  })
  const total = `${clients.length < count ? `${clients.length} of ` : ''}${counted(count, 'connection')}`
  return [...tableOf([['NODE', 'ID', 'PROTOCOL', 'USER', 'ADDRESS', 'AGE', 'BUFFERED'], ...rows]), total]
}
