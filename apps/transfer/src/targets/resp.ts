/**
 * A small Redis protocol (RESP2) client for the command line. Commands are pipelined and replies arrive in order.
 *
 * It buffers one reply at a time, up to `replyBytesMax`. The caller limits the number of commands in flight. The
 * connection fails if the server sends nothing for `silenceMs` while replies are outstanding.
 */

import { connect, isIP, type Socket } from 'node:net'
import querystring from 'node:querystring'
import { connect as connectSecure, type PeerCertificate, type SecureContext } from 'node:tls'
import { KiB, MiB, OrbitError, second, urlWithoutSecrets } from '@orbitkv/base'
import type { Clock, Timer } from '@orbitkv/runtime'
import { cliErrors } from '../errors.ts'

/** The environment variable with the password for --url. */
export const passwordVariable = 'ORBIT_REDIS_PASSWORD'
const connectMs = 5 * second
const silenceMs = 30 * second
const replyBytesMax = 256 * MiB
const bufferBytesMin = 256 * KiB
const carriageReturn = 0x0d
const lineFeed = 0x0a
const array = 0x2a
const bulk = 0x24
const number = 0x3a
const shortDigitsMax = 15

export type Reply = string | number | Uint8Array | null | readonly Reply[] | ServerError

/** An error reply as a value, for the caller to interpret. */
export class ServerError {
  readonly text: string

  constructor(text: string) {
    this.text = text
  }
}

export type Argument = string | Uint8Array

interface Waiting {
  readonly resolve: (replies: readonly Reply[]) => void
  readonly reject: (error: Error) => void
  /** The number of replies expected; `replies` has those received so far. */
  readonly count: number
  readonly replies: Reply[]
}

/** The credentials presented to a server. */
export interface Credentials {
  readonly password?: string
  /** Holds the TLS client certificate. */
  readonly identity?: SecureContext
  /** Replaces Node's check that the server's certificate names the host. */
  readonly checkServerIdentity?: (host: string, peer: PeerCertificate) => Error | undefined
}

export interface DialAddress extends Pick<Credentials, 'identity' | 'checkServerIdentity'> {
  readonly url: string
  readonly host: string
  readonly port: number
  readonly isSecure: boolean
}

export class RespClient {
  /** The server's URL for messages, with any user information masked. */
  readonly url: string
  /** Receives Pub/Sub messages; undefined if there is no subscription. */
  onMessage: ((message: readonly Reply[]) => void) | undefined
  /** Called once, when the connection is lost. */
  onLost: ((error: Error) => void) | undefined
  readonly #socket: Socket
  readonly #clock: Clock
  readonly #waiting: Waiting[] = []
  readonly #replies = new ReplyParser()
  #silence: Timer | undefined
  #failure: Error | undefined

  private constructor(url: string, socket: Socket, clock: Clock) {
    this.url = url
    this.#socket = socket
    this.#clock = clock
    socket.setNoDelay(true)
    socket.on('data', (bytes) => this.#receive(bytes))
    socket.on('error', (error) => this.#fail(leftError(url, error)))
    socket.on('close', () => this.#fail(cliErrors.server_left({ url, reason: 'the stream ended' })))
  }

  /**
   * Connects to a `redis://` or `rediss://` URL and authenticates if a password is given. Errors: `cli.bad_url`, and
   * those of `answerError` and `dial`.
   */
  static async connect(given: string, clock: Clock, { password, ...identity }: Credentials = {}): Promise<RespClient> {
    const { user, ...address } = parseUrl(given)
    const url = urlWithoutSecrets(given)
    if (user !== '' && password === undefined) {
      throw cliErrors.bad_url({ url, fault: `it has a user name, so set the password in ${passwordVariable}` })
    }
    const client = await RespClient.dial({ url, ...address, ...identity }, clock)
    if (password === undefined) return client
    try {
      const answer = await client.send(user === '' ? ['AUTH', password] : ['AUTH', user, password])
      if (answer instanceof ServerError) throw answerError(url, answer.text)
      return client
    } catch (error) {
      await client.close()
      throw error
    }
  }

  /** Connects to a parsed address. `url` names it in messages. Errors: `cli.no_server`, `cli.not_trusted`. */
  static dial(
    { url, host, port, isSecure, identity, checkServerIdentity }: DialAddress,
    clock: Clock,
  ): Promise<RespClient> {
    return new Promise((resolve, reject) => {
      // SNI takes host names only, not IP addresses.
      const names = {
        ...(isIP(host) === 0 && { servername: host }),
        ...(checkServerIdentity && { checkServerIdentity }),
      }
      const secured = isSecure ? connectSecure({ host, port, ...names, secureContext: identity }) : undefined
      const socket = secured ?? connect({ host, port })
      const timer = clock.after(connectMs, () =>
        socket.destroy(new Error(`no connection within ${connectMs / second} s`)),
      )
      const refuse = (error: Error) => {
        timer.cancel()
        const reason = reasonOf(error)
        // Node sets this when certificate verification fails. It is typed as an Error but is a string.
        const isTrusted = !secured?.authorizationError
        reject(isTrusted ? cliErrors.no_server({ url, reason }, error) : cliErrors.not_trusted({ url, reason }, error))
      }
      socket.once('error', refuse)
      socket.once(isSecure ? 'secureConnect' : 'connect', () => {
        timer.cancel()
        socket.removeListener('error', refuse)
        resolve(new RespClient(url, socket, clock))
      })
    })
  }

  /** Sends one command. An error reply is returned as a value. */
  async send(args: readonly Argument[]): Promise<Reply> {
    const [reply] = await this.sendAll([args])
    return reply
  }

  /**
   * Pipelines one or more commands, which is much cheaper than separate sends. Error replies are returned as values.
   */
  sendAll(commands: readonly (readonly Argument[])[]): Promise<readonly Reply[]> {
    if (this.#failure !== undefined) return Promise.reject(this.#failure)
    return new Promise((resolve, reject) => {
      this.#waiting.push({ resolve, reject, count: commands.length, replies: [] })
      this.#watchSilence()
      this.#write(encodeCommands(commands))
    })
  }

  /** Coalesces the writes of one event loop turn. */
  #write(bytes: Uint8Array): void {
    // A system call per command would cost more than the command.
    if (this.#socket.writableCorked === 0) {
      this.#socket.cork()
      setImmediate(() => this.#socket.uncork())
    }
    this.#socket.write(bytes)
  }

  async close(): Promise<void> {
    this.#silence?.cancel()
    this.#failure ??= cliErrors.server_left({ url: this.url, reason: 'closed by the client' })
    if (this.#socket.destroyed) return
    await new Promise<void>((resolve) => this.#socket.once('close', () => resolve()).destroy())
  }

  #receive(bytes: Uint8Array): void {
    try {
      this.#replies.add(bytes)
      for (;;) {
        const parsed = this.#replies.next()
        if (parsed === undefined) break
        if (this.onMessage !== undefined && isMessage(parsed.reply)) {
          this.onMessage(parsed.reply)
          continue
        }
        const waiting = this.#waiting[0]
        if (waiting === undefined) throw cliErrors.not_redis({ url: this.url, problem: 'an unexpected reply' })
        if (waiting.replies.push(parsed.reply) < waiting.count) continue
        this.#waiting.shift()
        waiting.resolve(waiting.replies)
      }
      this.#watchSilence()
    } catch (error) {
      const failure =
        error instanceof ReplyProblem ? cliErrors.not_redis({ url: this.url, problem: error.message }) : error
      this.#fail(failure instanceof Error ? failure : new Error(String(failure)))
      this.#socket.destroy()
    }
  }

  #watchSilence(): void {
    this.#silence?.cancel()
    if (this.#waiting.length === 0) return
    this.#silence = this.#clock.after(silenceMs, () => {
      this.#fail(cliErrors.server_silent({ url: this.url, seconds: silenceMs / second }))
      this.#socket.destroy()
    })
  }

  #fail(error: Error): void {
    this.#silence?.cancel()
    const isFirst = this.#failure === undefined
    this.#failure ??= error
    if (isFirst) this.onLost?.(error)
    for (const { reject } of this.#waiting.splice(0)) reject(this.#failure)
  }
}

/** The value of a line `name:value` in the reply to INFO. */
export function infoField(info: string, name: string): string | undefined {
  return new RegExp(`^${name}:(.*?)\\r?$`, 'm').exec(info)?.[1]
}

/** The databases other than 0 that the URL's `?db=` names. */
export function queriedDatabases(url: string): number[] {
  const texts = URL.canParse(url) ? new URL(url).searchParams.getAll('db') : []
  return texts.map((text) => Number.parseInt(text, 10)).filter((database) => database > 0)
}

/**
 * Parses `redis://USER@HOST:PORT`; `rediss://` selects TLS. Throws `cli.bad_url`, which never includes the user
 * information.
 */
export function parseUrl(url: string): { host: string; port: number; user: string; isSecure: boolean } {
  const refuse = (fault: string) => cliErrors.bad_url({ url: urlWithoutSecrets(url), fault })
  if (!URL.canParse(url)) throw refuse('it cannot be parsed')
  const { protocol, hostname, port, username, password, pathname } = new URL(url)
  if (protocol !== 'redis:' && protocol !== 'rediss:') throw refuse(`${protocol}// is not redis://`)
  // A password in the URL would be exposed in process listings and messages.
  if (password !== '') throw refuse(`pass the password in ${passwordVariable} instead`)
  if (pathname !== '' && pathname !== '/' && pathname !== '/0') throw refuse('only database 0 is supported')
  if (hostname === '') throw refuse('it has no host')
  return {
    host: hostname.replace(/^\[(.*)\]$/, '$1'),
    port: port === '' ? 7379 : Number(port),
    user: querystring.unescape(username),
    isSecure: protocol === 'rediss:',
  }
}

function isMessage(reply: Reply): reply is readonly Reply[] {
  if (!Array.isArray(reply)) return false
  const [kind] = reply as readonly Reply[]
  return kind instanceof Uint8Array && /^p?message$/.test(Buffer.from(kind).toString('latin1'))
}

/** The maximum size of a length prefix, including its type byte and line ends. */
const lengthBytesMax = 20

function encodeCommands(commands: readonly (readonly Argument[])[]): Buffer {
  let bytesMax = 0
  for (const args of commands) {
    bytesMax += lengthBytesMax
    // One UTF-16 code unit takes at most three bytes in UTF-8.
    for (const arg of args) bytesMax += lengthBytesMax + (typeof arg === 'string' ? 3 * arg.length : arg.length)
  }
  const bytes = Buffer.allocUnsafe(bytesMax)
  let end = 0
  for (const args of commands) {
    end = putLength(bytes, end, array, args.length)
    for (const arg of args) {
      if (typeof arg === 'string') {
        end = putLength(bytes, end, bulk, Buffer.byteLength(arg))
        end += bytes.write(arg, end)
      } else {
        end = putLength(bytes, end, bulk, arg.length)
        if (arg.length > bytesByLoopMax) bytes.set(arg, end)
        else for (let i = 0; i < arg.length; i++) bytes[end + i] = arg[i]
        end += arg.length
      }
      bytes[end++] = carriageReturn
      bytes[end++] = lineFeed
    }
  }
  return bytes.subarray(0, end)
}

/** Above this size, `set` is faster than a byte loop. */
const bytesByLoopMax = 64

/** Writes a type byte, a length and CRLF. Returns the end offset. */
function putLength(bytes: Uint8Array, start: number, mark: number, length: number): number {
  bytes[start] = mark
  let digits = 1
  for (let rest = length; rest >= 10; rest = Math.floor(rest / 10)) digits++
  const end = start + 1 + digits
  for (let at = end - 1, rest = length; at > start; at--, rest = Math.floor(rest / 10)) bytes[at] = 0x30 + (rest % 10)
  bytes[end] = carriageReturn
  bytes[end + 1] = lineFeed
  return end + 2
}

class ReplyProblem extends Error {}

/**
 * Parses replies from a growing buffer. An incomplete reply is parsed again when more bytes arrive.
 *
 * Invariant: returned values are views of the buffer, so its bytes are never overwritten. A full buffer is replaced.
 */
export class ReplyParser {
  #bytes = Buffer.allocUnsafe(bufferBytesMin)
  #start = 0
  #end = 0
  #offset = 0

  add(bytes: Uint8Array): void {
    const held = this.#end - this.#start
    if (this.#end + bytes.length > this.#bytes.length) {
      if (held + bytes.length > replyBytesMax) throw new ReplyProblem(`a reply of more than ${replyBytesMax} bytes`)
      const grown = Buffer.allocUnsafe(Math.max(bufferBytesMin, 2 * (held + bytes.length)))
      this.#bytes.copy(grown, 0, this.#start, this.#end)
      this.#bytes = grown
      this.#start = 0
      this.#end = held
    }
    this.#bytes.set(bytes, this.#end)
    this.#end += bytes.length
  }

  next(): { reply: Reply } | undefined {
    if (this.#start === this.#end) return undefined
    this.#offset = this.#start
    const reply = this.#read(0)
    if (reply === undefined) return undefined
    this.#start = this.#offset
    return { reply }
  }

  /** Parses the reply at `#offset`. Returns undefined if it is incomplete. */
  #read(depth: number): Reply | undefined {
    if (depth > 8) throw new ReplyProblem('arrays are nested too deeply')
    const kind = this.#bytes[this.#offset]
    if (kind === bulk || kind === number || kind === array) {
      const value = this.#shortInteger()
      if (value >= 0 && kind === number) return value
      if (value >= 0) return kind === bulk ? this.#bulk(value) : this.#array(value, depth)
    }
    const line = this.#line()
    if (line === undefined) return undefined
    const rest = line.slice(1)
    switch (line[0]) {
      case '+':
        return rest
      case '-':
        return new ServerError(rest)
      case ':':
        return this.#integer(rest)
      case '$':
        return this.#bulk(this.#integer(rest))
      case '*':
        return this.#array(this.#integer(rest), depth)
      case '_':
        return null
      default:
        throw new ReplyProblem(`a reply begins with ${JSON.stringify(line.slice(0, 20))}`)
    }
  }

  /** Fast path for a short non-negative integer after the type byte. Otherwise returns -1 and consumes nothing. */
  #shortInteger(): number {
    const bytes = this.#bytes
    let value = 0
    let at = this.#offset + 1
    const last = Math.min(at + shortDigitsMax, this.#end - 2)
    for (; at < last; at++) {
      const digit = bytes[at] - 0x30
      if (digit < 0 || digit > 9) break
      value = 10 * value + digit
    }
    if (at === this.#offset + 1 || at + 2 > this.#end || bytes[at] !== carriageReturn || bytes[at + 1] !== lineFeed)
      return -1
    this.#offset = at + 2
    return value
  }

  #line(): string | undefined {
    const found = this.#bytes.subarray(this.#offset, this.#end).indexOf(lineFeed)
    if (found < 0) {
      if (this.#end - this.#offset > 64 * 1024) throw new ReplyProblem('an unterminated line')
      return undefined
    }
    const line = this.#bytes.toString('utf8', this.#offset, this.#offset + found).replace(/\r$/, '')
    this.#offset += found + 1
    return line
  }

  #integer(text: string): number {
    if (!/^-?\d{1,19}$/.test(text)) throw new ReplyProblem(`${JSON.stringify(text.slice(0, 20))} is not a number`)
    return Number(text)
  }

  #bulk(bytes: number): Uint8Array | null | undefined {
    if (bytes < 0) return null
    if (bytes > replyBytesMax) throw new ReplyProblem(`a value of ${bytes} bytes`)
    if (this.#offset + bytes + 2 > this.#end) return undefined
    const value = new Uint8Array(this.#bytes.buffer, this.#bytes.byteOffset + this.#offset, bytes)
    this.#offset += bytes + 2
    return value
  }

  #array(length: number, depth: number): readonly Reply[] | null | undefined {
    if (length < 0) return null
    const items: Reply[] = []
    for (let i = 0; i < length; i++) {
      const item = this.#read(depth + 1)
      if (item === undefined) return undefined
      items.push(item)
    }
    return items
  }
}

/** Converts an error reply to `cli.server_password` or `cli.server_error`. */
export function answerError(url: string, answer: string, cause?: unknown): OrbitError {
  const make = /^(NOAUTH|WRONGPASS) /.test(answer) ? cliErrors.server_password : cliErrors.server_error
  return make({ url, answer }, cause)
}

function leftError(url: string, error: Error): OrbitError {
  const reason = reasonOf(error)
  // In TLS 1.3 the client completes the handshake before the server checks its certificate, so a missing certificate
  // appears as an error on an established connection.
  if (/ALERT_CERTIFICATE_REQUIRED/.test(reason)) return cliErrors.certificate_wanted({ url }, error)
  return cliErrors.server_left({ url, reason }, error)
}

function reasonOf(error: Error): string {
  const { code, message } = error as NodeJS.ErrnoException
  if (error instanceof OrbitError) return error.message
  // A host name with several addresses fails with one error per address.
  if (error instanceof AggregateError) return reasonOf(error.errors[0] as Error)
  return code ?? message
}
