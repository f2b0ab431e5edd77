/** The definition of `orbit actors`; run.ts implements it. */

import type { Command } from '../../args/command.ts'
import { apiUrlFlag, commonFlags } from '../../flags.ts'

export const actorsCommand: Command = {
  name: 'actors',
  summary: 'list, inspect, call, repair and reload the actors of a server',
  description: [
    'Uses the HTTP API of a server started with --actors and --http-port. The password is read from ORBIT_REDIS_PASSWORD, and credentials for an `authenticate` hook from ORBIT_CLIENT_CREDENTIALS.',
    '`list` shows the types, or the stored actors of TYPE. `inspect` shows the state, lease, runs, reminders and dead letters of one actor. `call` runs a method and prints its result.',
    '`dead-letters` lists the dead letters of all actors, of TYPE or of one actor. `resend` and `drop` take TYPE, ID and a dead letter from that list, or --all.',
    '`run`, `signal`, `cancel` and `retry` take TYPE, ID and a run that `inspect` lists. `run` shows its steps, and `signal` also takes a name and an optional value.',
    '`runs` lists and counts the runs of all types or of TYPE, finished ones included. With TYPE, ID and a run, it shows the steps and result of that run.',
    '`reload` reloads the module on each node in turn, and stops at the first that fails. `purge` deletes the actors of a TYPE that the module no longer defines.',
  ],
  operands: [
    {
      name: 'ACTION',
      help: 'The action to run.',
      required: true,
      choices: [
        'list',
        'inspect',
        'call',
        'dead-letters',
        'resend',
        'drop',
        'runs',
        'run',
        'signal',
        'cancel',
        'retry',
        'reload',
        'purge',
      ],
    },
    { name: 'TYPE', help: 'The actor type.', required: false },
    { name: 'ID', help: 'The actor; for `list`, a prefix of ids.', required: false },
    { name: 'METHOD', help: 'The method to call; or the dead letter, or the run.', required: false },
    { name: 'ARG', help: 'Method arguments, as JSON or plain text.', required: false, many: true },
  ],
  flags: [
    apiUrlFlag,
    {
      name: 'limit',
      kind: 'count',
      value: 'N',
      min: 1,
      max: 10_000,
      default: '100',
      help: 'Maximum number of actors, runs or dead letters.',
    },
    { name: 'after', kind: 'text', value: 'ID', help: 'Continue a listing after this id or cursor.' },
    { name: 'status', kind: 'text', value: 'STATUS', help: '`runs`: running, waiting, failed, done or cancelled.' },
    { name: 'older-than', kind: 'duration', value: 'TIME', help: '`runs`: only those that started this long ago.' },
    { name: 'all', kind: 'switch', help: '`resend`, `drop`: every dead letter of TYPE, or of TYPE and ID.' },
    { name: 'local', kind: 'switch', help: '`reload`: only the node of --url.' },
    { name: 'at', kind: 'text', value: 'TIME', help: '`inspect`: a past time, such as 2026-01-31T12:00:00Z.' },
    {
      name: 'idempotency-key',
      kind: 'text',
      value: 'KEY',
      help: '`call`: repeating the command with this key prints the recorded result.',
    },
    ...commonFlags,
  ],
  examples: [
    { line: 'orbit actors list counter', does: 'list the stored counters' },
    { line: 'orbit actors call counter a add 2', does: 'call add(2) on counter a' },
    { line: 'orbit actors inspect counter a --url http://node-1:7479', does: 'show its state and where it is active' },
    { line: 'orbit actors resend mailer --all', does: 'redeliver the dead letters of all mailers' },
    { line: 'orbit actors signal order 7 checkout approval true', does: 'approve what the run checkout waits for' },
    { line: 'orbit actors runs order --status waiting --older-than 24h', does: 'find the orders that are stuck' },
    { line: 'orbit actors reload', does: 'deploy a changed module' },
  ],
  exits: ['store', 'network'],
}
