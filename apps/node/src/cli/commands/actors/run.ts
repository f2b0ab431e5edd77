/** `orbit actors`: a client of the HTTP API. */

import { resolve } from 'node:path'
import { type ActorInfo, type Actors, actorErrors, packBytes } from '@orbitkv/actors/api'
import { hasCode } from '@orbitkv/base'
import { actorsOf, connect } from 'orbitkv/client'
import { cliErrors } from '../../../errors.ts'
import { counted } from '../../../text.ts'
import { connectApi } from '../../connect-api.ts'
import type { Context } from '../../context.ts'
import { exitCodes } from '../../exit-codes.ts'
import { type Action, type Outcome, parseArgument, printable, required, tableOf } from './action.ts'
import { deadLetters, purge, reload, settle } from './repair.ts'
import { changeRun, findRuns, holderOf, showRun, summaryOf } from './runs.ts'

const actions: Readonly<Record<string, Action>> = {
  list,
  inspect,
  call,
  'dead-letters': deadLetters,
  resend: settle('resend'),
  drop: settle('drop'),
  runs: findRuns,
  run: showRun,
  signal: changeRun('signal'),
  cancel: changeRun('cancel'),
  retry: changeRun('retry'),
  reload,
  purge,
}

export async function actors(context: Context): Promise<number> {
  const { args, output } = context
  const directory = args.text('data')
  if (args.typed('data') && args.typed('url')) throw cliErrors.flags_conflict({ first: '--data', second: '--url' })
  if (directory !== undefined && args.operand(0) === 'reload') throw actorErrors.not_reloadable()
  const client = await (directory === undefined ? connectApi(context) : connect(resolve(directory)))
  try {
    if (args.operand(0) === 'console') return await (await import('./console.ts')).serveConsole(context, client)
    const remote = actorsOf(client, { credentials: context.env.ORBIT_CLIENT_CREDENTIALS })
    const { document, lines } = await actions[args.operand(0)!](context, remote, client)
    await (context.json ? output.json(document) : output.lines(lines))
    return exitCodes.ok.code
  } catch (error) {
    throw hasCode(error, 'http.no_such_route') ? actorErrors.not_hosted() : error
  } finally {
    await client.close()
  }
}

async function list({ args }: Context, remote: Actors): Promise<Outcome> {
  const type = args.operand(1)
  if (type === undefined) {
    const types = await remote.types()
    const rows = types.map(({ name, version, methods, views }) => [name, version, methods.join(' '), views.join(' ')])
    // This call fails on an older server, or for a user who may not list all actors. Still show the hosted types.
    const stored = await remote.storedTypes().catch(() => [])
    const retired = stored.filter(({ isHosted }) => !isHosted).map(({ name, actors }) => ({ name, actors }))
    const notes = retired.map(
      ({ name, actors }) => `retired type ${name} has ${counted(actors, 'stored actor')}: orbit actors purge ${name}`,
    )
    return {
      document: { types, retired },
      lines: [...tableOf([['TYPE', 'VERSION', 'METHODS', 'VIEWS'], ...rows]), ...notes],
    }
  }
  const options = { prefix: args.operand(2) ?? '', cursor: args.text('after'), limit: args.number('limit') ?? 100 }
  const page = await remote.list(type, options)
  const rows = page.actors.map(({ id, version, bytes, isActive }) => [id, version, bytes, isActive ? 'yes' : 'no'])
  const more = page.cursor === undefined ? [] : [printable(`more results: continue with --after ${page.cursor}`)]
  return { document: page, lines: [...tableOf([['ID', 'VERSION', 'BYTES', 'ACTIVE'], ...rows]), ...more] }
}

async function inspect(context: Context, remote: Actors): Promise<Outcome> {
  const [type, id] = required(context, 'TYPE', 'ID')
  const at = context.args.text('at')
  const info = await remote.inspect(type, id, { at: at === undefined ? undefined : new Date(at) })
  return { document: info, lines: tableOf(rowsOf(info)) }
}

async function call(context: Context, remote: Actors): Promise<Outcome> {
  const { args } = context
  const [type, id, method] = required(context, 'TYPE', 'ID', 'METHOD')
  const values = args.operands.slice(4).map((_, index) => parseArgument(args.operand(4 + index)!))
  const idempotencyKey = args.text('idempotency-key')
  const options = idempotencyKey === undefined ? {} : { idempotencyKey }
  const { result } = packBytes({ result: await remote.call(type, id, method, values, options) })
  return { document: { result }, lines: result === undefined ? [] : [jsonText(result)] }
}

function rowsOf(info: ActorInfo): (string | number)[][] {
  const { lease, details } = info
  const time = (ms: number): string => new Date(ms).toISOString()
  return [
    ['actor', `${info.type}/${info.id} on shard ${info.shard}`],
    ['state', info.exists ? `${JSON.stringify(info.state)} (version ${info.version})` : 'none stored'],
    ['lease', lease ? `${lease.node}, epoch ${lease.epoch}, until ${time(lease.expiresAt)}` : 'inactive'],
    ['keys', info.keys],
    ['mailbox', info.mailbox],
    ['outbox', info.outbox],
    ...(details?.heldBy ? [['held by', holderOf(details.heldBy)]] : []),
    ...(details?.running ?? []).map(({ method, durationMs, run }) => [
      'running',
      `${method} for ${Math.round(durationMs)} ms${run === undefined ? '' : `, as run ${run}`}`,
    ]),
    ...(details?.waiting ?? []).map(({ method, source, reason }) => ['waiting', `${method} (${source}): ${reason}`]),
    ...(details?.runs ?? []).map((run) => ['run', summaryOf(run)]),
    ...(details?.connections ?? []).map(({ caller, since }) => [
      'connection',
      `${JSON.stringify(caller ?? null)} since ${time(since)}`,
    ]),
    ...(details?.keys ?? []).map(({ key, preview }) => ['key', `${key}: ${preview}`]),
    ...(details?.outbox ?? []).map(({ to, method, preview }) => ['message', `to ${to}: ${method} ${preview}`]),
    ...(details?.recentCalls ?? []).map(({ method, endedAt, durationMs, error = 'ok' }) => [
      'recent call',
      `${time(endedAt)} ${method}: ${error} after ${Math.round(durationMs)} ms`,
    ]),
    ...info.reminders.map(({ name, method, at }) => ['reminder', `${name}: ${method} at ${time(at)}`]),
    ...info.deadLetters.map((letter) => [
      'dead letter',
      `${time(letter.time)} ${letter.source}: ${letter.error.message}`,
    ]),
  ]
}

/** JSON with control and bidirectional characters escaped, so that it is safe to print to a terminal. */
function jsonText(value: unknown): string {
  const escaped = (char: string): string => `\\u${char.charCodeAt(0).toString(16).padStart(4, '0')}`
  return JSON.stringify(value).replace(/[\u007f-\u009f\u202a-\u202e\u2066-\u2069]/g, escaped)
}
