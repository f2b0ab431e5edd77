/** COMMAND and its subcommands, which expose the command table to clients and redis-cli. */

import { flagsOfKey } from '../access/key-uses.ts'
import { type Call, type Command, type CommandSpec, categoriesOf } from '../core/command.ts'
import { helpCommand } from '../core/help.ts'
import { findKeys } from '../core/key-positions.ts'
import { nameMatcher } from '../core/read-arguments.ts'
import { CommandError, syntaxError } from '../protocol/command-error.ts'
import { replyKeySpecs, replySet } from './key-specs.ts'
import { type CommandTable, commandAt } from './table.ts'

const shared = {
  group: 'server',
  categories: ['connection'],
  flags: ['loading', 'stale'],
  complexity: 'O(N) for N commands',
} as const
const anyOrder = ['nondeterministic_output_order']

/** Builds COMMAND. `table` returns the complete command table, which includes COMMAND itself. */
export function introspectionCommands(table: () => CommandTable): readonly CommandSpec[] {
  const all = (): Command[] => [...table().values()]
  const subcommands: readonly CommandSpec[] = [
    {
      ...shared,
      name: 'count',
      arity: 2,
      since: '2.8.13',
      complexity: 'O(1)',
      summary: 'Counts the commands.',
      syntax: '',
      run: ({ reply }) => reply.integer(table().size),
    },
    {
      ...shared,
      name: 'docs',
      arity: -2,
      tips: anyOrder,
      since: '7.0.0',
      summary: 'Returns the documentation of commands.',
      syntax: '[command-name [command-name ...]]',
      difference: 'Omits the `history` and `arguments` fields.',
      run: (call) => replyDocs(call, namedOrAll(call, table(), all())),
    },
    {
      ...shared,
      name: 'getkeys',
      arity: -4,
      since: '2.8.13',
      complexity: 'O(N) for N arguments',
      summary: "Returns the keys among a command's arguments.",
      syntax: 'command [argument ...]',
      run: (call) => replyKeys(call, table(), false),
    },
    {
      ...shared,
      name: 'getkeysandflags',
      arity: -4,
      since: '7.0.0',
      complexity: 'O(N) for N arguments',
      summary: "Returns the keys among a command's arguments, with their access flags.",
      syntax: 'command [argument ...]',
      run: (call) => replyKeys(call, table(), true),
    },
    {
      ...shared,
      name: 'info',
      arity: -2,
      tips: anyOrder,
      since: '2.8.13',
      summary: 'Returns the arity, flags and key positions of commands.',
      syntax: '[command-name [command-name ...]]',
      run: (call) => {
        const names = namedOrAll(call, table(), all())
        call.reply.array(names.length)
        for (const { command } of names) replyInfo(call, command)
      },
    },
    {
      ...shared,
      name: 'list',
      arity: -2,
      tips: anyOrder,
      since: '7.0.0',
      summary: 'Lists command and subcommand names.',
      syntax: '[FILTERBY MODULE name | ACLCAT category | PATTERN pattern]',
      run: (call) => replyNames(call, all()),
    },
  ]
  return [
    {
      ...shared,
      name: 'command',
      arity: -1,
      tips: anyOrder,
      since: '2.8.13',
      summary: 'Returns the arity, flags and key positions of all commands.',
      syntax: '',
      run: (call) => {
        const commands = all()
        call.reply.array(commands.length)
        for (const command of commands) replyInfo(call, command)
      },
      subcommands: [...subcommands, { ...helpCommand('command', 'server', subcommands), categories: ['connection'] }],
    },
  ]
}

interface Named {
  readonly name: string
  readonly command: Command | undefined
}

/** The commands named in the arguments (`client|id` for a subcommand), or all commands if there are none. */
function namedOrAll({ arguments: args }: Call, table: CommandTable, all: readonly Command[]): Named[] {
  if (args.count === 2) return all.map((command) => ({ name: command.fullName, command }))
  const named: Named[] = []
  for (let index = 2; index < args.count; index++) {
    const name = args.text(index).toLowerCase()
    const [container = '', subcommand, ...more] = name.split('|')
    const command = table.get(container)
    if (more.length > 0) named.push({ name, command: undefined })
    else named.push({ name, command: subcommand === undefined ? command : command?.byName?.get(subcommand) })
  }
  return named
}

function replyInfo(call: Call, command: Command | undefined): void {
  const { reply } = call
  if (command === undefined) {
    reply.null()
    return
  }
  // As in Redis, report one range that spans all keys, for example both keys of RENAME.
  const ranges = (command.keys ?? []).filter((keys) => 'first' in keys)
  const [keys] = ranges
  const last = ranges.at(-1)?.last ?? 0
  reply.array(10)
  reply.bulkText(command.fullName)
  reply.integer(command.arity)
  replySet(call, command.flags)
  reply.integer(keys?.first ?? 0)
  reply.integer(last)
  reply.integer(keys?.step ?? 0)
  replySet(
    call,
    categoriesOf(command).map((category) => `@${category}`),
  )
  replySet(call, command.tips ?? [], (tip) => call.reply.bulkText(tip))
  replyKeySpecs(call, command)
  const subcommands = [...(command.byName?.values() ?? [])]
  reply.set(subcommands.length)
  for (const subcommand of subcommands) replyInfo(call, subcommand)
}

function replyDocs(call: Call, names: readonly Named[]): void {
  const { reply } = call
  const known = names.filter(({ command }) => command !== undefined)
  reply.map(known.length)
  for (const { command } of known) {
    if (command === undefined) continue
    reply.bulkText(command.fullName)
    replyDoc(call, command)
  }
}

function replyDoc(call: Call, command: Command): void {
  const { reply } = call
  const texts: [string, string][] = [
    ['summary', command.summary],
    ['since', command.since],
    ['group', command.group],
    ['complexity', command.complexity],
  ]
  if (command.deprecatedSince !== undefined) texts.push(['deprecated_since', command.deprecatedSince])
  if (command.replacedBy !== undefined) texts.push(['replaced_by', command.replacedBy])
  const subcommands = [...(command.byName?.values() ?? [])]
  const isDeprecated = command.deprecatedSince !== undefined
  reply.map(texts.length + (isDeprecated ? 1 : 0) + (subcommands.length > 0 ? 1 : 0))
  for (const [name, text] of texts) {
    reply.bulkText(name)
    reply.bulkText(text)
  }
  if (isDeprecated) {
    reply.bulkText('doc_flags')
    replySet(call, ['deprecated'])
  }
  if (subcommands.length > 0) {
    reply.bulkText('subcommands')
    replyDocs(
      call,
      subcommands.map((subcommand) => ({ name: subcommand.fullName, command: subcommand })),
    )
  }
}

function replyNames(call: Call, commands: readonly Command[]): void {
  const { arguments: args } = call
  const all = commands.flatMap((command) => [command, ...(command.byName?.values() ?? [])])
  let names = all
  if (args.count === 5 && args.is(2, 'FILTERBY')) {
    const matches = nameMatcher(call, 4)
    const category = args.text(4).toLowerCase()
    if (args.is(3, 'PATTERN')) names = all.filter(({ fullName }) => matches(fullName))
    else if (args.is(3, 'ACLCAT')) names = all.filter((command) => categoriesOf(command).includes(category))
    else if (args.is(3, 'MODULE')) names = []
    else throw new CommandError(syntaxError)
  } else if (args.count !== 2) {
    throw new CommandError(syntaxError)
  }
  replyTexts(
    call,
    names.map(({ fullName }) => fullName),
  )
}

function replyKeys(call: Call, table: CommandTable, hasFlags: boolean): void {
  const { arguments: args, reply } = call
  const command = commandAt(table, args, 2)
  if (command === undefined) throw new CommandError('ERR Invalid command specified')
  if (command.keys === undefined) throw new CommandError('ERR The command has no key arguments')
  const count = args.count - 2
  const { arity } = command
  if (arity > 0 ? arity !== count : count < -arity) {
    throw new CommandError('ERR Invalid number of arguments specified for command')
  }
  const keys: [index: number, flags: readonly string[]][] = []
  for (const keySpec of command.keys) {
    const flags = flagsOfKey(command, keySpec, args, 2)
    const outcome = findKeys(keySpec, args, 2, (index) => keys.push([index, flags]))
    if (outcome === 'malformed' && !command.flags.includes('no_mandatory_keys')) {
      throw new CommandError('ERR Invalid arguments specified for command')
    }
  }
  reply.array(keys.length)
  for (const [index, flags] of keys) {
    if (hasFlags) reply.array(2)
    reply.bulk(args.bytes, args.start(index), args.end(index))
    if (hasFlags) replySet(call, flags)
  }
}

function replyTexts({ reply }: Call, texts: readonly string[]): void {
  reply.array(texts.length)
  for (const text of texts) reply.bulkText(text)
}
