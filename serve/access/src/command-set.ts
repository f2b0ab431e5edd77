/**
 * The set of commands that an ACL selector allows, held as a bitmap for checks and as a list of rules for display.
 *
 * Invariant: applying the rules in order to an empty set gives the bitmap. A new rule replaces the earlier rules that
 * it overrides, so the list does not grow with every change.
 */

import type { Catalogue } from './catalogue.ts'
import { accessErrors } from './errors.ts'

export class CommandSet {
  readonly #catalogue: Catalogue
  #allowed: Uint8Array
  #allowedCount = 0
  /** Commands that are allowed with certain first arguments only. */
  #firstArguments = new Map<number, Set<string>>()
  /** `+@all` or `-@all`, followed by the rules that modify it. */
  #rules: string[] = ['-@all']

  constructor(catalogue: Catalogue) {
    this.#catalogue = catalogue
    this.#allowed = new Uint8Array(catalogue.size)
  }

  /** Whether it allows every command, including those added in later versions. */
  get allowsAll(): boolean {
    return this.#allowedCount === this.#allowed.length && !this.#rules.some((rule) => rule[0] === '-')
  }

  get text(): string {
    return this.#rules.join(' ')
  }

  clone(): CommandSet {
    const copy = new CommandSet(this.#catalogue)
    copy.#allowed = this.#allowed.slice()
    copy.#allowedCount = this.#allowedCount
    copy.#firstArguments = new Map([...this.#firstArguments].map(([number, texts]) => [number, new Set(texts)]))
    copy.#rules = [...this.#rules]
    return copy
  }

  /**
   * Whether a command is allowed. `firstArgument` returns the argument after the command name, and is called only if a
   * rule needs it.
   */
  allows(number: number, firstArgument: () => string | undefined): boolean {
    if (this.#allowed[number] === 1) return true
    const texts = this.#firstArguments.get(number)
    if (texts === undefined) return false
    const text = firstArgument()
    return text !== undefined && texts.has(text.toLowerCase())
  }

  setAll(isAllowed: boolean): void {
    this.#allowed.fill(isAllowed ? 1 : 0)
    this.#allowedCount = isAllowed ? this.#allowed.length : 0
    this.#firstArguments.clear()
    this.#rules = [isAllowed ? '+@all' : '-@all']
  }

  /** Applies `+@category` or `-@category`. */
  setClass(name: string, isAllowed: boolean): void {
    if (name === 'all') {
      this.setAll(isAllowed)
      return
    }
    const members = this.#catalogue.members(name)
    if (members === undefined) throw accessErrors.unknown_command()
    for (const number of members) this.#set(number, isAllowed)
    this.#addRule(`@${name}`, isAllowed)
  }

  /** Applies `+command`, `-command`, `+command|subcommand` or `+command|first-argument`. */
  setCommand(name: string, isAllowed: boolean): void {
    const family = this.#catalogue.family(name)
    if (family !== undefined) {
      for (const number of family) this.#set(number, isAllowed)
      this.#addRule(name, isAllowed)
    } else if (isAllowed && name.includes('|')) this.#allowFirstArgument(name)
    else throw accessErrors.unknown_command()
  }

  #allowFirstArgument(name: string): void {
    const separator = name.lastIndexOf('|')
    const command = name.slice(0, separator)
    const number = this.#catalogue.numberOf(command)
    if (number === undefined) throw accessErrors.unknown_command()
    if (command.includes('|')) throw accessErrors.first_argument()
    if (separator === name.length - 1) throw accessErrors.syntax()
    if (this.#catalogue.hasSubcommands(command)) throw accessErrors.unknown_command()
    const texts = this.#firstArguments.get(number)
    if (texts === undefined) this.#firstArguments.set(number, new Set([name.slice(separator + 1)]))
    else texts.add(name.slice(separator + 1))
    if (this.#allowed[number] === 0) this.#addRule(name, true)
  }

  #set(number: number, isAllowed: boolean): void {
    this.#firstArguments.delete(number)
    const value = isAllowed ? 1 : 0
    if (this.#allowed[number] === value) return
    this.#allowed[number] = value
    this.#allowedCount += isAllowed ? 1 : -1
  }

  /**
   * Appends a rule and removes the earlier rules that it overrides. A command rule that the remaining rules already
   * imply is omitted. Category rules are always kept, since a later version may add commands to the category.
   */
  #addRule(name: string, isAllowed: boolean): void {
    this.#rules = this.#rules.filter((rule) => {
      const earlier = rule.slice(1)
      return earlier !== name && !earlier.startsWith(`${name}|`)
    })
    if (name[0] === '@' || !this.#followsFromRest(name, isAllowed)) this.#rules.push(`${isAllowed ? '+' : '-'}${name}`)
  }

  /** Whether the current rules already allow or deny a command and all its subcommands, as `isAllowed` specifies. */
  #followsFromRest(name: string, isAllowed: boolean): boolean {
    const follows = (number: number): boolean => {
      let answer = false
      for (const rule of this.#rules) if (this.#membersOf(rule.slice(1)).includes(number)) answer = rule[0] === '+'
      return answer === isAllowed
    }
    return this.#catalogue.family(name)?.every(follows) === true
  }

  /** The commands that a rule applies to, given the rule without its sign. */
  #membersOf(name: string): readonly number[] {
    if (name === '@all') return [...this.#allowed.keys()]
    if (name.startsWith('@')) return this.#catalogue.members(name.slice(1)) ?? []
    return this.#catalogue.family(name) ?? []
  }
}
