/** The repair and deployment actions of `orbit actors`: dead letters, reloading and purging. */

import { type Actors, actorErrors, type StoredDeadLetter, type TypeInfo } from '@orbitkv/actors/api'
import { hasCode, minute } from '@orbitkv/base'
import type { Client } from 'orbitkv/client'
import { apiUrlOf, callNode } from '../../connect-api.ts'
import type { Context } from '../../context.ts'
import { type Action, type Outcome, printable, required, tableOf } from './action.ts'

const lettersPerPageMax = 1000
/** The timeout for a reload. Loading a module runs its code, which may be slow. */
const reloadMs = 2 * minute

export async function deadLetters({ args }: Context, remote: Actors): Promise<Outcome> {
  const limit = Math.min(args.number('limit') ?? 100, lettersPerPageMax)
  const page = await remote.deadLetters.list({
    type: args.operand(1),
    id: args.operand(2),
    cursor: args.text('after'),
    limit,
  })
  const rows = page.letters.map(({ type, actor, id, time, source, error }) => [
    type,
    actor,
    id,
    new Date(time).toISOString(),
    source,
    error.message,
  ])
  const more = page.cursor === undefined ? [] : [`more results: continue with --after ${page.cursor}`]
  return {
    document: page,
    lines: [...tableOf([['TYPE', 'ID', 'LETTER', 'TIME', 'SOURCE', 'ERROR'], ...rows]), ...more],
  }
}

export function settle(how: 'resend' | 'drop'): Action {
  return async (context, remote) => {
    let letters = 0
    const refusals: string[] = []
    if (context.args.on('all')) {
      // A run whose retry needs force keeps its letter, and must not keep the others from being resent.
      const skip = (error: Error): boolean => {
        if (!hasCode(error, 'actors.stale_retry')) throw error
        refusals.push(error.message)
        return false
      }
      for (const letter of await allLetters(context, remote))
        letters += Number(await remote.deadLetters[how](letter).catch(skip))
    } else {
      const [type, actor, id] = required(context, 'TYPE', 'ID', 'LETTER')
      letters = Number(await remote.deadLetters[how]({ type, actor, id }))
      if (letters === 0) throw actorErrors.bad_argument({ name: 'LETTER', expected: 'an id listed by dead-letters' })
    }
    return {
      document: refusals.length === 0 ? { letters } : { letters, refusals },
      lines: [...refusals.map(printable), `dead letters ${how === 'resend' ? 'resent' : 'dropped'}: ${letters}`],
    }
  }
}

/** Lists all dead letters before any is resent, because one that fails again reappears under a new id. */
async function allLetters(
  context: Context,
  remote: Actors,
): Promise<Pick<StoredDeadLetter, 'type' | 'actor' | 'id'>[]> {
  const [type] = required(context, 'TYPE')
  if (context.args.operand(3) !== undefined)
    throw actorErrors.bad_argument({ name: 'LETTER', expected: 'omitted with --all' })
  const all = []
  let cursor: string | undefined
  do {
    const page = await remote.deadLetters.list({ type, id: context.args.operand(2), cursor, limit: lettersPerPageMax })
    for (const { actor, id } of page.letters) all.push({ type, actor, id })
    cursor = page.cursor
  } while (cursor !== undefined)
  return all
}

export async function reload(context: Context, _remote: Actors, client: Client): Promise<Outcome> {
  const { args, output } = context
  const given = new URL(apiUrlOf(context))
  type Cluster = { nodes: { id: string; url: string }[]; self?: string }
  const { nodes, self = given.host } = await client.api.call<Cluster>({ method: 'GET', path: '/v1/cluster' })
  const others = args.on('local') ? [] : nodes.filter(({ id }) => id !== self && nodes.length > 1)
  const reloaded: { id: string; types: TypeInfo[] }[] = []
  for (const { id, url } of [{ id: self, url: given.href }, ...others]) {
    const { username, password } = given
    const { href } = Object.assign(new URL(url), { username, password })
    const call = { method: 'POST', path: '/v1/actor-module/reload' } as const
    const { types } = await callNode<{ types: TypeInfo[] }>(context, call, reloadMs, href)
    reloaded.push({ id, types })
    // Print immediately, so that the output shows which nodes were reloaded if a later one fails.
    if (!context.json) await output.lines([printable(`${id}: reloaded ${types.map(({ name }) => name).join(', ')}`)])
  }
  return { document: { nodes: reloaded }, lines: [] }
}

export async function purge(context: Context, remote: Actors): Promise<Outcome> {
  const [type] = required(context, 'TYPE')
  const deleted = await remote.purge(type)
  return { document: deleted, lines: [`deleted ${deleted.actors} actors and ${deleted.messages} messages`] }
}
