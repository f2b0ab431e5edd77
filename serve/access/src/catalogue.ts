/**
 * The catalogue of commands that ACL rules refer to, with their categories. Each command has a number, so that a set of
 * commands is a bitmap.
 *
 * A protocol server registers its commands once, at startup. A subcommand's name includes its parent, as in `client|kill`.
 */

import { assert } from '@orbitkv/base'

export interface CatalogueEntry {
  /** The command's name, in lower case. */
  readonly name: string
  /** The command's ACL categories, without the leading `@`. */
  readonly classes: readonly string[]
  /** Whether it can run without authentication, as the login commands must. */
  readonly isOpen: boolean
  /** Whether it accesses pub/sub channels. */
  readonly usesChannels?: boolean
  /** The name of an earlier entry that this command was split from. Rules for that entry also apply to this one. */
  readonly partOf?: string
}

/** The ACL categories, in display order. */
export const commandClasses = [
  'keyspace',
  'read',
  'write',
  'set',
  'sortedset',
  'list',
  'hash',
  'string',
  'bitmap',
  'hyperloglog',
  'geo',
  'stream',
  'pubsub',
  'admin',
  'fast',
  'slow',
  'blocking',
  'dangerous',
  'connection',
  'transaction',
  'scripting',
] as const

export class Catalogue {
  readonly #numbers = new Map<string, number>()
  readonly #isOpen: boolean[] = []
  readonly #usesChannels: boolean[] = []
  readonly #byClass = new Map<string, number[]>(commandClasses.map((name) => [name, []]))
  /** For each command, its own number and those of its subcommands and of entries split from it. */
  readonly #families = new Map<string, number[]>()
  readonly #containers = new Set<string>()

  /** Rules may also name the `absent` commands, which other servers have. Such a rule has no effect, and is not kept. */
  constructor(entries: Iterable<CatalogueEntry>, absent: readonly string[] = []) {
    for (const name of absent) this.#families.set(name, [])
    for (const { name, classes, isOpen, usesChannels = false, partOf } of entries) {
      assert(!this.#numbers.has(name), `the command ${name} is registered once`)
      const number = this.#numbers.size
      this.#numbers.set(name, number)
      this.#isOpen.push(isOpen)
      this.#usesChannels.push(usesChannels)
      for (const one of classes) {
        const members = this.#byClass.get(one)
        assert(members !== undefined, `the class ${one} of ${name} is known`)
        members.push(number)
      }
      this.#families.set(name, [number])
      const separator = name.indexOf('|')
      const parent = separator > 0 ? name.slice(0, separator) : partOf
      if (parent !== undefined) this.#families.get(parent)?.push(number)
      if (separator > 0) this.#containers.add(name.slice(0, separator))
    }
  }

  get size(): number {
    return this.#numbers.size
  }

  /** Returns a command's number, or undefined if the command is unknown. */
  numberOf(name: string): number | undefined {
    return this.#numbers.get(name)
  }

  isOpen(number: number): boolean {
    return this.#isOpen[number]
  }

  usesChannels(number: number): boolean {
    return this.#usesChannels[number]
  }

  /** The numbers of a command and its subcommands. */
  family(name: string): readonly number[] | undefined {
    return this.#families.get(name)
  }

  hasSubcommands(name: string): boolean {
    return this.#containers.has(name)
  }

  members(commandClass: string): readonly number[] | undefined {
    return this.#byClass.get(commandClass)
  }

  /** The names of the commands in a category. */
  names(commandClass: string): string[] | undefined {
    const members = this.#byClass.get(commandClass)
    if (members === undefined) return undefined
    const wanted = new Set(members)
    return [...this.#numbers].filter(([, number]) => wanted.has(number)).map(([name]) => name)
  }
}
