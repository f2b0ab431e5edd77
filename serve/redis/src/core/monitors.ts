/**
 * MONITOR: streams the commands of all clients to monitoring connections.
 *
 * As in Redis, secrets and admin commands are never shown. A command is shown after its reply is encoded. EVAL is shown
 * before the commands it runs, and EXEC after them. A command forwarded by another worker is shown by that worker.
 *
 * A monitor that does not read is disconnected under the pub/sub output limit. Large commands are truncated, because quoting
 * them in full could block the server for seconds.
 */

import type { Arguments } from '../protocol/arguments.ts'
import type { Call, Command } from './command.ts'
import type { Session } from './session.ts'
import type { ServerView } from './view.ts'

/** The limit on the arguments shown for one command. */
const shownBytesMax = 64 * 1024

export class Monitors {
  /** A fast check: while this is false, callers can skip `report`. */
  isOn = false
  readonly #server: ServerView
  readonly #sessions = new Set<Session>()

  constructor(server: ServerView) {
    this.#server = server
  }

  add(session: Session): void {
    session.isMonitor = true
    this.#sessions.add(session)
    this.isOn = true
  }

  /** Stops monitoring for a connection that closed or was reset. */
  forget(session: Session): void {
    if (!session.isMonitor) return
    session.isMonitor = false
    this.#sessions.delete(session)
    this.isOn = this.#sessions.size > 0
  }

  /** Reports a command that is about to run. `from` overrides the source shown, which defaults to the session's address. */
  report(command: Command, { arguments: args, session }: Call, from = addressOf(session)): void {
    if (session.isLane || command.flags.includes('admin')) return
    const shown = `${stamp(this.#server.clock.now())} [${session.database} ${from}]`
    const line = Buffer.from(`+${shown} ${quotedArguments(args, command.secretsFrom ?? args.count)}\r\n`, 'latin1')
    const send = (): void => {
      for (const monitor of this.#sessions) this.#server.message(monitor, (reply) => reply.raw(line))
    }
    // For EXEC, defer the line a second time, so that it follows the lines of the queued commands, which are reported
    // later.
    this.#server.later(command.name === 'exec' ? () => this.#server.later(send) : send)
  }
}

function addressOf({ remote }: Session): string {
  return `${remote.host}:${remote.port}`
}

/** Unix time in seconds, with six decimal places. */
function stamp(nowMs: number): string {
  return (nowMs / 1000).toFixed(6)
}

function quotedArguments(args: Arguments, secretsFrom: number): string {
  const shown: string[] = []
  let leftBytes = shownBytesMax
  for (let index = 0; index < args.count; index++) {
    if (leftBytes <= 0) {
      shown.push(`"... (${args.count - index} more arguments)"`)
      break
    }
    const start = args.start(index)
    const bytes = Math.min(args.length(index), leftBytes)
    const hidden = args.length(index) - bytes
    const more = hidden > 0 ? `... (${hidden} more bytes)` : ''
    shown.push(index >= secretsFrom ? '"(redacted)"' : `"${escaped(args.bytes, start, start + bytes)}${more}"`)
    // The extra byte makes empty arguments count toward the limit.
    leftBytes -= bytes + 1
  }
  return shown.join(' ')
}

const named: Readonly<Record<string, string>> = {
  '\\': '\\\\',
  '"': '\\"',
  '\n': '\\n',
  '\r': '\\r',
  '\t': '\\t',
  '\x07': '\\a',
  '\b': '\\b',
}

/** Escapes bytes so that the result can be pasted into redis-cli. */
function escaped(bytes: Uint8Array, start: number, end: number): string {
  const text = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString('latin1')
  return text.replace(
    /[^ !#-[\]-~]/g,
    (character) => named[character] ?? `\\x${character.charCodeAt(0).toString(16).padStart(2, '0')}`,
  )
}
