/** The --json schemas of `orbit actors`. */

import type { Field, Schema } from '../../schemas.ts'

const where = 'standard output, one document'
const field = (type: Field['type'], means: string): Field => ({ type, means })
const optional = (type: Field['type'], means: string): Field => ({ type, means, optional: true })

export const actorSchemas = {
  actorsList: {
    name: 'actors list',
    where,
    fields: {
      types: optional('any', 'Without TYPE: the name, version, methods and views of each type.'),
      retired: optional('any', 'Without TYPE: the name and number of actors of each stored type that is not hosted.'),
      actors: optional('any', 'With TYPE: the id, version, bytes and isActive of each actor.'),
      cursor: optional('text', 'Value for --after, if there may be more results.'),
    },
  },
  actorsInspect: {
    name: 'actors inspect',
    where,
    fields: {
      type: field('text', 'Actor type.'),
      id: field('text', 'Actor id.'),
      shard: field('number', 'Its shard.'),
      exists: field('boolean', 'Whether it has a stored state.'),
      state: { ...optional('any', 'The stored state.'), nullable: true },
      version: optional('number', 'Version of the stored state.'),
      keys: field('number', 'Number of keys stored besides its state.'),
      outbox: field('number', 'Sent messages that are not yet confirmed.'),
      mailbox: field('number', 'Calls waiting in its mailbox.'),
      lease: optional('object', 'While it is active: node, shard, epoch, grantedAt and expiresAt.'),
      reminders: field('any', 'The first 100 reminders.'),
      deadLetters: field('any', 'The newest 100 dead letters.'),
      details: optional('any', 'running, waiting, runs, connectionCount, connections, keys, outbox and recentCalls.'),
    },
  },
  actorsCall: {
    name: 'actors call',
    where,
    fields: { result: { ...optional('any', "The method's return value."), nullable: true } },
  },
  actorsDeadLetters: {
    name: 'actors dead-letters',
    where,
    fields: {
      letters: field('any', 'The type, actor, id, time, source, method, args and error of each.'),
      cursor: optional('text', 'Value for --after, if there may be more results.'),
    },
  },
  actorsSettle: {
    name: 'actors resend, actors drop',
    where,
    fields: { letters: field('number', 'Dead letters that were resent or dropped.') },
  },
  actorsRuns: {
    name: 'actors runs',
    where,
    fields: {
      runs: optional('any', 'The type, actor, id, method, status, startedAt and latest step of each.'),
      counts: optional('any', 'The number of matching runs of each status.'),
      cursor: optional('text', 'Value for --after, if there may be more results.'),
      run: optional('any', 'With TYPE, ID and a run: that run, with its steps and result.'),
    },
  },
  actorsRun: {
    name: 'actors run',
    where,
    fields: { run: field('any', 'The id, method, version, status and steps of the run.') },
  },
  actorsChangeRun: {
    name: 'actors signal, actors cancel, actors retry',
    where,
    fields: { found: field('boolean', 'True. The command fails if there is no such run.') },
  },
  actorsReload: {
    name: 'actors reload',
    where,
    fields: { nodes: field('any', 'The id and the hosted types of each node.') },
  },
  actorsConsole: {
    name: 'actors console',
    where,
    fields: { url: field('text', 'The secret address of the page.') },
  },
  actorsPurge: {
    name: 'actors purge',
    where,
    fields: { actors: field('number', 'Deleted actors.'), messages: field('number', 'Deleted messages to them.') },
  },
} satisfies Record<string, Schema>
