/** The actions of `orbit orders` that list and change the instruments of a running server, through its HTTP API. */

import { hasCode, snakeCase } from '@orbitkv/base'
import { type InstrumentInfo, ordersErrors, ruleNames } from '@orbitkv/orders'
import { type Api, encodePathSegment } from 'orbitkv/client'
import { cliErrors } from '../../../errors.ts'
import { escapeBytes, table } from '../../../text.ts'
import { connectApi } from '../../connect-api.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { replayErrors } from './errors.ts'

type Rules = Record<string, string | number | undefined>

interface Outcome {
  readonly document: object
  readonly rows: readonly (readonly (string | number)[])[]
}

const countRule = /^(openOrdersMax|ordersPerSecondMax|.*Scale)$/

export async function manage(context: Context, action: string, operands: readonly string[]): Promise<number> {
  const { args, output } = context
  const instrument = args.text('instrument')
  if (instrument === undefined && action !== 'instruments')
    throw cliErrors.missing_argument({ command: 'orders', argument: '--instrument' })
  const steps = ['tick', 'lot'].flatMap((name) => (args.text(name) === undefined ? [] : `${name}=${args.text(name)}`))
  const changes = action === 'configure' ? parseRules([...steps, ...operands]) : {}
  const client = await connectApi(context)
  try {
    const { document, rows } = await (action === 'instruments'
      ? list(client.api)
      : change(client.api, action, instrument!, changes))
    const printable = rows.map((row) => row.map((cell) => escapeBytes(Buffer.from(String(cell)))))
    await (context.json ? output.json(document) : output.lines(table(printable)))
    return exitCodes.ok.code
  } catch (error) {
    throw hasCode(error, 'http.no_such_route') ? replayErrors.not_served() : error
  } finally {
    await client.close()
  }
}

async function list(api: Api): Promise<Outcome> {
  const document = await api.call<{ instruments: InstrumentInfo[] }>({ method: 'GET', path: '/v1/instruments' })
  const rows = document.instruments.map(({ name, sequence, openOrders, archiveBacklog, halted, problem }) => {
    return [name, sequence, openOrders, archiveBacklog, problem ?? (halted ? 'halted' : 'trading')]
  })
  return { document, rows: [['NAME', 'EVENTS', 'OPEN', 'TO ARCHIVE', 'STATE'], ...rows] }
}

async function change(api: Api, action: string, instrument: string, changes: Rules): Promise<Outcome> {
  const base = `/v1/instruments/${encodePathSegment(instrument)}`
  if (action === 'halt' || action === 'resume') {
    await api.call({ method: 'POST', path: `${base}/${action}` })
    const halted = action === 'halt'
    return { document: { instrument, halted }, rows: [[`${instrument} is ${halted ? '' : 'not '}halted`]] }
  }
  if (action === 'retire') {
    await api.call({ method: 'POST', path: `${base}/retire` })
    return { document: { instrument }, rows: [[`${instrument} is retired`]] }
  }
  const path = `${base}/rules`
  const read = (): Promise<Rules> =>
    api.call<Rules>({ method: 'GET', path }).catch((error: unknown) => {
      const hasNone = hasCode(error, 'orders.unknown_instrument') || hasCode(error, 'orders.bad_config')
      if (hasNone && action !== 'rules') return {}
      throw error
    })
  if (action === 'configure') await api.call({ method: 'PUT', path, body: { ...(await read()), ...changes } })
  if (action === 'reset') await api.call({ method: 'DELETE', path })
  const rules = await read()
  return { document: { rules }, rows: Object.entries(rules).map(([name, value]) => [snakeCase(name), value!]) }
}

/** Parses NAME=VALUE operands. Rule names are the same as in the orders file. */
function parseRules(operands: readonly string[]): Rules {
  if (operands.length === 0) throw cliErrors.missing_argument({ command: 'orders', argument: 'NAME=VALUE' })
  const rules: Rules = {}
  for (const operand of operands) {
    const [, key, value] = /^([^=]*)=(.*)$/.exec(operand) ?? []
    const name = ruleNames.find((one) => snakeCase(one) === key)
    if (name === undefined) {
      const problem = `${JSON.stringify(operand)} must be NAME=VALUE, with one of ${ruleNames.map(snakeCase).join(', ')}`
      throw ordersErrors.bad_config({ problem })
    }
    rules[name] = countRule.test(name) && /^\d+$/.test(value!) ? Number(value) : value || undefined
  }
  return rules
}
