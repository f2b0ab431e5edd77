/**
 * A connection to one Redis server that checks the type of each reply. Used for both source and target.
 *
 * Invariant: a lost connection never reconnects. Its owner creates a new one.
 */

import { cliErrors } from '../errors.ts'
import { type Argument, type Reply, type RespClient, ServerError } from '../targets/resp.ts'

/** An error reply from the server, for the caller to interpret. */
export class ReplyError extends Error {
  readonly connection: RedisConnection
  readonly command: string

  constructor(connection: RedisConnection, command: string, text: string) {
    super(text)
    this.connection = connection
    this.command = command
  }

  /** The error prefix, such as `WRONGTYPE`. */
  get kind(): string {
    return this.message.split(' ', 1)[0]
  }
}

/**
 * The error prefixes of a temporarily unavailable server. The socket stays open after these replies, but the connection
 * is marked as lost, so that its owner reconnects and retries.
 */
const transientErrors = new Set(['LOADING', 'MASTERDOWN', 'BUSY', 'TRYAGAIN', 'CLUSTERDOWN'])

export class RedisConnection {
  readonly name: string
  readonly client: RespClient
  #lost: Error | undefined

  constructor(client: RespClient) {
    this.client = client
    this.name = client.url
  }

  /** Why the connection is unusable; undefined while it works. */
  get lost(): Error | undefined {
    return this.#lost
  }

  /** Sends one command. Throws `ReplyError` for an error reply, or the cause if the connection is lost. */
  async call(...args: readonly Argument[]): Promise<Reply> {
    let reply: Reply
    try {
      reply = await this.client.send(args)
    } catch (error) {
      this.#lost ??= error as Error
      throw error
    }
    if (!(reply instanceof ServerError)) return reply
    const answer = new ReplyError(this, String(args[0]), reply.text)
    if (transientErrors.has(answer.kind)) {
      this.#lost ??= cliErrors.server_left({ url: this.name, reason: answer.message })
      throw this.#lost
    }
    throw answer
  }

  /** Pipelines commands and returns error replies as values. Throws only if the connection is lost. */
  async tryAll(commands: readonly (readonly Argument[])[]): Promise<readonly Reply[]> {
    if (commands.length === 0) return []
    try {
      return await this.client.sendAll(commands)
    } catch (error) {
      this.#lost ??= error as Error
      throw error
    }
  }

  async try(args: readonly Argument[]): Promise<Reply> {
    const [reply] = await this.tryAll([args])
    return reply
  }

  /** Runs one command for each key. Error replies are returned as values. */
  each(command: string, keys: readonly Uint8Array[]): Promise<readonly Reply[]> {
    return this.tryAll(keys.map((key) => [command, key]))
  }

  async number(...args: readonly Argument[]): Promise<number> {
    const reply = await this.call(...args)
    return typeof reply === 'number' ? reply : this.#refuse(args)
  }

  async text(...args: readonly Argument[]): Promise<string> {
    const reply = await this.call(...args)
    if (typeof reply === 'string') return reply
    return reply instanceof Uint8Array ? Buffer.from(reply).toString('utf8') : this.#refuse(args)
  }

  async bytes(...args: readonly Argument[]): Promise<Uint8Array | null> {
    const reply = await this.call(...args)
    return reply === null || reply instanceof Uint8Array ? reply : this.#refuse(args)
  }

  async list(...args: readonly Argument[]): Promise<readonly Reply[]> {
    const reply = await this.call(...args)
    return Array.isArray(reply) ? (reply as readonly Reply[]) : this.#refuse(args)
  }

  /** Sends a command whose reply must be an array of bulk strings. */
  async many(...args: readonly Argument[]): Promise<Uint8Array[]> {
    const items = await this.list(...args)
    return items.map((item) => (item instanceof Uint8Array ? item : this.#refuse(args)))
  }

  /** One page of a SCAN-family command: the next cursor and the items. */
  async scan(...args: readonly Argument[]): Promise<{ cursor: string; items: Uint8Array[] }> {
    const [cursor, items] = await this.list(...args)
    if (!(cursor instanceof Uint8Array) || !Array.isArray(items)) return this.#refuse(args)
    const bytes = (items as readonly Reply[]).map((item) => (item instanceof Uint8Array ? item : this.#refuse(args)))
    return { cursor: Buffer.from(cursor).toString('latin1'), items: bytes }
  }

  async close(): Promise<void> {
    await this.client.close()
  }

  #refuse(args: readonly Argument[]): never {
    throw cliErrors.not_redis({ url: this.name, problem: `${String(args[0])} got an unexpected reply` })
  }
}
