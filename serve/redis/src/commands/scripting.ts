/** EVAL and related commands, SCRIPT, and the stubs of FUNCTION. */

import type { Call, CommandSpec } from '../core/command.ts'
import { helpCommand } from '../core/help.ts'
import type { Script } from '../core/services.ts'
import { CommandError, notAnInteger } from '../protocol/command-error.ts'
import { parseInteger } from '../protocol/numbers.ts'

const scripting = { group: 'scripting', categories: ['scripting'] } as const

const mayWriteFlags = ['noscript', 'stale', 'skip_monitor', 'no_mandatory_keys', 'movablekeys'] as const
const mayReadFlags = ['readonly', 'noscript', 'stale', 'skip_monitor', 'no_mandatory_keys', 'movablekeys'] as const
const keysWritten = [{ countedAt: 2, flags: ['RW', 'access', 'update'] }]
const keysRead = [{ countedAt: 2, flags: ['RO', 'access'] }]
const subcommandFlags = ['noscript'] as const

const noScript = 'NOSCRIPT No matching script. Please use EVAL.'
const evalDifference =
  "A script's writes form one batch. A script that exceeds `redis.script_ms` is stopped and writes nothing; " +
  'there is no `BUSY`. One that raises an error keeps its earlier writes, as in Redis. Its memory is limited to 64 MiB. ' +
  'With `allow-oom` it runs above `maxmemory`, but is rejected if its writes add more than they free.'

const scriptSubcommands: readonly CommandSpec[] = [
  {
    ...scripting,
    name: 'debug',
    arity: 3,
    flags: subcommandFlags,
    since: '3.2.0',
    complexity: 'O(1)',
    summary: 'Not supported: there is no debugger.',
    syntax: 'YES | SYNC | NO',
    difference: 'Refused.',
    run: () => {
      throw new CommandError('ERR SCRIPT DEBUG is not supported by this server')
    },
  },
  {
    ...scripting,
    name: 'exists',
    arity: -3,
    flags: subcommandFlags,
    tips: ['request_policy:all_shards', 'response_policy:agg_logical_and'],
    since: '2.6.0',
    complexity: 'O(N) for N digests',
    summary: 'Checks whether scripts are cached.',
    syntax: 'sha1 [sha1 ...]',
    run: ({ arguments: args, reply, server }) => {
      reply.array(args.count - 2)
      for (let index = 2; index < args.count; index++) {
        reply.integer(server.scripts.find(args.text(index)) === undefined ? 0 : 1)
      }
    },
  },
  {
    ...scripting,
    name: 'flush',
    arity: -2,
    flags: subcommandFlags,
    tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
    since: '2.6.0',
    complexity: 'O(N) for N scripts',
    summary: 'Empties the script cache.',
    syntax: '[ASYNC | SYNC]',
    run: ({ arguments: args, reply, server }) => {
      const isRight = args.count === 2 || (args.count === 3 && (args.is(2, 'SYNC') || args.is(2, 'ASYNC')))
      if (!isRight) throw new CommandError('ERR SCRIPT FLUSH only support SYNC|ASYNC option')
      server.scripts.flush()
      reply.ok()
    },
  },
  {
    ...scripting,
    name: 'kill',
    arity: 2,
    flags: [...subcommandFlags, 'allow_busy'],
    tips: ['request_policy:all_shards', 'response_policy:one_succeeded'],
    since: '2.6.0',
    complexity: 'O(1)',
    summary: 'Never finds a script to kill: no command runs while a script does.',
    syntax: '',
    difference: 'The server stops a script that runs too long (see `EVAL`).',
    run: () => {
      throw new CommandError('NOTBUSY No scripts in execution right now.')
    },
  },
  {
    ...scripting,
    name: 'load',
    arity: 3,
    flags: [...subcommandFlags, 'stale'],
    tips: ['request_policy:all_nodes', 'response_policy:all_succeeded'],
    since: '2.6.0',
    complexity: 'O(N) for a script of N bytes',
    summary: 'Caches a script for EVALSHA.',
    syntax: 'script',
    difference:
      'The cache is limited to `redis.scripts_bytes_max`. Scripts loaded by EVAL are evicted in LRU order, as in Redis 7.4.',
    run: ({ arguments: args, reply, server }) => {
      reply.bulkText(server.scripts.load(args.copy(2), true).digest)
    },
  },
]

const functionSubcommands: readonly CommandSpec[] = [
  {
    ...scripting,
    name: 'flush',
    arity: -2,
    flags: ['write', ...subcommandFlags],
    tips: ['request_policy:all_shards', 'response_policy:all_succeeded'],
    since: '7.0.0',
    complexity: 'O(1)',
    summary: 'Has no effect: there are no functions.',
    syntax: '[ASYNC | SYNC]',
    difference: 'Returns `OK`. LIST returns an empty list, and every other subcommand is rejected.',
    run: ({ reply }) => reply.ok(),
  },
  {
    ...scripting,
    name: 'list',
    arity: -2,
    flags: ['noscript'],
    tips: ['nondeterministic_output_order'],
    since: '7.0.0',
    complexity: 'O(1)',
    summary: 'Returns an empty list.',
    syntax: '[LIBRARYNAME library-name-pattern] [WITHCODE]',
    run: ({ reply }) => reply.array(0),
  },
  ...refusedFunctions(),
]

/** These subcommands are rejected, but have table entries so that tools find them in COMMAND. */
function refusedFunctions(): CommandSpec[] {
  const everywhere = ['request_policy:all_shards', 'response_policy:all_succeeded']
  const rows: readonly Pick<CommandSpec, 'name' | 'arity' | 'flags' | 'tips'>[] = [
    { name: 'delete', arity: 3, flags: ['write', 'noscript'], tips: everywhere },
    { name: 'dump', arity: 2, flags: ['noscript'] },
    {
      name: 'kill',
      arity: 2,
      flags: ['noscript', 'allow_busy'],
      tips: ['request_policy:all_shards', 'response_policy:one_succeeded'],
    },
    { name: 'load', arity: -3, flags: ['write', 'denyoom', 'noscript'], tips: everywhere },
    { name: 'restore', arity: -3, flags: ['write', 'denyoom', 'noscript'], tips: everywhere },
    {
      name: 'stats',
      arity: 2,
      flags: ['noscript', 'allow_busy'],
      tips: ['nondeterministic_output', 'request_policy:all_shards', 'response_policy:special'],
    },
  ]
  return rows.map((row) => ({
    ...scripting,
    ...row,
    since: '7.0.0',
    complexity: 'O(1)',
    summary: 'Not supported.',
    syntax: '[argument ...]',
    difference: 'Refused.',
    run: () => {
      throw new CommandError(
        `ERR FUNCTION ${row.name.toUpperCase()} is not supported by this server: use EVAL and SCRIPT LOAD`,
      )
    },
  }))
}

export const scriptingCommands: readonly CommandSpec[] = [
  {
    ...scripting,
    name: 'eval',
    arity: -3,
    flags: mayWriteFlags,
    keys: keysWritten,
    since: '2.6.0',
    complexity: 'Depends on the script',
    summary: 'Runs a script.',
    syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
    difference: evalDifference,
    run: (call) => runScript(call, loaded(call), true),
  },
  {
    ...scripting,
    name: 'evalsha',
    arity: -3,
    flags: mayWriteFlags,
    keys: keysWritten,
    since: '2.6.0',
    complexity: 'Depends on the script',
    summary: 'Runs a cached script.',
    syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    difference: 'As `EVAL`.',
    run: (call) => runScript(call, known(call), true),
  },
  {
    ...scripting,
    name: 'eval_ro',
    arity: -3,
    flags: mayReadFlags,
    keys: keysRead,
    since: '7.0.0',
    complexity: 'Depends on the script',
    summary: 'Runs a read-only script.',
    syntax: 'script numkeys [key [key ...]] [arg [arg ...]]',
    difference: 'As `EVAL`.',
    run: (call) => runScript(call, loaded(call), false),
  },
  {
    ...scripting,
    name: 'evalsha_ro',
    arity: -3,
    flags: mayReadFlags,
    keys: keysRead,
    since: '7.0.0',
    complexity: 'Depends on the script',
    summary: 'Runs a cached read-only script.',
    syntax: 'sha1 numkeys [key [key ...]] [arg [arg ...]]',
    difference: 'As `EVAL`.',
    run: (call) => runScript(call, known(call), false),
  },
  {
    ...scripting,
    categories: [],
    name: 'script',
    arity: -2,
    flags: [],
    since: '2.6.0',
    complexity: 'Depends on the subcommand',
    summary: 'Manages the script cache.',
    syntax: 'subcommand [argument ...]',
    subcommands: [...scriptSubcommands, helpCommand('script', 'scripting', scriptSubcommands)],
  },
  {
    ...scripting,
    categories: [],
    name: 'function',
    arity: -2,
    flags: [],
    since: '7.0.0',
    complexity: 'O(1)',
    summary: 'Functions are not supported.',
    syntax: 'subcommand [argument ...]',
    subcommands: [...functionSubcommands, helpCommand('function', 'scripting', functionSubcommands)],
  },
]

function loaded(call: Call): () => Script {
  const { arguments: args, server } = call
  return () => server.scripts.load(args.bytes.subarray(args.start(1), args.end(1)), false)
}

function known({ arguments: args, server }: Call): () => Script {
  return () => {
    const script = server.scripts.find(args.text(1))
    if (script === undefined) throw new CommandError(noScript)
    return script
  }
}

/**
 * Validates the arguments of EVAL or EVALSHA and runs the script. As in Redis, `find` looks it up only after the
 * validation.
 */
function runScript(call: Call, find: () => Script, mayWrite: boolean): void {
  const { arguments: args, server } = call
  const keyCount = parseInteger(args.bytes, args.start(2), args.end(2))
  if (typeof keyCount !== 'number') throw new CommandError(notAnInteger)
  if (keyCount > args.count - 3) throw new CommandError("ERR Number of keys can't be greater than number of args")
  if (keyCount < 0) throw new CommandError("ERR Number of keys can't be negative")
  const script = find()
  const writesNothing = script.flags?.has('no-writes') === true
  if (!mayWrite && script.flags !== undefined && !writesNothing) {
    throw new CommandError('ERR Can not execute a script with write flag using *_ro command.')
  }
  server.scripts.run(call, script, 3, keyCount, mayWrite && !writesNothing)
}
