/**
 * Generates random commands from the command table, for fuzz tests. Each follows the documented syntax of its entry, with
 * mostly valid values and an occasional invalid one. New commands are covered automatically.
 */

import type { Random } from '@orbitkv/base'
import { allCommands } from '../commands/index.ts'
import type { Command } from '../core/command.ts'

/** There are few keys, so that commands often use the same key, and often find a value of the wrong type. */
const keys = ['a', 'b', 'c', 'd', '{a}e']
const names = ['x', 'y', 'z', '1', '2', '']
const patterns = ['*', 'a*', '[a-c]', '?', '\\', '[', 'x->*', '#']
const times = [1_000_000, 4_000_000, 1, 0, -1]
const ids = ['*', '0', '0-1', '1-1', '2', '5-*', '-', '+', '(1', '$', '>', '18446744073709551615-18446744073709551615']
const scripts = [
  "return redis.call('GET', KEYS[1])",
  "redis.call('RPUSH', KEYS[1], ARGV[1]) return redis.call('LLEN', KEYS[1])",
  "return redis.pcall('SADD', KEYS[1], unpack(ARGV))",
  'return {1, {2, {3}}, false, redis.error_reply("no")}',
]

/** Values for the placeholders in a syntax string. An unlisted placeholder gets a small number. */
const values: Readonly<Record<string, readonly (string | number)[]>> = {
  ...wordsFor(keys, 'key key1 key2 destkey sourcekey source destination newkey'),
  ...wordsFor(names, 'value element member member1 member2 field pivot arg message consumer name argument'),
  ...wordsFor(times, 'seconds milliseconds ttl unix-time-seconds unix-time-milliseconds min-idle-time unix-time-ms ms'),
  ...wordsFor(ids, 'id last-id max-deleted-id threshold'),
  ...wordsFor([0, 1, 5, '+inf', '-inf', '(1', '[a', '(b', '-', '+'], 'min max'),
  ...wordsFor([0, 0, 1, -1, -1, 2, -3, '-', '+'], 'start stop end'),
  ...wordsFor([1, 2.5, -1, 'inf', '1e20', 0], 'score weight'),
  ...wordsFor([1, 13.4, 38.1, 90, -1, 1000], 'increment radius width height longitude latitude'),
  ...wordsFor(['GET', 'SET', 'HGETALL', 'LPUSH'], 'command command-name'),
  ...wordsFor(['news', 'a'], 'channel shardchannel'),
  group: ['g', 'g', 'h'],
  pattern: patterns,
  script: scripts,
  encoding: ['u8', 'i16', 'u1', 'i64', 'u63', 'u64'],
  offset: [0, 1, 7, '#3', 100, 70_000],
  unit: ['m', 'km', 'ft', 'mi', 'x'],
  // Timeouts are invalid or very short, so that blocked clients resume quickly.
  timeout: [0.01, 0.1, -1],
  type: ['string', 'list', 'stream'],
  db: [0, 1],
  section: ['all', 'keyspace', 'x'],
  'destination-db': [0, 1],
  revision: [0, 1, 1e6],
  numreplicas: [0, 1],
  numlocal: [0, 1],
}

/** Edge-case arguments. Commands should reject most of them, though some are valid in certain positions. */
const nasty: readonly (string | number)[] = [
  '',
  ' ',
  '0',
  '-0',
  '-1',
  '+1',
  '01',
  '1.5',
  '1e400',
  'nan',
  '-inf',
  '4294967296',
  '-4294967297',
  '9007199254740993',
  '9223372036854775807',
  '9223372036854775808',
  '-9223372036854775808',
  '18446744073709551616',
  '\x00\xff\r\n',
  'x'.repeat(9000),
  '1-1-1',
  'COUNT',
  'LIMIT',
  'STORE',
]

function wordsFor<Value>(some: readonly Value[], words: string): Record<string, readonly Value[]> {
  return Object.fromEntries(words.split(' ').map((word) => [word, some]))
}

/** A word, or a bracketed group of alternatives, each of which is a sequence. */
type Part = string | Part[]

export class RandomCommands {
  readonly #random: Random
  readonly #commands: readonly (readonly [command: Command, syntax: readonly Part[]])[]

  /** `isIncluded` selects the commands to generate. Subcommands have full names such as `client|pause`. */
  constructor(random: Random, isIncluded: (command: Command) => boolean = () => true) {
    this.#random = random
    this.#commands = [...allCommands().values()]
      .flatMap((command) => [command, ...(command.byName?.values() ?? [])])
      .filter((command) => command.run !== undefined && isIncluded(command))
      .map((command) => [command, partsOf(command.syntax)])
  }

  /** Returns a command name and its arguments. */
  next(): (string | number)[] {
    const random = this.#random
    const [{ fullName }, syntax] = random.pick(this.#commands)
    const words: string[] = []
    this.#follow(oneOfWords(syntax, random), words)
    const found = this.#fill(words)
    if (random.chance(4)) this.#spoil(found)
    return [...fullName.split('|'), ...found]
  }

  /** Expands optional and repeated parts at random into a flat list of words. */
  #follow(parts: readonly Part[], words: string[]): void {
    const random = this.#random
    for (const [index, part] of parts.entries()) {
      if (typeof part === 'string') {
        const times = part === '...' ? random.below(3) : 0
        for (let time = 0; time < times; time++) this.#follow(parts.slice(0, index), words)
        if (part !== '...') words.push(part)
      } else if (part[0] === '<' || random.chance(3)) {
        // The syntax is ambiguous: `A x | B` means `A x` or `B`, but `A x | y` means `A` and then `x` or `y`. Try both
        // readings.
        const within = part.filter((one) => one !== '<')
        this.#follow(random.chance(2) ? oneOfSequences(within, random) : oneOfWords(within, random), words)
      }
    }
  }

  #fill(words: readonly string[]): (string | number)[] {
    return words.map((word, index) => {
      if (word === 'numkeys') return countOf('key', words, index + 1)
      if (/^[^a-z]/.test(word)) return word
      return this.#random.pick(values[word] ?? [1, 2, 3, 10, 0, -1])
    })
  }

  /** Corrupts the arguments: drops one, repeats some, or substitutes an edge-case value. */
  #spoil(found: (string | number)[]): void {
    const random = this.#random
    const index = random.below(found.length + 1)
    const how = random.below(4)
    if (how === 0) found.splice(index, 1)
    else if (how === 1) found.push(...found.slice(index))
    else found.splice(index, 1, random.pick(nasty))
  }
}

function countOf(word: string, words: readonly string[], from: number): number {
  let end = from
  while (words[end] === word) end++
  return end - from
}

function oneOfWords(parts: readonly Part[], random: Random): Part[] {
  const chosen: Part[] = []
  for (const [index, part] of parts.entries()) {
    if (part === '|') continue
    if (parts[index - 1] !== '|') chosen.push(part)
    else if (random.chance(2)) chosen.splice(-1, 1, part)
  }
  return chosen
}

function oneOfSequences(parts: readonly Part[], random: Random): Part[] {
  const sequences: Part[][] = [[]]
  for (const part of parts) {
    if (part === '|') sequences.push([])
    else sequences.at(-1)?.push(part)
  }
  return random.pick(sequences)
}

/** Parses a syntax such as `key [NX | XX] <A | B x>` into nested parts. A required group starts with `<`. */
function partsOf(syntax: string): Part[] {
  const top: Part[] = []
  const open = [top]
  for (const token of syntax.match(/[[\]<>]|[^\s[\]<>]+/g) ?? []) {
    if (token === '[' || token === '<') {
      const part: Part[] = token === '<' ? ['<'] : []
      open.at(-1)?.push(part)
      open.push(part)
    } else if (token === ']' || token === '>') open.pop()
    else open.at(-1)?.push(token)
  }
  return top
}
