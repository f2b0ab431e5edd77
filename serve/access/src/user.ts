/**
 * An ACL user: its credentials and permissions.
 *
 * Invariants: passwords are stored as SHA-256 hashes and compared in constant time, and never appear in a user's text form.
 * A user is the same object for as long as its name exists, so connections see every change immediately.
 *
 * Plain SHA-256 is used for compatibility with Redis ACL files. It is fast to brute-force, so use long random passwords (ACL
 * GENPASS). The login guard throttles guessing over the network.
 */

import { createHash, timingSafeEqual } from 'node:crypto'
import type { Catalogue } from './catalogue.ts'
import { accessErrors } from './errors.ts'
import { type ChannelUse, type KeyUse, Selector } from './selector.ts'
import { bytesOf } from './text.ts'

/** Describes a command and the keys and channels that it accesses, for a permission check. */
export interface Use {
  /** The command's number in the `Catalogue`. */
  readonly command: number
  /** The argument after the command's name, for rules such as `+select|0`. */
  readonly firstArgument: () => string | undefined
  readonly keys: readonly KeyUse[]
  readonly channels: readonly ChannelUse[]
  /** The number of valid items in `keys` and in `channels`. The arrays are reused, so they may be longer. */
  readonly keyCount: number
  readonly channelCount: number
  /** Whether it may access keys that are not known in advance, which requires permission on all keys. */
  readonly touchesUnknownKeys: boolean
  /** If set, the command may read every key with this prefix. */
  readonly prefix?: Uint8Array | undefined
}

/** Why a command is denied: the first access that is not allowed. */
export interface Denial {
  readonly reason: 'command' | 'key' | 'channel'
  /** The key or channel that was denied, or undefined if the command itself was denied. */
  readonly object: Uint8Array | undefined
}

const noCommand: Denial = { reason: 'command', object: undefined }
const hashForm = /^[0-9a-f]{64}$/

/** The `since` of a user that the store's record does not list as enabled. */
export const unrecorded = -1

export class User {
  readonly name: string
  /** Tells this user from earlier ones of its name, and from itself before it was last disabled. See ownership.ts. */
  since = 0
  isEnabled = false
  /** Whether any password is accepted (`nopass`). */
  isOpen = false
  /** Whether checks can be skipped, because the user may run any command on any key or channel, with no rate limit. */
  isFree = false
  readonly #catalogue: Catalogue
  #hashes: string[] = []
  /** The root selector comes first. */
  #selectors: Selector[]
  /** Indexed by command number. An element is 1 if that command is allowed regardless of its arguments. */
  readonly #always: Uint8Array
  #hasChannelsAtFirst: boolean
  /** Kept until the user changes, because a change of one user compares all. */
  #rules: readonly string[] | undefined
  #line: string | undefined

  constructor(name: string, catalogue: Catalogue, hasChannelsAtFirst: boolean) {
    this.name = name
    this.#catalogue = catalogue
    this.#hasChannelsAtFirst = hasChannelsAtFirst
    this.#selectors = [this.#newSelector()]
    this.#always = new Uint8Array(catalogue.size)
  }

  #newSelector(): Selector {
    const selector = new Selector(this.#catalogue)
    if (this.#hasChannelsAtFirst) selector.apply('allchannels')
    return selector
  }

  /** Returns an independent copy. */
  clone(hasChannelsAtFirst: boolean): User {
    const copy = new User(this.name, this.#catalogue, hasChannelsAtFirst)
    copy.become(this)
    copy.#hasChannelsAtFirst = hasChannelsAtFirst
    return copy
  }

  become(other: User): void {
    this.#rules = this.#line = undefined
    this.since = other.since
    this.isEnabled = other.isEnabled
    this.isOpen = other.isOpen
    this.#hashes = [...other.#hashes]
    this.#selectors = other.#selectors.map((selector) => selector.clone(this.#catalogue))
  }

  get selectors(): readonly Selector[] {
    return this.#selectors
  }

  /** Recomputes which commands are allowed regardless of their arguments. Call it after applying rules. */
  settle(): void {
    for (let command = 0; command < this.#always.length; command++) {
      const usesChannels = this.#catalogue.usesChannels(command)
      const isAllowed = this.#selectors.some((selector) => selector.allowsAlways(command, usesChannels))
      this.#always[command] = isAllowed ? 1 : 0
    }
  }

  /** Whether a command is allowed regardless of its arguments. If not, the caller must check it with `denies`. */
  allowsAlways(command: number): boolean {
    return this.#always[command] === 1
  }

  /** SHA-256 of each password, in hexadecimal. */
  get hashes(): readonly string[] {
    return this.#hashes
  }

  get allowsAll(): boolean {
    return this.selectors.some((selector) => selector.allowsAll)
  }

  get hasKeyPatterns(): boolean {
    return this.#selectors.some((selector) => selector.hasKeyPatterns)
  }

  get flags(): string[] {
    return [this.isEnabled ? 'on' : 'off', ...(this.isOpen ? ['nopass'] : [])]
  }

  /** The rules that recreate this user, as in ACL LIST and ACL files. It is the same array until the user changes. */
  get rules(): readonly string[] {
    const [own, ...more] = this.#selectors as [Selector, ...Selector[]]
    this.#rules ??= [
      ...this.flags,
      ...this.#hashes.map((hash) => `#${hash}`),
      ...own.rules,
      ...more.map((selector) => `(${selector.rules.join(' ')})`),
    ]
    return this.#rules
  }

  /** Its line in an ACL file. */
  get line(): string {
    this.#line ??= `user ${this.name} ${this.rules.join(' ')}`
    return this.#line
  }

  /** Applies a rule. Errors: `access.*`. */
  apply(rule: string): void {
    this.#rules = this.#line = undefined
    const word = rule.toLowerCase()
    if (word === 'on') this.isEnabled = true
    else if (word === 'off') this.isEnabled = false
    else if (word === 'nopass') {
      this.isOpen = true
      this.#hashes = []
    } else if (word === 'resetpass') {
      this.isOpen = false
      this.#hashes = []
    } else if (word === 'reset') this.#reset()
    else if (word === 'clearselectors') this.#selectors.length = 1
    else if (word === 'sanitize-payload' || word === 'skip-sanitize-payload') {
      // Accepted and ignored: RESTORE always validates its payload.
    } else if (rule === '') {
      // An empty rule is ignored, as in Redis.
    } else if (rule[0] === '>') this.#addHash(hashOf(bytesOf(rule.slice(1))))
    else if (rule[0] === '<') this.#removeHash(hashOf(bytesOf(rule.slice(1))))
    else if (rule[0] === '#') this.#addHash(checkedHash(rule.slice(1)))
    else if (rule[0] === '!') this.#removeHash(checkedHash(rule.slice(1)))
    else if (rule[0] === '(' && rule.at(-1) === ')') this.#addSelector(rule.slice(1, -1))
    else this.#selectors[0]?.apply(rule)
  }

  #reset(): void {
    this.isEnabled = false
    this.isOpen = false
    this.#hashes = []
    this.#selectors = [this.#newSelector()]
  }

  #addSelector(rules: string): void {
    const selector = this.#newSelector()
    for (const rule of rules.split(' ')) if (rule !== '') selector.apply(rule)
    this.#selectors.push(selector)
  }

  #addHash(hash: string): void {
    if (!this.#hashes.includes(hash)) this.#hashes.push(hash)
    this.isOpen = false
  }

  #removeHash(hash: string): void {
    if (!this.#hashes.includes(hash)) throw accessErrors.no_such_password()
    this.#hashes = this.#hashes.filter((known) => known !== hash)
  }

  /**
   * Returns a function that rechecks a login later. It reports whether `password` is still valid or, if no password was
   * given, whether the user still needs none.
   */
  passwordCheck(password?: Uint8Array): () => boolean {
    const hash = password === undefined ? '' : hashOf(password)
    return () => this.isOpen || this.#hashes.includes(hash)
  }

  /** Whether this is one of its passwords, compared in constant time. */
  hasPassword(password: Uint8Array): boolean {
    const hash = Buffer.from(hashOf(password))
    let isRight = this.isOpen
    for (const known of this.#hashes) isRight = timingSafeEqual(hash, Buffer.from(known)) || isRight
    return isRight
  }

  /** Why a command is denied, or undefined if it is allowed. */
  denies(use: Use): Denial | undefined {
    let denial = noCommand
    let index = -1
    for (const selector of this.#selectors) {
      const found = this.#deniesIn(selector, use)
      if (found === undefined) return undefined
      // Report the selector that got furthest, whose denial is the most specific.
      if (found.index > index) {
        index = found.index
        denial = found.denial
      }
    }
    return denial
  }

  #deniesIn(selector: Selector, use: Use): { denial: Denial; index: number } | undefined {
    const { command, keys, channels, keyCount, channelCount } = use
    if (!this.#catalogue.isOpen(command) && !selector.commands.allows(command, use.firstArgument)) {
      return { denial: noCommand, index: 0 }
    }
    if (use.touchesUnknownKeys && !selector.allowsAllKeys) {
      return { denial: { reason: 'key', object: new Uint8Array(0) }, index: 1 }
    }
    if (use.prefix !== undefined && !selector.allowsReading(use.prefix)) {
      return { denial: { reason: 'key', object: Buffer.concat([use.prefix, bytesOf('*')]) }, index: 1 }
    }
    for (let index = 0; index < keyCount; index++) {
      const key = keys[index]
      if (!selector.allowsKey(key)) return { denial: { reason: 'key', object: copyOf(key) }, index: index + 1 }
    }
    for (let index = 0; index < channelCount; index++) {
      const channel = channels[index]
      if (!selector.allowsChannel(channel)) {
        return { denial: { reason: 'channel', object: copyOf(channel) }, index: keyCount + index + 1 }
      }
    }
    return undefined
  }

  /** Whether the user may run the command to read every key with this prefix. Range scans and watches need this. */
  allowsPrefix(command: number, prefix: Uint8Array): boolean {
    return this.#selectors.some((selector) => selector.allowsPrefix(command, prefix))
  }

  allowsWritingPrefix(command: number, prefix: Uint8Array): boolean {
    return this.#selectors.some((selector) => selector.allowsWritingPrefix(command, prefix))
  }

  /**
   * Whether a listing that has no key arguments may name this key. All names are open to a user without any key pattern, for
   * whom a listing would otherwise always be empty.
   */
  mayKnowKey(bytes: Uint8Array, start: number, end: number): boolean {
    const use = { bytes, start, end, isRead: false, isWritten: false }
    return this.#selectors.some((one) => one.allowsKey(use)) || !this.hasKeyPatterns
  }

  /** Whether any selector allows the channel or pattern, whatever the command. */
  allowsChannel(use: ChannelUse): boolean {
    return this.#selectors.some((selector) => selector.allowsChannel(use))
  }
}

function hashOf(password: Uint8Array): string {
  return createHash('sha256').update(password).digest('hex')
}

function checkedHash(hash: string): string {
  if (!hashForm.test(hash)) throw accessErrors.bad_hash()
  return hash
}

function copyOf({ bytes, start, end }: KeyUse | ChannelUse): Uint8Array {
  return bytes.slice(start, end)
}
